//! The parts that the descriptions (`Describe`) of all three commit protocols share. They run the
//! protocols on `Accounts`.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use synod_machine::*;

use super::invariants::CommitNode;
use super::*;

/// The letters of `role_letter`, with their names.
pub const ROLES: &[(char, &str)] = &[('?', "in doubt"), ('C', "coordinating")];

/// A node's letter in diagrams. A node that is both in doubt and coordinating counts as in doubt.
pub fn role_letter(node: &impl CommitNode, state: &LogState<Accounts>) -> char {
    if !state.prepared.is_empty() {
        '?'
    } else if node.undecided().next().is_some() {
        'C'
    } else {
        '·'
    }
}

/// Parses a command such as `commit 7 n2=a+5 n3=b-5,c?`. That is transaction 7, in which `n2` adds
/// 5 to the account `a`, and `n3` subtracts 5 from `b` and reads `c`.
pub fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command<Vec<Operation>>, TextError> {
    if name != "commit" {
        return Err(TextError::Unknown);
    }
    let number = arguments.at(0)?;
    let mut work = BTreeMap::new();
    for (node, operations) in &arguments.0 {
        // The argument without a key is the number.
        let Some(node) = node else { continue };
        let participant = parse(node)?;
        let operations = operations.split(',').map(parse).collect::<Result<_, _>>()?;
        work.insert(participant, operations);
    }
    Ok(Command::Commit { number, work })
}

impl FromText for Operation {
    const EXPECTED: &'static str = "an operation such as a+5 or a?";

    fn from_text(text: &str) -> Option<Self> {
        let account = text.chars().next()?;
        match &text[account.len_utf8()..] {
            "" | "?" => Some(Operation::Read(account)),
            amount => Some(Operation::Add(account, amount.parse().ok()?)),
        }
    }
}

/// The state of a node in one line: its balances, and its open transactions.
pub fn summary(state: &LogState<Accounts>, open: impl Iterator<Item = String>) -> String {
    let parts: Vec<String> = balance_texts(&state.resource.balances).chain(open).collect();
    if parts.is_empty() { "no balance, no open transaction".into() } else { parts.join("; ") }
}

fn balance_texts(balances: &BTreeMap<char, i64>) -> impl Iterator<Item = String> {
    balances.iter().map(|(account, balance)| format!("{account}={balance}"))
}

impl<B: Kinds> Kinds for Message<B> {
    const KINDS: &'static [&'static str] = B::KINDS;

    fn kind(&self) -> &'static str {
        self.body.kind()
    }
}

// The `Debug` texts, which traces and diagrams show.
words! {
    Operation { Self::Read(account) => "{account}?"; Self::Add(account, amount) => "{account}{amount:+}"; }
    TransactionId { transaction => "{transaction}"; }
    Timeout { Self(transaction) => "{transaction}"; }
    Message<B> { Self { transaction, body } => "{}", after_kind(&format!("{body:?}"), *transaction); }
    Command<W> {
        Self::Commit { number, work } => "commit {number}{}",
            fmt::from_fn(|f| work.iter().try_for_each(|(node, part)| write!(f, " {node} {part:?}")));
    }
    Reply {
        Self::Decided(outcome) => "{}", outcome.name();
        Self::Refused(Refusal::Overloaded) => "refused: overloaded";
        Self::Refused(Refusal::Invalid) => "refused: invalid";
    }
    Event {
        Self::Voted(transaction, vote) => "votes {} on {transaction}", vote.name();
        Self::Decided(transaction, outcome) => "{}s {transaction}", outcome.name();
        Self::InDoubt(transaction) => "in doubt about {transaction}";
    }
}

/// Puts the transaction after the first word of a message: `prepare n1.7 [a+5]`.
fn after_kind(body: &str, transaction: TransactionId) -> String {
    let (kind, rest) = body.split_at(body.find(' ').unwrap_or(body.len()));
    format!("{kind} {transaction}{rest}")
}

words! {
    Accounts {
        Self { balances } if balances.is_empty() => "no balance";
        Self { balances } => "{}", balance_texts(balances).collect::<Vec<_>>().join(" ");
    }
}
