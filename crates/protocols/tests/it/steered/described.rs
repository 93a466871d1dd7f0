//! [`Described`]: the stage of a mechanism that has a description.

use std::collections::BTreeMap;

use goldenscript::ArgumentConsumer;
use synod_machine::*;

use super::{Outcome, Stage, World};

/// A group that a script founds with a line such as `nodes n1..n3 retry=50ms bug=reuse-ballot`.
pub struct Described<M: Describe>(pub Group<M>);

impl<M: Describe> Default for Described<M> {
    fn default() -> Self {
        Described(Group::new(M::default_config(&[NodeId(1), NodeId(2), NodeId(3)])))
    }
}

impl<M: Describe> Described<M> {
    /// Nodes that a test steps without a script.
    pub fn world(config: M::Config, nodes: impl IntoIterator<Item = NodeId>) -> World<Self> {
        super::world(Described(Group::new(config)), nodes)
    }

    fn observe(&mut self, node: NodeId, observed: Observed<'_, M>) -> Result<(), String> {
        self.0.observe(node, observed).map_err(|broken| broken.to_string())
    }
}

/// Takes all arguments that are left.
fn rest(args: &mut ArgumentConsumer<'_>) -> Vec<(Option<String>, String)> {
    let mut rest: Vec<_> = std::iter::from_fn(|| args.next_pos()).map(|value| (None, value.into())).collect();
    rest.extend(std::iter::from_fn(|| args.next_key()).map(|(key, value)| (Some(key.into()), value.into())));
    rest
}

impl<M: Describe> Stage for Described<M> {
    type Machine = M;
    const NOTES: Option<&'static [&'static str]> = Some(&[]);

    fn found(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<Option<Vec<(NodeId, M)>>> {
        if name != "nodes" {
            return Ok(None);
        }
        let nodes: Vec<NodeId> = parse(args.next_pos().ok_or("expected nodes such as n1..n3")?)?;
        let mut config = M::default_config(&nodes);
        while let Some((option, value)) = args.next_key() {
            M::set_option(&mut config, option, value)
                .map_err(|error| format!("{option}={value}: {error}"))?;
        }
        self.0 = Group::new(config);
        Ok(Some(nodes.into_iter().map(|node| (node, M::boot(&self.0.config, node))).collect()))
    }

    fn again(&mut self, node: NodeId) -> M {
        self.0.reboot(node, false)
    }

    fn wiped(&mut self, node: NodeId) {
        self.0.reboot(node, true);
    }

    fn command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Outcome<M::Command> {
        let rest = rest(args);
        let arguments = Arguments(rest.iter().map(|(key, value)| (key.as_deref(), value.as_str())).collect());
        Ok(M::parse_command(name, &arguments).map_err(|error| format!("{name}: {error}"))?)
    }

    fn status(&self, machine: &M) -> String {
        machine.summary()
    }

    fn seen(&mut self, node: NodeId, event: &M::Event) -> Result<(), String> {
        self.observe(node, Observed::Event(event))
    }

    fn replied(&mut self, node: NodeId, reply: &M::Reply) -> Result<(), String> {
        self.observe(node, Observed::Reply(reply))
    }

    fn check(&mut self, machines: &BTreeMap<NodeId, &M>) -> Result<(), String> {
        machines.iter().try_for_each(|(node, machine)| self.observe(*node, Observed::Step(machine)))?;
        let machines = machines.iter().map(|(node, machine)| (*node, *machine));
        Group::check_state(machines).map_err(|broken| broken.to_string())
    }
}
