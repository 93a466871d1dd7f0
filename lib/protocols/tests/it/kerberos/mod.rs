//! Kerberos: scripts of the exchanges and of an adversary, and extreme messages.

use synod_machine::{Mono, NodeId};
use synod_protocols::fields::Fields;
use synod_protocols::kerberos::exchanges::{Command, Party, Principal, Reply};

use crate::extremes::{Trial, World};
use crate::steered::{Stage, run_scripts};

/// A user, the key distribution centre and two services.
#[derive(Default)]
struct Office;

impl Stage<Party> for Office {
    const OPTIONS: &str = "clients=n1 centre=n2 services=n3..n4 attempts=3 retry-spread=0";
    const NOTES: Option<&[&str]> = None;
}

#[test]
fn scripts_read_as_they_did() {
    run_scripts::<Party, Office>("kerberos/scripts", 9);
}

fn access(world: &mut World<Party>, _: u64) {
    world.command(NodeId(3), Command::Access { service: Principal(2), mutual: true });
}

fn is_authenticated(world: &World<Party>, since: Mono) -> bool {
    world.replies.iter().any(|(at, .., reply)| *at > since && matches!(reply, Reply::Authenticated { .. }))
}

crate::trials! { "kerberos/exchanges" =>
    trial: Trial {
        visit: Fields::visit,
        ..Trial::new(3, "attempts=3 proof=on-demand lifetime=1s", access, is_authenticated)
    };
}
