//! [`Weakness`]: a known way to break a mechanism.

use synod_sim::{Plan, Run, Swarm};

/// The size of the world on which [`Weakness::changes_world`] tries a weakness.
const NODES: u64 = 7;

/// A way to break a mechanism, or a bug that can be put back into it. It adapts the settings and
/// plans of a hunt so that the violation is found quickly. It does not give the exact run.
#[derive(Clone, Copy, Debug)]
pub struct Weakness {
    /// The name, in lower case with hyphens.
    pub name: &'static str,
    /// A sentence that describes it.
    pub sentence: &'static str,
    /// Why it breaks.
    pub origin: Origin,
    /// The properties of which one must be violated for the weakness to count as found.
    pub violates: &'static [&'static str],
    /// Parameters that differ from their defaults.
    pub settings: &'static [(&'static str, &'static str)],
    /// Adapts the distribution of plans.
    pub space: fn(&mut Swarm),
    /// Adapts a drawn plan.
    pub plan: fn(&mut Plan),
}

/// Why a mechanism breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The world breaks the need of the machine with this field name.
    Need(&'static str),
    /// It is a known limit of the mechanism, described at this source.
    Known(&'static str),
    /// A bug that was put in to check that it is found.
    Planted,
}

/// Changes nothing: the default of [`Weakness::space`] and [`Weakness::plan`].
pub fn nothing_more<T>(_: &mut T) {}

/// The weakness of a known bug from a struct of [`flaws!`](synod_machine::flaws). It sets the
/// parameter `bug` and any further ones: `planted!(Flaws, "reuse-ballot", SAFETY, roles =
/// "apart")`.
#[macro_export]
macro_rules! planted {
    ($flaws:ty, $name:literal, $violates:expr $(, $parameter:ident = $value:literal)*) => {
        $crate::entry::Weakness {
            name: $name,
            sentence: <$flaws>::sentence($name),
            violates: $violates,
            settings: &[("bug", $name), $((stringify!($parameter), $value)),*],
            ..$crate::entry::Weakness::EMPTY
        }
    };
}

impl Weakness {
    /// An empty weakness, for `..Weakness::EMPTY`.
    pub const EMPTY: Weakness = Weakness {
        name: "",
        sentence: "",
        origin: Origin::Planted,
        violates: &[],
        settings: &[],
        space: nothing_more,
        plan: nothing_more,
    };

    /// Whether a run violates one of the weakness's properties. It shows the weakness only if the
    /// same run is clean without it, which `shows_weakness` of an [`Entry`](super::Entry) checks.
    pub fn explains(&self, run: &Run) -> bool {
        run.found.as_ref().is_some_and(|found| self.violates.contains(&found.violation.property.as_str()))
    }

    /// Whether it breaks the mechanism by the world, not only by parameters. The length of a run
    /// and the speed of clients break nothing.
    pub(super) fn changes_world(&self) -> bool {
        let calm = Plan::calm(0, NODES);
        let mut plan = calm.clone();
        (self.plan)(&mut plan);
        let plan = Plan {
            safety: calm.safety,
            heal: calm.heal,
            client: calm.client.clone(),
            work: calm.work.clone(),
            workload: calm.workload,
            ..plan
        };
        let usual = Swarm::default();
        let mut space = usual.clone();
        (self.space)(&mut space);
        let space = Swarm { nodes: usual.nodes.clone(), safety: usual.safety, heal: usual.heal, ..space };
        plan != calm || space != usual
    }

    /// Whether it still applies to a cluster of that size: it may set the size, or restrict it.
    pub(crate) fn fits(&self, nodes: u64) -> bool {
        let mut space = Swarm { nodes: Vec::new(), ..Swarm::default() };
        (self.space)(&mut space);
        let set = self.settings.iter().find(|(name, _)| *name == "nodes").map(|(_, value)| *value);
        set.is_none_or(|value| value.parse() == Ok(nodes))
            && (space.nodes.is_empty() || space.nodes.contains(&nodes))
    }
}
