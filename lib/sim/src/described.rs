//! Runs a mechanism from its [description](Describe).

use synod_machine::{BrokenInvariant, Describe, Effect, Group, NodeId, Observed};

use crate::{Boot, BootKind, ClusterView, Step, Subject, Violation};

/// Implements the items of an [`Ensemble`](crate::Ensemble) that follow from the machine's
/// [description](Describe): boots, roles, kinds of messages and invariants. The argument is the
/// ensemble's field of the type [`Group`]. The ensemble itself adds the clients, and after
/// `group, without boot` also the method `boot`.
#[macro_export]
macro_rules! described {
    ($group:ident) => {
        $crate::described!($group, without boot);

        fn boot(&mut self, boot: &$crate::Boot<()>) -> Self::Machine {
            $crate::described::boot(&mut self.$group, boot)
        }
    };
    ($group:ident, without boot) => {
        const ROLES: $crate::RoleNames = <Self::Machine as $crate::machine::Describe>::ROLES;
        const MESSAGE_KINDS: &'static [&'static str] =
            <<Self::Machine as $crate::machine::Machine>::Message as $crate::machine::Kinds>::KINDS;

        fn check_step(
            &mut self,
            nodes: &$crate::Nodes<'_, Self>,
            step: &$crate::Step<'_, Self::Machine>,
        ) -> Result<(), $crate::Violation> {
            $crate::described::check_step(&mut self.$group, nodes, step)
        }

        fn check_reply(
            &mut self,
            from: $crate::machine::NodeId,
            reply: &<Self::Machine as $crate::machine::Machine>::Reply,
        ) -> Result<(), $crate::Violation> {
            let observed = self.$group.observe(from, $crate::machine::Observed::Reply(reply));
            observed.map_err(|broken| $crate::Violation::new(broken.property, [from], broken.sentence))
        }

        fn message_kind(
            &self,
            message: &<Self::Machine as $crate::machine::Machine>::Message,
        ) -> &'static str {
            $crate::machine::Kinds::kind(message)
        }

        fn role(&self, machine: &Self::Machine) -> char {
            $crate::machine::Describe::role_letter(machine)
        }
    };
}

/// The machine of a node that starts.
pub fn boot<M: Describe, P>(group: &mut Group<M>, boot: &Boot<P>) -> M {
    match boot.kind {
        BootKind::First => M::boot(&group.config, boot.node),
        kind => group.reboot(boot.node, kind == BootKind::Wiped),
    }
}

/// Checks the invariants of the description after a step.
///
/// # Errors
/// The first one that is violated.
pub fn check_step<S: Subject<Machine: Describe>>(
    group: &mut Group<S::Machine>,
    nodes: &ClusterView<'_, S>,
    step: &Step<'_, S::Machine>,
) -> Result<(), Violation> {
    let mut check = || {
        for effect in step.effects {
            if let Effect::Emit(event) = effect {
                group.observe(step.node, Observed::Event(event))?;
            }
        }
        if let Some(machine) = nodes.machine(step.node) {
            group.observe(step.node, Observed::Step(machine))?;
        }
        Group::check_state(nodes.machines())
    };
    check().map_err(|broken| violation(&broken, step.node, step.number))
}

/// A violation at the node of the step, and at every node that its sentence names.
fn violation(broken: &BrokenInvariant, node: NodeId, record: u64) -> Violation {
    let mut nodes = vec![node];
    for word in broken.sentence.split([' ', ',', ':', ';']) {
        let named = word.strip_prefix('n').and_then(|number| number.parse().ok()).map(NodeId);
        nodes.extend(named.filter(|named| !nodes.contains(named)));
    }
    Violation::new(broken.property, nodes, format!("{} (e{record})", broken.sentence))
}
