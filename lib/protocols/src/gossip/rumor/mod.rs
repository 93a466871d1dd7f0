//! Rumor mongering: a site that receives an update passes it on until most others know it.
//!
//! # The problem
//!
//! An update should reach all of n sites quickly and with few messages, although no site knows
//! which others have it already. If its own site sends it to all, that costs this site n messages
//! and misses the sites that it does not know.
//!
//! # The rules
//!
//! Demers et al. 1987, section 1.4. A site is *susceptible* until it receives a rumor, *infective*
//! while the rumor is *hot*, and *removed* when it has lost interest. In each cycle an infective
//! site contacts a random other one. There are several variants ([`Policy`]):
//!
//! - *Feedback or blind* ([`Policy::feedback`]): a site loses interest only by contacts with sites
//!   that knew the rumor, or by any contact.
//! - *Counter or coin* ([`Removal`]): it loses interest after k such contacts, or with probability
//!   1/k at each. A useful contact resets the counter.
//! - *Push, pull or push-pull* ([`Direction`]): infective sites send rumors, or every site asks for
//!   them, or both. If several sites ask one in the same cycle this counts as one contact, which
//!   was useful if any of them needed the rumor (footnote to table 3).
//!
//! Whether a contact was useful is judged by the state at the beginning of the cycle. [`Interest`]
//! is a site's interest in one rumor. [`crate::gossip::epidemic`] applies these rules in a real
//! network.
//!
//! # What is guaranteed
//!
//! Every site loses interest with probability 1, so an idle system sends nothing. Few sites are
//! missed: with feedback and counter, the residue is about e^-m for push with m messages per site,
//! and much smaller for pull (section 1.4). But it may always be that some sites never receive a
//! rumor. Therefore rumors are backed by [anti-entropy](super::anti_entropy).
//!
//! # What is assumed
//!
//! Partners are chosen uniformly among all others. Lost messages increase the residue.
//!
//! # What it costs
//!
//! m messages per site and update, where s = e^-m is about the residue of the push variants: with
//! feedback, counter and k = 2 it takes 3.3 messages, and 3.7 % of the sites are missed. Push sends
//! nothing without updates; pull asks in every cycle. [`residue_of_push`] solves the paper's
//! differential equation for feedback and coin.
//!
//! # What is left out
//!
//! Connection limits and hunting (end of section 1.4), spatial distributions (section 3), and
//! minimization, which sets the counters of both partners to the smaller one.
//!
//! ```
//! use synod_protocols::gossip::rumor::{Interest, Policy};
//!
//! let policy = Policy::feedback_counter(2);
//! let mut interest = Interest::default();
//! assert!(interest.contacted(&policy, false, &mut || true));
//! assert!(interest.contacted(&policy, true, &mut || true), "a useful contact resets the counter");
//! assert!(interest.contacted(&policy, false, &mut || true));
//! assert!(!interest.contacted(&policy, false, &mut || true), "lost after two useless ones in a row");
//! ```

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// How a site loses interest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Removal {
    /// After this many contacts that count.
    Counter(u32),
    /// With a probability of one in this many at each contact that counts.
    Coin(u32),
}

/// Which side sends rumors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Direction {
    /// Sites with rumors send them.
    Push,
    /// All sites ask for rumors.
    Pull,
    /// Both.
    PushPull,
}

impl Direction {
    /// Whether the site that begins sends what it has.
    pub const fn pushes(self) -> bool {
        matches!(self, Direction::Push | Direction::PushPull)
    }

    /// Whether the site that begins asks for what it lacks.
    pub const fn pulls(self) -> bool {
        matches!(self, Direction::Pull | Direction::PushPull)
    }
}

/// A variant of rumor mongering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Policy {
    /// Which side sends rumors.
    pub direction: Direction,
    /// Whether only useless contacts count, those with sites that knew the rumor. Otherwise all
    /// count.
    pub feedback: bool,
    /// How a site loses interest.
    pub removal: Removal,
}

impl Policy {
    /// Push, feedback, counter: the paper's table 1.
    pub const fn feedback_counter(k: u32) -> Self {
        Policy { direction: Direction::Push, feedback: true, removal: Removal::Counter(k) }
    }

    /// Push, blind, coin: the paper's table 2.
    pub const fn blind_coin(k: u32) -> Self {
        Policy { direction: Direction::Push, feedback: false, removal: Removal::Coin(k) }
    }

    /// Whether a site that receives a rumor must answer whether it was new.
    pub const fn wants_feedback(&self) -> bool {
        self.feedback
    }
}

/// A site's interest in a hot rumor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Interest {
    /// The number of contacts in a row that counted towards losing interest. Only
    /// [`Removal::Counter`] keeps it.
    useless: u32,
}

impl Interest {
    /// Records a contact. `needed` says whether the rumor was new to the partner. `coin` must
    /// return true with probability 1/k. Returns whether the rumor is still hot.
    pub fn contacted(&mut self, policy: &Policy, needed: bool, coin: &mut impl FnMut() -> bool) -> bool {
        // Every contact counts towards losing interest, except one that feedback shows to be
        // useful.
        let counts = !(policy.feedback && needed);
        match policy.removal {
            Removal::Counter(k) => {
                // Only a useful contact resets the counter, so that of a blind site is never reset.
                self.useless = if counts { self.useless + 1 } else { 0 };
                self.useless < k
            }
            Removal::Coin(_) => {
                let loses_interest = counts && coin();
                !loses_interest
            }
        }
    }

    /// Number of useless contacts in a row.
    pub const fn useless(&self) -> u32 {
        self.useless
    }
}

/// The share of sites that never receive a rumor, with push, feedback and coin, for a very large
/// number of sites: s = e^-(k+1)(1-s) (section 1.4).
pub fn residue_of_push(k: u32) -> f64 {
    let mut residue = 0.0;
    for _ in 0..ITERATIONS {
        residue = libm::exp(-f64::from(k + 1) * (1.0 - residue));
    }
    residue
}

/// Steps of the fixed-point iteration. It converges by a factor of (k + 1) s per step, at worst
/// 0.41.
const ITERATIONS: u32 = 60;
