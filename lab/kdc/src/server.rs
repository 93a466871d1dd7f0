//! [`Server`]: steps the key distribution centre with the bytes of requests.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use synod_cli_support::Failure;
use synod_kerberos::wire::{Aes, Name, exchange};
use synod_kerberos::{Kdc, Message, Refusal, Refused, SKEW, Update};
use synod_machine::{Action, Input, NodeId, RequestId};
use synod_run::{Recording, Stepper};
use tracing::info;

/// The id of a client, unless a recording tells clients apart.
const CLIENT: NodeId = NodeId(0);

/// The machine, which the tasks of one thread share.
pub struct Server {
    stepper: RefCell<Stepper<Kdc<Aes>>>,
    granting: Name,
    counters: RefCell<BTreeMap<&'static str, u64>>,
}

impl Server {
    /// A server without principals so far.
    pub fn new(granting: Name, recording: Option<Recording>) -> Server {
        let kdc = Kdc::new(granting.clone(), SKEW, BTreeMap::new());
        Server {
            stepper: Stepper::start(kdc, Duration::ZERO, recording).into(),
            granting,
            counters: RefCell::default(),
        }
    }

    /// The reply to a request; `None` if the bytes are none.
    pub fn answer(&self, request: &[u8], source: IpAddr) -> Option<Vec<u8>> {
        let Ok(request) = exchange::decode_request(request) else {
            let refused = exchange::refuse_request(request, &self.granting, now());
            let (reply, reason) = refused.inspect_err(|_| self.count("malformed requests")).ok()?;
            self.count("requests");
            info!(from = %source, "refused a request: {reason}");
            return Some(reply);
        };
        self.count("requests");
        let (mut stepper, mut reply) = (self.stepper.borrow_mut(), None);
        let from = stepper.recording().as_mut().map_or(CLIENT, |it| it.lane(&format!("client {source}")));
        stepper.step(Input::Receive { from, message: Message::Request(request) });
        while let Some(action) = stepper.next_action() {
            match action {
                Action::Send { message, .. } => reply = Some(exchange::encode(&message)),
                Action::Emit(event) => info!(from = %source, "{event:?}"),
                _ => {}
            }
        }
        reply
    }

    /// An error about the transport.
    pub fn refuse(&self, refusal: Refusal) -> Vec<u8> {
        exchange::encode(&Message::Refused(Refused::new(refusal, self.granting.clone(), now())))
    }

    pub fn count(&self, name: &'static str) {
        *self.counters.borrow_mut().entry(name).or_default() += 1;
    }

    pub fn update(&self, update: Update<Aes>) {
        let mut stepper = self.stepper.borrow_mut();
        // A trace would drown in confirmations.
        let paused = stepper.recording().take_if(|_| matches!(update, Update::Confirmed(_)));
        stepper.step(Input::Command { id: RequestId(0), command: update });
        if paused.is_some() {
            *stepper.recording() = paused;
        }
    }

    /// Logs the counters, and writes the trace.
    pub fn finish(self) -> Result<(), Failure> {
        let counters: String =
            self.counters.borrow().iter().map(|(name, count)| format!("; {name}: {count}")).collect();
        info!("stopped{counters}");
        let written = self.stepper.into_inner().recording().take().map_or(Ok(()), Recording::finish);
        written.map_err(|error| Failure::internal(format!("cannot write the trace: {error}")))
    }
}

fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}
