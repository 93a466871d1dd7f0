//! Enumerates all outcomes of a step that makes free choices.

use synod_machine::Choices;

use crate::stream::mix;

/// The choices of one run of a step. The step is run again for every combination, which
/// [`ChoiceSequence::advance`] selects depth first. Choices beyond the sequence take the first
/// option.
#[derive(Clone, Debug, Default)]
pub(super) struct ChoiceSequence {
    /// The option taken, and the number of options.
    taken: Vec<(u32, u32)>,
    at: usize,
    pub(super) entropy: Entropy,
}

/// The source of "random" bits. The n-th draw of a node always returns the same bits, which are
/// unique in a run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Entropy {
    pub(super) node: u64,
    pub(super) drawn: u64,
}

impl ChoiceSequence {
    /// Selects the next combination of choices. Returns false if there is none.
    pub(super) fn advance(&mut self) -> bool {
        self.at = 0;
        while let Some((taken, options)) = self.taken.pop() {
            if taken + 1 < options {
                self.taken.push((taken + 1, options));
                return true;
            }
        }
        false
    }

    /// The options that were taken.
    pub(super) fn options(&self) -> impl Iterator<Item = u32> {
        self.taken.iter().map(|(taken, _)| *taken)
    }
}

impl Choices for &mut ChoiceSequence {
    fn choose(&mut self, _: &'static str, options: u32) -> u32 {
        if self.at == self.taken.len() {
            self.taken.push((0, options));
        }
        let (taken, _) = self.taken[self.at];
        self.at += 1;
        taken
    }

    fn entropy(&mut self) -> u64 {
        self.entropy.drawn += 1;
        mix(mix(self.entropy.node) ^ self.entropy.drawn)
    }
}
