//! Keeps a world in step with the clock, for nodes that have timers of their own.

use std::cell::RefMut;
use std::path::Path;
use std::time::{Duration, Instant};

use synod_machine::NodeId;
use synod_sim::{ALL_STARTED, Plan, PlanError, World};

use crate::clients::Clients;
use crate::message::held_bytes;
use crate::node::{HELD_BYTES_MAX, Printed};
use crate::process::Process;
use crate::recording::{Recorder, Recording};
use crate::trial::Trial;

/// The most time of the world that passes beside a planned wait. If a process starts, or this one is
/// stopped, the replies that wait meanwhile would otherwise be late.
const LAG_MAX: Duration = Duration::from_millis(20);
/// The longest time between two reports of progress.
const WAIT_MAX: Duration = Duration::from_millis(200);

impl Trial {
    /// Runs a plan in real time. The nodes' standard error goes to files in `logs`, and `progress`
    /// gets the time since all nodes have started.
    pub fn in_real_time(
        &self,
        plan: &Plan,
        logs: &Path,
        progress: &mut dyn FnMut(Duration),
    ) -> Result<Recording, PlanError> {
        let mut recorder = Recorder::new(self.world(plan, false, Some(logs))?, &self.setup);
        let (mut goes_on, mut now) = (true, ALL_STARTED);
        // No message may leave before all nodes can take it.
        while goes_on && recorder.world.next_time() < ALL_STARTED {
            goes_on = recorder.advance();
            progress(Duration::ZERO);
        }
        let mut last = Instant::now();
        while goes_on {
            let timeout = recorder.world.next_time().saturating_sub(now + last.elapsed()).min(WAIT_MAX);
            let printers = wait(&recorder.world, timeout);
            let before = std::mem::replace(&mut last, Instant::now());
            now += (last - before).min(timeout + LAG_MAX);
            // Large messages must not stay in memory for the sake of the pages.
            if held_bytes() > HELD_BYTES_MAX / 4 {
                recorder.world.keep(0);
            }
            goes_on = printers.into_iter().all(|node| recorder.world.complete(now, node, Printed));
            while goes_on && recorder.world.next_time() <= now {
                goes_on = recorder.advance();
            }
            progress(now);
        }
        let silences = self.silences(&recorder.world);
        let mut recording = recorder.finish(&self.setup);
        recording.details += &silences;
        Ok(recording)
    }

    /// Names the nodes that have stopped printing, because a verdict may not notice one of them.
    fn silences(&self, world: &World<Clients>) -> String {
        let mut text = String::new();
        for (id, node) in world.view().machines() {
            let silence = node
                .silent_since
                .map(|since| since.elapsed())
                .filter(|silence| *silence > self.setup.timeout / 2);
            let (Some(silence), Some(process)) = (silence, &mut *node.process.borrow_mut()) else { continue };
            let (name, seconds) = (self.names(world.plan()).of(id), silence.as_secs_f64());
            text += &format!("{name} has printed nothing in the {seconds:.1} s since a request.\n");
            text += &process.trouble(String::new()).last_lines;
        }
        text
    }
}

/// Serves the pipes of the nodes that run, and returns those that have printed something.
fn wait(world: &World<Clients>, timeout: Duration) -> Vec<NodeId> {
    let (view, mut nodes, mut held) = (world.view(), Vec::new(), Vec::new());
    for (id, node) in view.machines() {
        let Ok(mut process) = RefMut::filter_map(node.process.borrow_mut(), Option::as_mut) else { continue };
        process.pause(view.is_paused(id));
        if !view.is_paused(id) {
            nodes.push(id);
            held.push(process);
        }
    }
    let mut processes: Vec<&mut Process> = held.iter_mut().map(|process| &mut **process).collect();
    let has_news = processes.iter().any(|process| process.has_news());
    Process::wait(&mut processes, if has_news { Duration::ZERO } else { timeout });
    nodes.into_iter().zip(processes).filter(|(_, process)| process.has_news()).map(|(node, _)| node).collect()
}
