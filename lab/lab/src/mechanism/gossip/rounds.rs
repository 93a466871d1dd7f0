//! The spread of one update in synchronous cycles, for up to millions of sites: the model of Demers
//! et al. 1987.
//!
//! The rules for losing interest are those of the mechanism (`protocols::gossip::rumor`). There is
//! no network: in each cycle all sites act at once, on the state at the start of the cycle. A site
//! takes one byte, eight more while it is infective, and two more while it is contacted.

use synod_protocols::gossip::rumor::{Direction, Interest, Policy, Removal};
use synod_sim::Stream;

/// The result of one rumor.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Outcome {
    /// The share of sites that never got the update.
    pub residue: f64,
    /// The number of updates sent per site.
    pub traffic: f64,
    /// The mean number of cycles until a site got the update, over those that did.
    pub average_delay: f64,
    /// The number of cycles until the last site got the update.
    pub last_delay: u64,
    /// The number of cycles until no site was infective.
    pub cycles: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Susceptible,
    Infective,
    Removed,
}

/// An infective site, with its contacts in this cycle.
#[derive(Clone, Copy, Debug)]
struct Monger {
    site: u32,
    interest: Interest,
}

struct Rumor<'a> {
    policy: Policy,
    states: Vec<State>,
    mongers: Vec<Monger>,
    /// The sites that get the update in this cycle.
    fresh: Vec<u32>,
    sent: u64,
    stream: &'a mut Stream,
}

/// Spreads one rumor from one site, until no site is infective.
pub fn rumor(sites: u32, policy: Policy, stream: &mut Stream) -> Outcome {
    let mut rumor = Rumor {
        policy,
        states: vec![State::Susceptible; sites as usize],
        mongers: Vec::new(),
        fresh: Vec::new(),
        sent: 0,
        stream,
    };
    let origin = rumor.stream.below(u64::from(sites)) as u32;
    rumor.infect(origin);
    let (mut cycle, mut heard, mut delays, mut last) = (0_u64, 1_u64, 0_u64, 0_u64);
    while !rumor.mongers.is_empty() {
        cycle += 1;
        let fresh = rumor.cycle();
        if fresh > 0 {
            last = cycle;
            heard += fresh;
            delays += fresh * cycle;
        }
    }
    Outcome {
        residue: (u64::from(sites) - heard) as f64 / f64::from(sites),
        traffic: rumor.sent as f64 / f64::from(sites),
        average_delay: delays as f64 / heard as f64,
        last_delay: last,
        cycles: cycle,
    }
}

impl Rumor<'_> {
    fn infect(&mut self, site: u32) {
        self.states[site as usize] = State::Infective;
        self.mongers.push(Monger { site, interest: Interest::default() });
    }

    /// Runs a cycle. Returns how many sites got the update.
    fn cycle(&mut self) -> u64 {
        let mut mongers = std::mem::take(&mut self.mongers);
        if self.policy.direction.pulls() {
            self.meet(&mut mongers);
        } else {
            mongers.retain_mut(|monger| self.push(monger));
        }
        self.mongers = mongers;
        let mut heard = 0;
        for site in std::mem::take(&mut self.fresh) {
            if self.states[site as usize] == State::Susceptible {
                self.infect(site);
                heard += 1;
            }
        }
        heard
    }

    /// Sends the update to a random site. Returns whether the sender stays infective.
    fn push(&mut self, monger: &mut Monger) -> bool {
        let partner = self.partner(monger.site);
        let needed = self.tell(partner);
        self.contacted(monger, needed)
    }

    /// Every site pulls from a random other one, and with push and pull also sends its own update.
    /// A site that is contacted by several others counts this as one contact.
    fn meet(&mut self, mongers: &mut Vec<Monger>) {
        let pushes = self.policy.direction.pushes();
        let sites = self.states.len();
        // For each site: none if it had no contact, otherwise whether one was useful.
        let mut asked: Vec<Option<bool>> = vec![None; sites];
        let mut told: Vec<Option<bool>> = vec![None; if pushes { sites } else { 0 }];
        for site in 0..sites as u32 {
            let partner = self.partner(site);
            if pushes && self.states[site as usize] == State::Infective {
                told[site as usize] = Some(self.tell(partner));
            }
            if self.states[partner as usize] == State::Infective {
                let needed = self.tell(site);
                let known = &mut asked[partner as usize];
                *known = Some(known.unwrap_or(false) || needed);
            }
        }
        mongers.retain_mut(|monger| {
            let place = monger.site as usize;
            let contacts = [told.get(place).copied().flatten(), asked[place]];
            contacts.into_iter().flatten().all(|needed| self.contacted(monger, needed))
        });
    }

    /// Sends the update. Returns whether the site lacked it at the start of the cycle.
    fn tell(&mut self, site: u32) -> bool {
        self.sent += 1;
        let needed = self.states[site as usize] == State::Susceptible;
        if needed {
            self.fresh.push(site);
        }
        needed
    }

    fn contacted(&mut self, monger: &mut Monger, needed: bool) -> bool {
        let sides = match self.policy.removal {
            Removal::Coin(k) => u64::from(k),
            Removal::Counter(_) => 1,
        };
        let stream = &mut *self.stream;
        let hot = monger.interest.contacted(&self.policy, needed, &mut || stream.below(sides) == 0);
        if !hot {
            self.states[monger.site as usize] = State::Removed;
        }
        hot
    }

    fn partner(&mut self, site: u32) -> u32 {
        other(site, self.states.len() as u32, self.stream)
    }
}

/// A random site other than this one.
pub fn other(site: u32, sites: u32, stream: &mut Stream) -> u32 {
    let drawn = stream.below(u64::from(sites) - 1) as u32;
    if drawn >= site { drawn + 1 } else { drawn }
}

/// The number of cycles of anti-entropy until all sites have an update that one site had.
pub fn anti_entropy(sites: u32, direction: Direction, stream: &mut Stream) -> u64 {
    let mut has = vec![false; sites as usize];
    has[stream.below(u64::from(sites)) as usize] = true;
    let (mut left, mut cycles) = (sites - 1, 0);
    let mut fresh = Vec::new();
    while left > 0 {
        cycles += 1;
        for site in 0..sites {
            let partner = other(site, sites, stream);
            let (mine, theirs) = (has[site as usize], has[partner as usize]);
            if direction.pushes() && mine && !theirs {
                fresh.push(partner);
            }
            if direction.pulls() && theirs && !mine {
                fresh.push(site);
            }
        }
        for site in fresh.drain(..) {
            if !std::mem::replace(&mut has[site as usize], true) {
                left -= 1;
            }
        }
    }
    cycles
}
