//! The adversary of Fischer, Lynch and Paterson: a scheduler that keeps a group undecided.
//!
//! It must not lose messages or stop processes; it only orders events. It takes the oldest possible
//! event after which both values can still be decided, so the configuration stays *bivalent*.
//! Events that would settle the value are put off until others have made them harmless.
//!
//! How does it know that a value can still be decided? A protocol that survives crashes decides
//! without those that may crash. So the adversary examines a copy in which a group of processes
//! continues alone. Two groups that decide different values prove that the configuration is
//! bivalent. (Constable 2011 makes the theorem constructive in this way.)

use synod_machine::NodeId;
use synod_protocols::consensus::binary::Bit;

use super::configuration::{Configuration, Event, Protocol};

/// The scheduler.
#[derive(Clone, Debug)]
pub struct Adversary {
    /// Groups that can decide without all others.
    pub groups: Vec<Vec<NodeId>>,
    /// The most steps by which it can put a message off. If that is reached, the message arrives.
    pub patience: u64,
}

/// The adversary's next move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    /// The index of the event.
    pub index: usize,
    /// The indices of the events that it puts off.
    pub put_off: Vec<usize>,
}

/// The steps within which an isolated group decides. More steps would prove nothing more.
const ALONE_STEPS_MAX: usize = 400;

impl Adversary {
    /// For each value, a group that could decide it alone from here.
    pub fn outcomes<P: Protocol>(&self, configuration: &Configuration<P>) -> [Option<&[NodeId]>; 2] {
        let mut found: [Option<&[NodeId]>; 2] = [None; 2];
        if let Some((_, value)) = configuration.decision() {
            found[value as usize] = Some(&[]);
            return found;
        }
        for group in &self.groups {
            for side in Bit::BOTH {
                let (decision, flipped) = decide_alone(configuration.alone(group), side);
                if let Some(value) = decision {
                    found[value as usize].get_or_insert(&group[..]);
                }
                if found.iter().all(Option::is_some) {
                    return found;
                }
                if !flipped {
                    break;
                }
            }
        }
        found
    }

    /// The next event: the oldest that keeps the configuration bivalent.
    pub fn next<P: Protocol>(&self, configuration: &Configuration<P>) -> Option<Choice> {
        let events = configuration.events();
        let is_message = |index: &usize| events[*index].is_arrival();
        let oldest = (0..events.len()).find(is_message);
        if let Some(index) =
            oldest.filter(|index| configuration.steps - events[*index].since >= self.patience)
        {
            return Some(Choice { index, put_off: Vec::new() });
        }
        // Timers come last: they only make processes repeat messages.
        let (messages, timers): (Vec<usize>, Vec<usize>) = (0..events.len()).partition(is_message);
        let (known, unknown): (Vec<usize>, Vec<usize>) =
            messages.into_iter().chain(timers).partition(|index| configuration.is_put_off(&events[*index]));
        let mut put_off = Vec::new();
        // An event that may be harmless: it depends on a coin, which the adversary cannot foresee.
        let mut risky = None;
        for index in unknown.into_iter().chain(known) {
            match self.harmless_outcomes(configuration, index) {
                (harmless, outcomes) if harmless == outcomes => return Some(Choice { index, put_off }),
                (0, _) => put_off.push(index),
                _ => {
                    risky.get_or_insert(index);
                }
            }
        }
        // The value is settled whatever happens. At least no process should learn it yet.
        let decides = |index: &usize| after(configuration, *index, Bit::Zero).decision().is_some();
        let index = risky.or_else(|| (0..events.len()).find(|index| !decides(index))).or(oldest);
        index.or_else(|| (!events.is_empty()).then_some(0)).map(|index| Choice { index, put_off: Vec::new() })
    }

    /// How many outcomes of an event are bivalent, and how many it has: two if a coin is flipped.
    fn harmless_outcomes<P: Protocol>(
        &self,
        configuration: &Configuration<P>,
        index: usize,
    ) -> (usize, usize) {
        let is_bivalent = |next: &Configuration<P>| self.outcomes(next).iter().all(Option::is_some);
        let next = after(configuration, index, Bit::Zero);
        let harmless = usize::from(is_bivalent(&next));
        match next.coin {
            None => (harmless, 1),
            Some(_) => (harmless + usize::from(is_bivalent(&after(configuration, index, Bit::One))), 2),
        }
    }
}

/// The configuration after an event, if all coins show `side`.
pub fn after<P: Protocol>(configuration: &Configuration<P>, index: usize, side: Bit) -> Configuration<P> {
    let mut next = configuration.clone();
    next.happen(index, side);
    next
}

/// The decision of an isolated group if all coins show `side`, and whether a coin was flipped.
fn decide_alone<P: Protocol>(mut group: Configuration<P>, side: Bit) -> (Option<Bit>, bool) {
    let mut flipped = false;
    for _ in 0..ALONE_STEPS_MAX {
        let decision = group.decision();
        if decision.is_some() || group.events().is_empty() {
            return (decision.map(|(_, value)| value), flipped);
        }
        let message = group.events().iter().position(Event::is_arrival);
        group.happen(message.unwrap_or(0), side);
        flipped |= group.coin.is_some();
    }
    (None, flipped)
}

/// Lets events happen until a process has decided, or `steps_max` is reached. Without an adversary,
/// the oldest event is always next. `observe` sees the processes after each step.
pub fn run<P: Protocol>(
    configuration: &mut Configuration<P>,
    adversary: Option<&Adversary>,
    steps_max: u64,
    coin: &mut dyn FnMut() -> Bit,
    mut observe: impl FnMut(&Configuration<P>),
) {
    while configuration.steps < steps_max && configuration.decision().is_none() {
        let choice = match adversary {
            Some(adversary) => adversary.next(configuration),
            None => (!configuration.events().is_empty()).then(|| Choice { index: 0, put_off: Vec::new() }),
        };
        let Some(Choice { index, put_off }) = choice else { return };
        put_off.into_iter().for_each(|index| configuration.put_off(index));
        configuration.happen(index, coin());
        observe(configuration);
    }
}
