//! The description of lightweight calls: options, texts and invariants. An A-stack is named
//! by its binding and its number, as `b1.0`.

use alloc::collections::BTreeMap;
use alloc::format;

use synod_machine::{
    Arguments, BrokenInvariant, Describe, NodeId, Observed, TextError, messages, parse, words,
};

use super::*;

/// The owner of each binding that the kernel has made.
#[derive(Clone, Debug, Default)]
pub struct Bindings(BTreeMap<Binding, NodeId>);

impl Describe for Domain {
    type Config = Config;
    type History = Bindings;

    const ROLES: &'static [(char, &'static str)] =
        &[('K', "kernel"), ('S', "server"), ('X', "executing"), ('c', "calling")];

    fn default_config(_: &[NodeId]) -> Config {
        Config::default()
    }

    fn set_option(config: &mut Config, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("transport", "lrpc") => config.transport = Transport::Lrpc,
            ("transport", "messages") => config.transport = Transport::Messages,
            ("transport", "restricted") => config.transport = Transport::Restricted,
            ("transport", _) => return Err(TextError::expected("lrpc, messages or restricted", value)),
            ("immutable", _) => config.immutable = parse(value)?,
            ("stacks", _) => config.stacks = parse(value)?,
            ("bytes", _) => config.bytes = parse(value)?,
            ("execution", _) => config.execution = parse(value)?,
            ("captures", _) => config.captures = parse(value)?,
            ("bug", _) => config.flaws.set(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(config: &Config, node: NodeId) -> Self {
        Domain::new(node, config.clone())
    }

    /// Parses `call 42`, `overwrite 99`, `forge 1` and `terminate`.
    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        match name {
            "call" => Ok(Command::Call(arguments.at(0)?)),
            "overwrite" => Ok(Command::Overwrite(arguments.at(0)?)),
            "forge" => Ok(Command::Forge(Binding(arguments.at(0)?))),
            "terminate" => Ok(Command::Terminate),
            _ => Err(TextError::Unknown),
        }
    }

    fn role_letter(&self) -> char {
        match &self.role {
            Role::Kernel(_) => 'K',
            Role::Server(server) if server.is_running() => 'X',
            Role::Server(_) => 'S',
            Role::Client(client) if client.is_calling() => 'c',
            Role::Client(_) => '·',
        }
    }

    fn observe(past: &mut Bindings, _: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Event(Event::Bound { binding, client }) => {
                past.0.insert(*binding, *client);
            }
            Observed::Event(Event::Entered { client, binding, .. })
                if past.0.get(binding) != Some(client) =>
            {
                let sentence =
                    format!("expected that only its owner calls with {binding:?}, found a call of {client}");
                return Err(BrokenInvariant::new("protection", sentence));
            }
            Observed::Event(Event::Executed { checked, used }) if checked != used => {
                let sentence =
                    format!("expected that the procedure uses the {checked} that it checked, found {used}");
                return Err(BrokenInvariant::new("stable arguments", sentence));
            }
            _ => {}
        }
        Ok(())
    }
}

messages! {
    Message {
        Self::Export { life } => "export life {life}";
        Self::Import => "import";
        Self::Bind { client, .. } => "bind {client}";
        Self::Accept { client, .. } => "accept {client}";
        Self::Bound(binding) => "bound {binding:?}";
        Self::Trap { stack, arguments, .. } => "trap {stack:?} {arguments:?}";
        Self::Upcall { stack, arguments, .. } => "upcall {stack:?} {arguments:?}";
        Self::Return { stack, results } => "return {stack:?} {results:?}";
        Self::Resume { results, .. } => "resume {results:?}";
        Self::Raise { failure, .. } => "raise {failure:?}";
        Self::Store { stack, value } => "store {stack:?} ({value})";
    }
}

words! {
    Binding { Self(number) => "b{number}"; }
    Stack { Self { binding, index } => "{binding:?}.{index}"; }
    Call { Self(number) => "#{number}"; }
    Payload { buffer => "({}), copy {}", buffer.value(), buffer.copies; }
    Timer { Self(stack) => "finish {stack:?}"; }
    CopyOperation {
        Self::FromClient => "A, from its own stack";
        Self::ToKernel => "B, from the sender";
        Self::FromKernel => "C, to the receiver";
        Self::Across => "D, from sender to receiver";
        Self::ToServer => "E, to its own stack";
        Self::ToClient => "F, to the caller's results";
    }
    Command {
        Self::Call(value) => "call {value}";
        Self::Overwrite(value) => "overwrite {value}";
        Self::Forge(binding) => "forge {binding:?}";
        Self::Terminate => "terminate";
    }
    Reply {
        Self::Returned { value, copies } => "{value}, {copies} copies";
        Self::Failed(failure) => "{failure:?}";
        Self::Done => "done";
    }
    Failure {
        Self::InvalidBinding => "invalid binding";
        Self::InvalidStack => "invalid A-stack";
        Self::ServerEnded => "server ended";
        Self::TooManyWaiting => "too many calls wait";
        Self::NothingShared => "no shared memory";
        Self::WrongDomain => "wrong domain";
    }
    Event {
        Self::Bound { binding, client } => "maps the A-stacks of {binding:?} for {client}";
        Self::Copied { operation, bytes } => "copies {bytes} bytes ({operation:?})";
        Self::Entered { client, value, .. } => "checks {value} for {client}";
        Self::Executed { used, .. } => "uses {used}";
    }
}
