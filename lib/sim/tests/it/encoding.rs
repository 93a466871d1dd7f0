//! The simulator finds values that cannot leave a process.

use serde::{Deserialize, Serialize};
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, View};
use synod_sim::{Boot, Ensemble, EnsembleSubject, Plan};

#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
struct Parcel {
    text: String,
    #[serde(skip)]
    forgotten: u8,
}

/// Sends its parcel to itself, or writes it.
#[derive(Clone)]
struct Sender(Parcel, bool);

impl Machine for Sender {
    type Message = Parcel;
    type Timer = Never;
    type Command = Never;
    type Reply = Never;
    type Event = Never;
    type Write = Parcel;
    type Job = Never;
    type Done = Never;
    const NEEDS: Needs = Needs::NONE;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { .. } if self.1 => drop(fx.write(self.0.clone())),
            Input::Start { .. } => fx.send(cx.me, self.0.clone()),
            _ => {}
        }
    }

    fn inspect(&self, _: &mut View) {}
}

impl Ensemble for Sender {
    type Machine = Sender;

    fn boot(&mut self, _: &Boot<()>) -> Sender {
        self.clone()
    }
}

// Guarantee (runtime): The simulator finds a message or a write that changes when it is encoded,
// or is too large for the runtime.
#[test]
fn a_value_that_changes_or_is_too_large_is_a_violation() {
    for writes in [false, true] {
        let found = |bytes, forgotten| {
            let sender = Sender(Parcel { text: "a".repeat(bytes), forgotten }, writes);
            let run = synod_sim::run(Plan::calm(1, 1), |_| EnsembleSubject::portable(sender)).unwrap();
            run.found.map(|found| found.violation.to_string()).unwrap_or_default()
        };
        assert_eq!(found(10, 0), "");
        assert!(found(10, 1).ends_with("is not the same after encoding and decoding"));
        assert!(found(8 << 20, 0).ends_with("has 8388612 bytes, and the limit is 8388608"));
    }
}
