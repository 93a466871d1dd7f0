//! Finds the key of each operation in a log with several objects of one kind.
//!
//! Either a member of the record has the key, or the values are tuples `[key value]`, as Jepsen's
//! independent tests write them. Newer etcd tests add a version, `[key [version value]]`, which is
//! dropped. A compare-and-swap is `[key [expected new]]` or `[key expected new]`.

use super::super::datum::Datum;
use super::super::error::Fault;
use super::super::log::{Ending, Log, Operation};
use super::misfit;

/// How the operations of a log name their object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keying {
    /// There is one object.
    Single,
    /// The object is named by a key beside the value.
    Field,
    /// The object is named by tuples of key and value; the value may itself be a tuple of version
    /// and value.
    Tuple {
        /// Whether versions stand before the values.
        is_versioned: bool,
    },
}

/// Finds out how a log names its objects.
pub fn keying(log: &Log) -> Keying {
    if log.operations.iter().any(|operation| operation.key.is_some()) {
        return Keying::Field;
    }
    // A read's argument is only its key.
    let are_all = |function: &str, is_keyed: fn((&Datum, &Datum)) -> bool| {
        let mut all = log.operations.iter().filter(|operation| &*operation.function == function).peekable();
        all.peek().is_some() && all.all(|operation| operation.argument.as_pair().is_some_and(is_keyed))
    };
    if !are_all("read", |_| true)
        && !are_all("cas", |(key, value)| key.as_list().is_none() && value.as_pair().is_some())
    {
        return Keying::Single;
    }
    Keying::Tuple { is_versioned: log.operations.iter().any(has_version) }
}

/// Turns the `[key expected new]` of a compare-and-swap into a tuple of its key and its argument.
pub(in crate::format) fn nest_keyed_swap(operation: &mut Operation) {
    let Some([key, pair @ ..]) = operation.argument.as_list() else { return };
    if pair.len() != 2 || &*operation.function != "cas" || operation.key.is_some() {
        return;
    }
    let nested = Datum::list([key.clone(), Datum::list(pair)]);
    if let Ending::Returned { value, .. } | Ending::Failed { value, .. } = &mut operation.ending
        && *value == operation.argument
    {
        *value = nested.clone();
    }
    operation.argument = nested;
}

/// Whether a write was given `[key [nil value]]` and answered `[key [version value]]`.
fn has_version(operation: &Operation) -> bool {
    let Ending::Returned { value, .. } = &operation.ending else { return false };
    let request = operation.argument.as_pair().and_then(|(_, value)| value.as_pair());
    let answered = value.as_pair().and_then(|(_, value)| value.as_pair());
    &*operation.function == "write"
        && matches!((request, answered), (Some((Datum::Nil, put)), Some((Datum::Integer(_), same))) if put == same)
}

impl Keying {
    /// The key of an operation, its argument without it, and what it returned without it.
    ///
    /// # Errors
    /// The operation has no key, though others have.
    pub fn split<'a>(self, operation: &'a Operation) -> Result<Parts<'a>, Fault> {
        let answer = super::returned(operation);
        let Self::Tuple { is_versioned } = self else {
            let key = operation.key.as_ref();
            if self == Self::Field && key.is_none() {
                return Err(misfit(operation, "a key, as other operations have", &operation.argument));
            }
            return Ok(Parts { key, argument: &operation.argument, answer });
        };
        let no_tuple =
            || misfit(operation, "a tuple `[key value]`, as other operations have", &operation.argument);
        let (key, argument) = operation.argument.as_pair().ok_or_else(no_tuple)?;
        // A result may lack the key.
        let answer = answer.map(|answer| match answer.as_pair() {
            Some((same, value)) if same == key => value,
            _ => answer,
        });
        let unversioned = |value: &'a Datum| match value.as_pair() {
            Some((_, value)) if is_versioned => value,
            _ => value,
        };
        Ok(Parts { key: Some(key), argument: unversioned(argument), answer: answer.map(unversioned) })
    }
}

/// An operation without its key.
#[derive(Clone, Copy, Debug)]
pub struct Parts<'a> {
    /// The object's key; `None` if there is only one object.
    pub key: Option<&'a Datum>,
    /// The argument.
    pub argument: &'a Datum,
    /// The result, if the operation returned.
    pub answer: Option<&'a Datum>,
}
