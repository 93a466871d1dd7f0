//! The configurations that are explored to explain one return.

use crate::numbering::Numbering;

use super::configuration::{Configuration, Kinds};
use super::mask::Mask;

/// A new configuration is compared with at most this many others in the same state.
const COMPARED_MAX: usize = 64;

/// No index.
const NONE: u32 = u32::MAX;

/// Configurations in the order of their discovery. A configuration that an earlier one dominates is
/// not added. Earlier ones have linearized fewer operations, so dominated ones tend to come later.
#[derive(Clone, Debug, Default)]
pub(super) struct Explored<M> {
    configurations: Numbering<Configuration<M>>,
    /// For each configuration, the previous one with the same state.
    before: Vec<u32>,
    /// By state: the latest configuration.
    last: Vec<u32>,
}

impl<M: Mask> Explored<M> {
    pub fn clear(&mut self) {
        for configuration in self.configurations.values() {
            self.last[configuration.state as usize] = NONE;
        }
        self.configurations.clear();
        self.before.clear();
    }

    pub fn all(&self) -> &[Configuration<M>] {
        self.configurations.values()
    }

    /// Adds a configuration of the frontier, in which no two are equal.
    pub fn begin_with(&mut self, configuration: Configuration<M>) {
        let state = configuration.state;
        self.configurations.push(configuration);
        self.link(state);
    }

    /// Adds a configuration unless another one dominates it.
    pub fn insert(&mut self, configuration: Configuration<M>, kinds: &Kinds<M>) {
        let state = configuration.state;
        let mut compared = 0;
        let mut other = self.last.get(state as usize).copied().unwrap_or(NONE);
        while other != NONE && compared < COMPARED_MAX {
            if self.all()[other as usize].dominates(&configuration, kinds) {
                return;
            }
            other = self.before[other as usize];
            compared += 1;
        }
        if self.configurations.number(configuration) as usize == self.before.len() {
            self.link(state);
        }
    }

    fn link(&mut self, state: u32) {
        let state = state as usize;
        if self.last.len() <= state {
            self.last.resize(state + 1, NONE);
        }
        self.before.push(self.last[state]);
        self.last[state] = self.before.len() as u32 - 1;
    }
}
