//! [`Keys`]: the keys in use, each of which is replaced after some writes.

use synod_sim::Stream;

use super::Parameters;

pub struct Keys {
    /// Each key, with the number of its writes.
    active: Vec<(u64, u64)>,
    count: u64,
    writes_max: u64,
}

impl Keys {
    pub fn new(given: &Parameters) -> Keys {
        let active = (0..given.keys).map(|key| (key, 0)).collect();
        Keys { active, count: given.keys, writes_max: given.writes_per_key }
    }

    pub fn for_read(&self, draw: &mut Stream) -> u64 {
        draw.pick(&self.active).0
    }

    /// A key, and a value that it has never had.
    pub fn for_write(&mut self, draw: &mut Stream) -> (u64, u64) {
        let place = draw.below(self.active.len() as u64) as usize;
        if self.active[place].1 >= self.writes_max {
            self.active[place] = (self.count, 0);
            self.count += 1;
        }
        self.active[place].1 += 1;
        self.active[place]
    }
}
