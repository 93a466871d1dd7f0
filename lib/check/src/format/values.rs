//! Brings values into Jepsen's form.
//!
//! - A map such as `{"key":"x","value":5}` names the object and holds the value; one with `old` and
//!   `new` is the pair of a compare-and-swap. Requests to an etcd are maps with a meaning of their
//!   own, and stay as they are.
//! - Micro-operations of a transaction may be maps, too: `{"op":"r","key":"x","value":5}` is `[r x
//!   5]`.
//! - A number and its text are one value, unless clients wrote both. The same holds for keys.
//! - `"nil"`, `"null"` and `"None"` are nil, unless a client wrote one of them.
//! - A compare-and-swap with the result `0` or `"false"` found another value.

use std::collections::BTreeSet;

use super::datum::Datum;
use super::entry::Entry;
use super::members::{Members, Role, plain};
use super::objects;
use super::record::{Kind, What};

/// The roles of members that hold a value, the clearest first.
const VALUES: [Role; 3] = [Role::Value, Role::Answer, Role::Argument];

/// Normalizes all values of a history, and returns the assumptions made, in sentences.
pub(super) fn settle(entries: &mut [Entry]) -> Vec<String> {
    if !is_etcd(entries) {
        entries.iter_mut().for_each(unfold);
    }
    let mut seen = Seen::default();
    entries.iter().for_each(|entry| seen.see_entry(entry));
    let mut remarks = Vec::new();
    let are_numbers = seen.has_numbers && seen.has_texts && !is_any_given_in_both_forms(entries);
    if are_numbers {
        remarks.push("Numbers between quotes count as numbers, since others have none.".to_owned());
    }
    let is_nothing = seen.nothing.filter(|_| !seen.is_nothing_given);
    if let Some(word) = &is_nothing {
        remarks.push(format!("{word} is treated as nil, since no client wrote it."));
    }
    let are_number_keys = seen.has_number_keys && seen.has_text_keys;
    if are_numbers || is_nothing.is_some() || are_number_keys {
        let as_meant = |scalar: &Datum| match number(scalar) {
            Some(number) if are_numbers => Some(Datum::Integer(number)),
            _ if is_nothing.is_some() && means_nothing(scalar) => Some(Datum::Nil),
            _ => None,
        };
        for entry in entries.iter_mut() {
            let What::Client { value, key, .. } = &mut entry.what else { continue };
            if let Some(meant) = changed(value, &as_meant) {
                *value = meant;
            }
            if let Some(number) = key.as_ref().and_then(number).filter(|_| are_number_keys) {
                *key = Some(Datum::Integer(number));
            }
        }
    }
    remarks
}

/// Whether the operations are requests to an etcd.
fn is_etcd(entries: &[Entry]) -> bool {
    entries.iter().all(|entry| {
        let What::Client { kind, function, value, .. } = &entry.what else { return true };
        (function.is_empty() || objects::ETCD_FUNCTIONS.contains(&&**function))
            && (value.as_map().is_some() || (*kind != Kind::Invoke && value.as_list().is_none()))
    })
}

/// Splits a map of key and value, and turns micro-operations that are maps into lists.
pub(super) fn unfold(entry: &mut Entry) {
    let What::Client { kind, function, key, value, .. } = &mut entry.what else { return };
    if let Datum::List(parts) = &*value
        && matches!(parts.first(), Some(Datum::Map(_)))
        && let Some(parts) = parts.iter().map(part).collect::<Option<Vec<Datum>>>()
    {
        *value = Datum::list(parts);
        return;
    }
    if !matches!(value, Datum::Map(_)) {
        if function.as_ref() == "cas" && *kind != Kind::Invoke && is_no(value) {
            *value = Datum::Bool(false);
        }
        return;
    }
    let members = Members::of(value);
    let held = members.swap().filter(|_| &**function == "cas").or_else(|| members.first(&VALUES).cloned());
    let named = members.get(Role::Key).cloned();
    if members.has_unknown || (held.is_none() && named.is_none()) {
        return;
    }
    *key = key.take().or(named);
    *value = held.unwrap_or_default();
}

/// The part of a transaction in a map.
fn part(value: &Datum) -> Option<Datum> {
    let Datum::Map(_) = value else { return None };
    let members = Members::of(value);
    let function = members.first(&[Role::Function, Role::Type])?.as_name()?;
    let function = match objects::canonical(function) {
        "get" => "r",
        "put" => "w",
        other => other,
    };
    let value = members.first(&VALUES).cloned().unwrap_or_default();
    let part = Datum::list([Datum::text(function), members.get(Role::Key)?.clone(), value]);
    objects::is_part(&part).then_some(part)
}

/// The kinds of values that occur.
#[derive(Debug, Default)]
pub(super) struct Seen {
    has_numbers: bool,
    /// Texts of numbers.
    has_texts: bool,
    has_number_keys: bool,
    has_text_keys: bool,
    nothing: Option<Datum>,
    is_nothing_given: bool,
}

impl Seen {
    /// Notes the key and the values of a record.
    pub fn see_entry(&mut self, entry: &Entry) {
        if let What::Client { key: Some(key), .. } = &entry.what {
            self.has_number_keys |= matches!(key, Datum::Integer(_));
            self.has_text_keys |= number(key).is_some();
        }
        visit_entry(entry, &mut |scalar, is_given| self.see(scalar, is_given));
    }

    /// Whether the values so far need no normalization.
    pub fn is_plain(&self) -> bool {
        let is_mixed = self.has_numbers && self.has_texts || self.has_number_keys && self.has_text_keys;
        !is_mixed && self.nothing.is_none()
    }

    fn see(&mut self, scalar: &Datum, is_given: bool) {
        if let Datum::Integer(_) = scalar {
            self.has_numbers = true;
        } else if number(scalar).is_some() {
            self.has_texts = true;
        } else if means_nothing(scalar) {
            self.nothing.get_or_insert_with(|| scalar.clone());
            self.is_nothing_given |= is_given;
        }
    }
}

/// Whether clients wrote both a number and its text.
fn is_any_given_in_both_forms(entries: &[Entry]) -> bool {
    let (mut numbers, mut texts) = (BTreeSet::new(), BTreeSet::new());
    for entry in entries {
        visit_entry(entry, &mut |scalar, is_given| match scalar {
            Datum::Integer(number) if is_given => drop(numbers.insert(*number)),
            _ if is_given => texts.extend(number(scalar)),
            _ => {}
        });
    }
    !numbers.is_disjoint(&texts)
}

/// The number that a text is.
fn number(value: &Datum) -> Option<i64> {
    let Datum::Text(text) = value else { return None };
    let is_short = text.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    // A leading zero or plus sign makes it a different text.
    text.parse().ok().filter(|number: &i64| is_short && number.to_string() == **text)
}

fn means_nothing(value: &Datum) -> bool {
    matches!(value, Datum::Text(_) | Datum::Word(_))
        && value.as_name().is_some_and(|name| {
            name.len() <= 9 && matches!(&*plain(name), "nil" | "null" | "none" | "undefined")
        })
}

/// Whether an answer says no.
fn is_no(value: &Datum) -> bool {
    *value == Datum::Integer(0)
        || matches!(value, Datum::Text(text) if matches!(&*plain(text), "false" | "no"))
}

fn visit_entry(entry: &Entry, see: &mut impl FnMut(&Datum, bool)) {
    if let What::Client { kind, function, value, .. } = &entry.what {
        visit(value, *kind == Kind::Invoke && !objects::is_question(function), see);
    }
}

/// Calls `see` with each scalar and whether a client wrote it, but not with the names and keys of
/// micro-operations.
fn visit(value: &Datum, is_given: bool, see: &mut impl FnMut(&Datum, bool)) {
    match value {
        Datum::List(values) => {
            for value in values.iter() {
                match value.as_list() {
                    Some([function, _, rest @ ..]) if objects::is_part(value) => {
                        let is_read = matches!(function.as_name(), Some("r" | "read"));
                        rest.iter().for_each(|value| visit(value, is_given && !is_read, see));
                    }
                    None if matches!(value, Datum::Integer(_)) => see(value, is_given),
                    _ => visit(value, is_given, see),
                }
            }
        }
        Datum::Map(_) | Datum::Nil | Datum::Bool(_) => {}
        scalar => see(scalar, is_given),
    }
}

/// The value with its scalars replaced by `change`; `None` if none was replaced.
fn changed(value: &Datum, change: &dyn Fn(&Datum) -> Option<Datum>) -> Option<Datum> {
    let Datum::List(values) = value else { return change(value) };
    let new: Vec<Option<Datum>> = values.iter().map(|value| changed(value, change)).collect();
    if new.iter().all(Option::is_none) {
        return None;
    }
    let values = new.into_iter().zip(values.iter()).map(|(new, old)| new.unwrap_or_else(|| old.clone()));
    Some(Datum::list(values.collect::<Vec<_>>()))
}
