//! The things that can be due in a simulated world.

/// An event of the queue. Messages are kept in slabs, so that events are small.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Arrive(u32),
    Timer {
        node: u32,
        life: u32,
        number: u32,
    },
    Synced {
        node: u32,
        life: u32,
    },
    Work {
        node: u32,
        life: u32,
    },
    Worked {
        node: u32,
        life: u32,
    },
    Command(u32),
    Reply(u32),
    ClientTimer(u64),
    /// The link from `from` to `to` may have come up or gone down.
    Link {
        from: u32,
        to: u32,
    },
    Resume {
        node: u32,
        life: u32,
    },
    Boot(u32),
    Fault(u32),
    FaultEnd(u32),
    Flap {
        fault: u32,
        cut: bool,
    },
}
