//! The meaning of a record's members, whatever their names.
//!
//! Jepsen writes `process`, `type`, `f` and `value`. Others write `client`, `op`, `status`, `arg`
//! and `result` for the same things, in any case, with or without underscores, and some in a nested
//! map. Each name stands for one [`Role`]. If several members have the same role, the clearest name
//! counts. Members without a role are ignored, unless a necessary member is missing.

use std::borrow::Cow;
use std::sync::LazyLock;

use super::datum::Datum;
use super::record::Kind;
use crate::hashing::FastMap;

/// The meaning of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The process.
    Process,
    /// Whether the record is an invocation or a completion.
    Type,
    /// The function.
    Function,
    /// The key of the object.
    Key,
    /// The argument or the result.
    Value,
    /// The argument.
    Argument,
    /// The result.
    Answer,
    /// The expected value of a compare-and-swap.
    Expected,
    /// The new value of a compare-and-swap.
    New,
    /// When it happened.
    Time,
    /// When the whole operation began.
    Begin,
    /// When it ended.
    End,
    /// The id of the operation or of the line.
    Id,
    /// The place of the line, or the number of the operation.
    Index,
    /// The outcome: a word, or a flag for success.
    Outcome,
    /// Why the operation did not succeed.
    Error,
}

/// How many roles there are.
const ROLES: usize = Role::Error as usize + 1;

/// The names of each role in lower case and without punctuation, the clearest first.
const NAMES: [(Role, &str); ROLES] = [
    (
        Role::Process,
        "process client clientid p proc processid pid thread threadid tid worker workerid session \
         sessionid goroutine actor caller who user connection conn node nodeid host server replica",
    ),
    (Role::Type, "type event eventtype kind phase stage ev"),
    (Role::Function, "f op function operation optype opname func fn action method command cmd verb"),
    (
        Role::Key,
        "key k register reg object obj variable var item account row table path bucket topic document doc \
         resource",
    ),
    (Role::Value, "value v val"),
    (Role::Argument, "argument arguments arg args input in params param parameters request written"),
    (Role::Answer, "answer output out result res ret returned returnvalue retval response reply observed"),
    (Role::Expected, "expected expect old oldvalue compare from"),
    (Role::New, "new newvalue swap update desired to"),
    (Role::Time, "time timens timestamp timestampns ts t at when timeus timems"),
    (
        Role::Begin,
        "start starttime startns startts startedat tstart begin begintime call calltime callts invoke \
         invoked invoketime invokedat invocation invocationtime requesttime",
    ),
    (
        Role::End,
        "end endtime endns endts endedat tend finish finishtime finished finishedat return returntime \
         complete completed completetime completedat completion completiontime responsetime stop stoptime",
    ),
    (Role::Id, "id opid operationid opindex requestid reqid callid uuid correlationid"),
    (Role::Index, "index idx i seq seqno sequence line"),
    (Role::Outcome, "status outcome ok success succeeded swapped applied"),
    (Role::Error, "error err exception reason"),
];

/// The role of each name, and how clear the name is: 0 is best.
static ROLE_OF: LazyLock<FastMap<&str, (Role, usize)>> = LazyLock::new(|| {
    let of_role =
        |(role, names): (Role, &'static str)| names.split(' ').zip((0..).map(move |rank| (role, rank)));
    NAMES.into_iter().flat_map(of_role).collect()
});

/// A name in lower case and without punctuation, so that `clientId`, `client_id` and `client-id`
/// are equal.
pub(super) fn plain(name: &str) -> Cow<'_, str> {
    if name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit()) {
        return Cow::Borrowed(name);
    }
    let letters = name.chars().filter(|character| character.is_alphanumeric());
    Cow::Owned(letters.flat_map(char::to_lowercase).collect())
}

/// The role of a name and how clear the name is; `None` if it has no role.
pub(super) type Meaning = Option<(Role, usize)>;

/// The meaning of a member's name.
pub(super) fn meaning(name: &str) -> Meaning {
    ROLE_OF.get(&*plain(name)).copied()
}

/// The name in a value. Some write a keyword in JSON as in EDN, `":ok"`.
pub(super) fn named(value: &Datum) -> Option<&str> {
    value.as_name().map(|name| name.strip_prefix(':').unwrap_or(name))
}

/// The members of a record, by their roles.
#[derive(Clone, Debug, Default)]
pub(super) struct Members<'a> {
    slots: [Option<(usize, &'a Datum)>; ROLES],
    /// Whether some name has no role.
    pub has_unknown: bool,
}

/// The penalty for a name in a nested map, which is less clear.
const NESTED: usize = 100;

impl<'a> Members<'a> {
    /// The members of a map, and of nested maps that stand for an argument or a result.
    pub fn of(map: &'a Datum) -> Self {
        let mut members = Self::default();
        members.gather(map, None);
        members
    }

    fn gather(&mut self, map: &'a Datum, within: Option<Role>) {
        for (name, value) in map.as_map().unwrap_or_default() {
            if let Some(name) = named(name) {
                self.add(meaning(name), value, within);
            }
        }
    }

    /// Adds a member. `within` is the role of the nested map that has it, if there is one.
    #[inline]
    pub fn add(&mut self, meaning: Meaning, value: &'a Datum, within: Option<Role>) {
        let Some((role, clarity)) = meaning else {
            self.has_unknown |= within.is_none();
            return;
        };
        let is_message = matches!(role, Role::Function | Role::Argument | Role::Answer);
        if matches!(value, Datum::Map(_)) && is_message && within.is_none() {
            return self.gather(value, Some(role));
        }
        let role = match (within, role) {
            (Some(Role::Answer), Role::Value) => Role::Answer,
            (Some(Role::Argument), Role::Value) => Role::Argument,
            _ => role,
        };
        let clarity = clarity + if within.is_some() { NESTED } else { 0 };
        if self.slots[role as usize].is_none_or(|(known, _)| clarity < known) {
            self.slots[role as usize] = Some((clarity, value));
        }
    }

    /// The member with the first of these roles that there is.
    pub fn first(&self, roles: &[Role]) -> Option<&'a Datum> {
        roles.iter().find_map(|role| self.get(*role))
    }

    /// The pair of a compare-and-swap, if it is given in two members.
    pub fn swap(&self) -> Option<Datum> {
        Some(Datum::list([self.get(Role::Expected)?.clone(), self.get(Role::New)?.clone()]))
    }

    /// The member with a role.
    pub fn get(&self, role: Role) -> Option<&'a Datum> {
        self.slots[role as usize].map(|(_, value)| value)
    }
}

/// The end of an operation that a word stands for, apart from Jepsen's four. A word for a response
/// alone does not say that the operation succeeded.
pub(super) fn end_named(word: &str) -> Option<End> {
    Some(match &*plain(word) {
        "invoke" | "invoked" | "invocation" | "inv" | "call" | "called" | "start" | "started" | "request"
        | "requested" | "req" | "send" | "sent" | "submit" | "submitted" => End::Known(Kind::Invoke),
        "ok" | "success" | "successful" | "succeeded" | "committed" | "commit" => End::Known(Kind::Ok),
        "fail" | "failed" | "failure" | "aborted" | "abort" | "rejected" | "refused" => {
            End::Known(Kind::Fail)
        }
        "info" | "unknown" | "timeout" | "timedout" | "indeterminate" | "crashed" | "crash" | "lost"
        | "pending" | "error" => End::Known(Kind::Info),
        "return" | "returned" | "response" | "respond" | "responded" | "resp" | "reply" | "replied"
        | "end" | "ended" | "finish" | "finished" | "complete" | "completed" | "completion" | "done"
        | "ack" | "acked" | "acknowledged" | "result" => End::Answered,
        _ => return None,
    })
}

/// The meaning of a word for the end of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The kind of the record is known.
    Known(Kind),
    /// The record is a response; nothing else is known.
    Answered,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_role_has_its_place_and_no_name_has_two() {
        for (index, (role, names)) in NAMES.into_iter().enumerate() {
            assert_eq!(role as usize, index, "{role:?}");
            names.split(' ').for_each(|name| assert_eq!(ROLE_OF[&*plain(name)].0, role, "{name}"));
        }
    }

    #[test]
    fn the_clearest_name_counts() {
        let map = Datum::map([
            ("node", Datum::text("n1")),
            ("clientId", Datum::Integer(3)),
            ("op", Datum::map([("op", Datum::text("put")), ("key", Datum::text("x"))])),
            ("mood", Datum::Nil),
        ]);
        let members = Members::of(&map);
        assert_eq!(members.get(Role::Process), Some(&Datum::Integer(3)));
        assert_eq!(members.get(Role::Function), Some(&Datum::text("put")));
        assert_eq!(members.get(Role::Key), Some(&Datum::text("x")));
        assert!(members.has_unknown);
    }
}
