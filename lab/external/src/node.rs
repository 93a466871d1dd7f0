//! [`Node`]: the machine that stands for a process in the simulator's world.
//!
//! In simulated time a step sends one input and reads effects until `done`. In real time it only
//! sends the input, and whatever the process prints becomes a step of its own.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, RequestId, Ticket, View, words};
use synod_sim::Delay;

use crate::message::{Message, Names, Text, cut, held_bytes};
use crate::process::{Process, Trouble};
use crate::program::{ANSWER_TIME_MAX, GREETER, Program, greet, init};
use crate::services::{SERVICES, Services};

/// The address of the simulator.
const SIMULATOR: &str = "synod";
/// The most that all nodes print in a simulated run. It bounds the messages in flight and the disks.
const RUN_BYTES_MAX: usize = 64 << 20;
/// The most that the messages on their way may take in real time.
pub const HELD_BYTES_MAX: usize = 256 << 20;
/// The mean time of the steps of a simulated run, once they have taken as long as a single one may.
const MEAN_STEP_TIME_MAX: Duration = Duration::from_millis(10);
/// The longest timer, in milliseconds.
const TIMER_MILLIS_MAX: f64 = 1e9;

/// What the nodes of a run have in common.
pub struct Cluster {
    pub program: Arc<Program>,
    pub names: Names,
    /// The neighbours of each node, if the workload tells them.
    pub topology: Option<Value>,
    pub has_services: bool,
    pub services: RefCell<Services>,
    /// The delay between a node and a service, in each direction.
    pub latency: Delay,
    /// Whether somebody reads the states of the nodes.
    pub is_inspected: bool,
    /// The directory for the nodes' standard error.
    pub logs: Option<PathBuf>,
    pub delivered: Cell<u64>,
    pub printed_bytes: Cell<usize>,
    /// The real time of all steps.
    pub spent: Cell<Duration>,
}

/// In real time: the process has printed something, or has ended.
#[derive(Clone, Hash)]
pub struct Printed;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    Own(Text),
    /// The reply of a service arrives. It has a number, and its text for traces.
    Answer(u64, Text),
}

words! {
    Printed {
        Self => "output";
    }
    Timer {
        Self::Own(text) | Self::Answer(_, text) => "{text:?}";
    }
}

pub struct Node {
    /// The driver of real time serves the pipes between two steps.
    pub process: RefCell<Option<Process>>,
    pub trouble: Option<Trouble>,
    /// The message or request of the last step.
    pub input: Option<Message>,
    /// In real time: when the first request came that no output has followed.
    pub silent_since: Option<Instant>,
    is_reusable: bool,
    outlet: Outlet,
}

/// Turns the messages of a process into effects.
struct Outlet {
    cluster: Rc<Cluster>,
    name: String,
    /// The last write that is not durable, and the last of those that `sync` has followed.
    written: Option<Ticket>,
    synced: Option<Ticket>,
    /// Requests for services that wait for a `sync`, as messages do.
    held: VecDeque<(Ticket, Message)>,
    /// The replies of services that are on their way.
    answers: BTreeMap<u64, Message>,
    state: Vec<(String, String)>,
}

impl Node {
    pub fn new(cluster: Rc<Cluster>, me: NodeId) -> Node {
        let (name, held) = (cluster.names.of(me), VecDeque::new());
        let outlet = Outlet {
            cluster,
            name,
            written: None,
            synced: None,
            held,
            answers: BTreeMap::new(),
            state: Vec::new(),
        };
        let process = RefCell::new(None);
        Node { process, trouble: None, input: None, silent_since: None, is_reusable: false, outlet }
    }

    /// The first letter of the state's entry `role`.
    pub fn role(&self) -> char {
        let role = self.outlet.state.iter().find(|(name, _)| name == "role");
        let letter = role.and_then(|(_, role)| role.chars().next()).filter(char::is_ascii_alphabetic);
        letter.map_or('·', |letter| letter.to_ascii_uppercase())
    }

    fn handle(
        &mut self,
        process: &mut Process,
        cx: &Context<'_>,
        input: Input<Node>,
        fx: &mut Effects<'_, Node>,
    ) -> Result<(), String> {
        let outlet = &mut self.outlet;
        let message = match input {
            Input::Start { saved } => return self.start(process, cx, &saved, fx),
            Input::Receive { message, .. } => message,
            Input::Fire(Timer::Answer(number, _)) => {
                outlet.answers.remove(&number).expect("its timer was set")
            }
            Input::Command { id, command } => {
                self.silent_since.get_or_insert_with(Instant::now);
                command.numbered(id.0)
            }
            Input::Fire(Timer::Own(Text(name))) => outlet.own(&json!({ "type": "timer", "name": name })),
            Input::Durable(ticket) => {
                outlet.written.take_if(|written| *written <= ticket);
                outlet.synced.take_if(|synced| *synced <= ticket);
                while let Some((_, request)) = outlet.held.pop_front_if(|(held, _)| *held <= ticket) {
                    outlet.call(&request, fx);
                }
                return Ok(());
            }
            Input::Done(Printed) => {
                self.silent_since = None;
                while let Some((message, bytes)) = process.take()? {
                    outlet.route(message, bytes, fx)?;
                }
                return Ok(());
            }
            Input::Link { .. } => return Ok(()),
        };
        outlet.deliver(process, cx, self.input.insert(message), fx)
    }

    fn start(
        &mut self,
        process: &mut Process,
        cx: &Context<'_>,
        saved: &[Text],
        fx: &mut Effects<'_, Node>,
    ) -> Result<(), String> {
        let (cluster, outlet) = (self.outlet.cluster.clone(), &mut self.outlet);
        let log = cluster.logs.as_ref().map(|folder| folder.join(format!("{}.log", outlet.name)));
        process.log = log.and_then(|path| File::options().create(true).append(true).open(path).ok());
        let topology = cluster.topology.as_ref().map(|topology| {
            Message::new(
                GREETER,
                &outlet.name,
                &json!({ "type": "topology", "msg_id": 2, "topology": topology }),
            )
        });
        let services = cluster.has_services.then_some(&cluster.services);
        let mut route = |message, bytes| outlet.route(message, bytes, fx);
        let reply = greet(process, &init(cluster.names, cx.me), services, &mut route)?;
        if !cluster.program.is_simulated() {
            return topology
                .map_or(Ok(()), |topology| greet(process, &topology, services, &mut route).map(drop));
        }
        self.is_reusable = reply.get("reusable") == Some(true);
        let saved: Vec<&str> = saved.iter().map(|write| write.0.as_str()).collect();
        let start =
            format!(r#"{{"type":"start","seed":{},"saved":[{}]}}"#, fx.entropy() >> 32, saved.join(","));
        let start = outlet.own(&RawValue::from_string(start).expect("each write was JSON"));
        [start].iter().chain(&topology).try_for_each(|message| outlet.deliver(process, cx, message, fx))
    }
}

impl Outlet {
    fn own(&self, body: &impl serde::Serialize) -> Message {
        Message::new(SIMULATOR, &self.name, body)
    }

    fn deliver(
        &mut self,
        process: &mut Process,
        cx: &Context<'_>,
        message: &Message,
        fx: &mut Effects<'_, Node>,
    ) -> Result<(), String> {
        let id = self.cluster.delivered.replace(self.cluster.delivered.get() + 1);
        if !self.cluster.program.is_simulated() {
            return process.send(&message.line(id, format_args!("")));
        }
        let [now, wall] =
            [cx.now.since_start(), cx.wall.since_epoch].map(|time| time.as_micros() as f64 / 1e3);
        let inspect = if self.cluster.is_inspected { r#","inspect":true"# } else { "" };
        process.send(&message.line(id, format_args!(r#","now":{now},"wall":{wall}{inspect}"#)))?;
        let (began, seconds, spent) = (Instant::now(), ANSWER_TIME_MAX.as_secs(), &self.cluster.spent);
        if spent.get() > ANSWER_TIME_MAX + MEAN_STEP_TIME_MAX * id as u32 {
            let millis = spent.get().as_millis() / u128::from(id);
            return Err(format!(
                "is too slow: a step takes {millis} ms on average; does it sleep, or is the machine overloaded?"
            ));
        }
        let late = || format!("has not printed `done` within {seconds} s after `{message:?}`");
        loop {
            match process.take_by(began + ANSWER_TIME_MAX)?.ok_or_else(late)? {
                (done, _) if done.dest() == SIMULATOR && done.kind() == "done" => {
                    self.cluster.spent.update(|spent| spent + began.elapsed());
                    if self.cluster.is_inspected {
                        self.keep_state(&done, process.fresh_log());
                    }
                    let early = || Err("has printed a line after `done`, without an input".to_owned());
                    return process.take()?.map_or(Ok(()), |_| early());
                }
                (message, bytes) => self.route(message, bytes, fx)?,
            }
        }
    }

    fn keep_state(&mut self, done: &Message, log: String) {
        let state = done.get::<Map<String, Value>>("state").unwrap_or_default().into_iter();
        let shown = |value: Value| value.as_str().map_or_else(|| cut(&value.to_string()), cut);
        self.state = state.map(|(name, value)| (cut(&name), shown(value))).collect();
        self.state.extend((!log.is_empty()).then(|| ("standard error".to_owned(), log)));
    }

    fn route(&mut self, message: Message, bytes: usize, fx: &mut Effects<'_, Node>) -> Result<(), String> {
        let (Cluster { names, has_services, printed_bytes, program, .. }, dest) =
            (&*self.cluster, message.dest());
        printed_bytes.set(printed_bytes.get() + bytes);
        if program.is_simulated() && printed_bytes.get() > RUN_BYTES_MAX {
            return Err(format!("floods the run: all nodes together may print {} MiB", RUN_BYTES_MAX >> 20));
        }
        if held_bytes() > HELD_BYTES_MAX {
            return Err(format!(
                "floods the network: the messages on their way may take {} MiB",
                HELD_BYTES_MAX >> 20
            ));
        }
        let mut after_sync = |act: &mut dyn FnMut(&mut Effects<'_, Node>)| match self.synced {
            Some(ticket) => fx.hold(ticket, act),
            None => act(fx),
        };
        if let Some(to) = names.node(dest) {
            after_sync(&mut |fx| fx.send(to, message.clone()));
        } else if dest.strip_prefix('c').is_some_and(|number| number.parse::<u64>().is_ok()) {
            match message.get("in_reply_to") {
                _ if dest == GREETER => {}
                Some(id) => after_sync(&mut |fx| fx.reply(RequestId(id), message.clone())),
                None => fx.emit(Text(format!(
                    "{dest} ignores `{message:?}`, which has no integer as `in_reply_to`"
                ))),
            }
        } else if *has_services && SERVICES.contains(&dest) {
            match self.synced {
                Some(ticket) => self.held.push_back((ticket, message)),
                None => self.call(&message, fx),
            }
        } else if dest == SIMULATOR && program.is_simulated() {
            return self.ask(&message, fx);
        } else {
            let services =
                if *has_services { format!(", or one of {}", SERVICES.join(", ")) } else { String::new() };
            let (dest, nodes) = (cut(dest), names.all());
            return Err(format!(
                "has sent a message to `{dest}`; expected a client, one of {nodes}{services}"
            ));
        }
        Ok(())
    }

    /// Lets a service answer a request. The reply arrives after the time of both directions.
    fn call(&mut self, request: &Message, fx: &mut Effects<'_, Node>) {
        let answer = self.cluster.services.borrow_mut().answer(request);
        let delay = self.cluster.latency.draw(fx.entropy()) + self.cluster.latency.draw(fx.entropy());
        let number = self.answers.last_key_value().map_or(0, |(last, _)| last + 1);
        let text = Text(format!("{} answers {answer:?} to {request:?}", request.dest()));
        fx.arm(Timer::Answer(number, text), delay..=delay);
        self.answers.insert(number, answer);
    }

    /// Carries out a message to the simulator.
    fn ask(&mut self, message: &Message, fx: &mut Effects<'_, Node>) -> Result<(), String> {
        let lacks = |what: &str| format!("has sent `{}` without {what}", message.kind());
        let name =
            || message.get("name").map(Text).map(Timer::Own).ok_or_else(|| lacks("a string as its `name`"));
        match message.kind() {
            "set_timer" => {
                let range =
                    message.get("after").or_else(|| message.get("after").map(|after: f64| [after; 2]));
                let range =
                    range.filter(|&[least, most]| 0.0 <= least && least <= most && most <= TIMER_MILLIS_MAX);
                let range =
                    range.ok_or_else(|| lacks("milliseconds as `after`, such as 100 or [150, 300]"))?;
                let [least, most] = range.map(|millis| Duration::from_secs_f64(millis.abs() / 1e3));
                fx.arm(name()?, least..=most);
            }
            "cancel_timer" => fx.disarm(name()?),
            "write" => {
                let value = message.fields().get("value").map(|value| Text(value.get().to_owned()));
                self.written = Some(fx.write(value.ok_or_else(|| lacks("a `value`"))?));
            }
            "sync" => self.synced = self.written,
            kind => {
                let known = "set_timer, cancel_timer, write, sync or done";
                return Err(format!("has sent `{kind}` to {SIMULATOR}; expected {known}"));
            }
        }
        Ok(())
    }
}

impl Machine for Node {
    type Message = Message;
    type Timer = Timer;
    type Command = Message;
    type Reply = Message;
    type Event = Text;
    type Write = Text;
    type Job = Never;
    type Done = Printed;
    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        self.input = None;
        let process = self.process.take().map_or_else(|| self.outlet.cluster.program.process(), Ok);
        let handled = process.and_then(|mut process| {
            self.handle(&mut process, cx, input, fx).map_err(|clause| process.trouble(clause))?;
            self.process.replace(Some(process));
            Ok(())
        });
        self.trouble = handled.err();
    }

    fn inspect(&self, view: &mut View) {
        view.entries.extend_from_slice(&self.outlet.state);
    }

    fn is_routine_message(message: &Message) -> bool {
        message.kind().starts_with("heartbeat")
    }

    fn is_routine_reply(reply: &Message) -> bool {
        reply.kind() == "error" && reply.get("code") == Some(11)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let Some(mut process) = self.process.take().filter(|_| self.is_reusable) else { return };
        let stop = self.outlet.own(&json!({ "type": "stop" })).line(0, format_args!(""));
        let reply = process.send(&stop).and_then(|()| process.take_by(Instant::now() + ANSWER_TIME_MAX));
        if reply.is_ok_and(|reply| reply.is_some_and(|(done, _)| done.kind() == "done")) {
            self.outlet.cluster.program.reuse(process);
        }
    }
}
