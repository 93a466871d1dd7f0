//! Chooses the specification of each kind of object.
//!
//! All types are erased ([`erase`]), so that the code that judges and explains is compiled once.

use crate::format::objects::{self, Converted, Keying, Typed, keying, typed};
use crate::format::{Datum, Fault, Log, Object, Operation};
use crate::specification::erased::{
    AnyHistory, AnySpecification, Erasable, erase, erase_history, restore_history,
};
use crate::specification::{
    At, CasInput, CasOutput, CasRegister, Counter, HistoryOf, KeyValue, Keyed, Lock, Queue, Set, Texts,
};

/// A log as a history of its object.
pub(super) struct Subject {
    pub history: AnyHistory,
    /// For each operation of the history, its index in the log.
    pub sources: Vec<usize>,
    /// Makes the specification for a history, from which it may take evidence.
    spec_of: Box<dyn Fn(&AnyHistory) -> AnySpecification>,
}

impl Subject {
    /// Converts a log of single operations.
    pub fn new(log: &Log, object: Object) -> Result<Self, Fault> {
        let keying = keying(log);
        let entries = |operation: &Operation| objects::entries(keying, operation);
        let queue = |operation: &Operation| objects::queue(keying, operation);
        match object {
            Object::Register | Object::CasRegister => {
                let (register, convert) = register(log, object, keying);
                Self::at_keys(register, log, keying, convert)
            }
            Object::KeyValue if keying == Keying::Single => {
                Ok(Self::plain(objects::entry(log), typed(log, entries)?))
            }
            Object::KeyValue => {
                let entry = objects::entry(log);
                let spec_of = move |history: &_| Texts::for_history(entry.clone(), history);
                Ok(Self::with_evidence(spec_of, typed_at(log, keying, entries)?))
            }
            Object::Queue if keying == Keying::Single => {
                Ok(Self::with_evidence(Queue::for_history, typed(log, queue)?))
            }
            // The specification of one object must not depend on the operations of the others.
            Object::Queue => Ok(Self::plain(Keyed::new(Queue::default()), typed_at(log, keying, queue)?)),
            Object::Set => {
                let times = objects::times_changed(log, keying)?;
                Self::at_keys(Set::default(), log, keying, |operation| {
                    objects::set(keying, &times, operation)
                })
            }
            Object::Counter => {
                let initial = log.header.initial.as_ref().and_then(Datum::as_integer).unwrap_or_default();
                Self::at_keys(Counter { initial }, log, keying, |operation| {
                    objects::counter(keying, operation)
                })
            }
            Object::Lock | Object::Mutex => Self::at_keys(Lock, log, keying, |operation| {
                objects::lock(object, log.format, keying, operation)
            }),
            Object::Etcd => {
                let (initial, skips_after) = (objects::etcd_store(log)?, objects::etcd_skips_after(log)?);
                let spec_of = move |history: &_| {
                    let spec = KeyValue { initial: initial.clone(), ..KeyValue::for_history(history) };
                    skips_after.into_iter().fold(spec, KeyValue::with_skips_after)
                };
                Ok(Self::with_evidence(spec_of, typed(log, objects::etcd)?))
            }
            Object::ListAppend | Object::ReadWrite => {
                unreachable!("transactions have a checker of their own")
            }
        }
    }

    /// A log of one object, or of one object per key.
    fn at_keys<S: Erasable + Clone>(
        spec: S,
        log: &Log,
        keying: Keying,
        convert: impl FnMut(&Operation) -> Converted<S::Input, S::Output>,
    ) -> Result<Self, Fault> {
        if keying == Keying::Single {
            return Ok(Self::plain(spec, typed(log, convert)?));
        }
        Ok(Self::plain(Keyed::new(spec), typed_at(log, keying, convert)?))
    }

    fn plain<S: Erasable + Clone>(spec: S, Typed { history, sources }: Typed<S::Input, S::Output>) -> Self {
        Self { history: erase_history(&history), sources, spec_of: Box::new(move |_| erase(spec.clone())) }
    }

    fn with_evidence<S: Erasable>(
        spec_of: impl Fn(&HistoryOf<S>) -> S + 'static,
        Typed { history, sources }: Typed<S::Input, S::Output>,
    ) -> Self {
        let spec_of = Box::new(move |history: &_| erase(spec_of(&restore_history(history))));
        Self { history: erase_history(&history), sources, spec_of }
    }

    pub fn spec(&self, history: &AnyHistory) -> AnySpecification {
        (self.spec_of)(history)
    }
}

/// The specification of a register, and the conversion of its operations.
pub(super) fn register(
    log: &Log,
    object: Object,
    keying: Keying,
) -> (CasRegister<Datum>, impl Fn(&Operation) -> Converted<CasInput<Datum>, CasOutput<Datum>>) {
    let tells = objects::tells_refusals(log);
    let register = CasRegister { initial: objects::initial_value(log, object) };
    (register, move |operation: &Operation| objects::cas_register(object, tells, keying, operation))
}

/// A history of objects at keys.
pub(super) fn typed_at<I, O>(
    log: &Log,
    keying: Keying,
    mut convert: impl FnMut(&Operation) -> Converted<I, O>,
) -> Result<Typed<At<Datum, I>, O>, Fault> {
    typed(log, |operation| {
        let Some((input, output)) = convert(operation)? else { return Ok(None) };
        let key = keying.split(operation)?.key.cloned().unwrap_or_default();
        Ok(Some((At { key, input }, output)))
    })
}
