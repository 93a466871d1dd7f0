//! The watch stream of one client: controls go to the core, outputs come from the apply thread.
//!
//! At most [`STREAM_OUTPUTS_MAX`] outputs that the connection has not taken are in the channel,
//! plus one for each control. A connection that sends no responses passes on no controls. So a slow
//! client costs a bounded amount. The connection's task wakes once for all outputs that come
//! together.

use std::sync::Arc;

use synod_database::node::Command;
use synod_database::watch::{STREAM_OUTPUTS_MAX, WatchControl};
use synod_machine::RequestId;
use tokio::sync::mpsc;

use crate::engine::state::Shared;
use crate::engine::state::backlogs::Backlog;
use crate::engine::state::clients::Waiter;
use crate::engine::state::inputs::{ClientCommand, CoreInput};
use crate::member_api::{WatchControls, WatchStream};

/// The number of taken outputs that are reported to the replica together. Each report allows it as
/// many new ones.
const TAKEN_STEP: u32 = STREAM_OUTPUTS_MAX / 4;

/// Opens a stream without watches. It is closed when its controls are dropped.
pub fn open(shared: &Arc<Shared>) -> WatchStream {
    let (sender, outputs) = mpsc::unbounded_channel();
    let stream = shared.next_own_id();
    shared.clients.register([(stream, Waiter::Watches(sender))]);
    let backlog = Arc::clone(shared.watch_backlogs.lock().entry(stream).or_default());
    let controls = Controls { shared: Arc::clone(shared), stream, backlog, taken: 0 };
    WatchStream { controls: Box::new(controls), outputs }
}

struct Controls {
    shared: Arc<Shared>,
    stream: RequestId,
    /// The count of the events that the connection has not taken yet.
    backlog: Arc<Backlog>,
    /// The number of outputs that were taken since the last report to the replica.
    taken: u32,
}

impl Controls {
    /// Returns `false` if the member has stopped.
    fn send(&self, command: Command) -> bool {
        self.shared.submit([CoreInput::Client(ClientCommand { command, waiter: None })])
    }

    /// Counts an output as taken. The replica hears of several together, but at once if
    /// `is_awaited`: then it has sent so many bytes that it may be waiting for the report.
    fn take(&mut self, is_awaited: bool) {
        self.taken += 1;
        if is_awaited || self.taken >= TAKEN_STEP {
            let outputs = std::mem::take(&mut self.taken);
            self.send(Command::WatchTaken { stream: self.stream, outputs });
        }
    }
}

impl WatchControls for Controls {
    fn ask(&mut self, control: WatchControl) -> bool {
        self.send(Command::Watch { stream: self.stream, control })
    }

    fn taken_events(&mut self, events: usize) {
        self.take(self.backlog.take(events));
    }

    fn taken(&mut self) {
        let is_awaited = false;
        self.take(is_awaited);
    }
}

impl Drop for Controls {
    fn drop(&mut self) {
        self.send(Command::WatchClosed { stream: self.stream });
        self.shared.clients.remove(self.stream);
        self.shared.watch_backlogs.lock().remove(&self.stream);
    }
}
