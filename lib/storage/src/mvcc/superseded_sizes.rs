//! The sizes of the versions that recent puts have superseded.
//!
//! The sweep subtracts each version that it removes from the size that a quota counts. The versions
//! are scattered over the tables, so reading their sizes would take most of its time. A put knows
//! the size, and the sweep visits the puts in their order, so a queue is enough. Any size may be
//! missing, and is then read from the engine.

use std::collections::VecDeque;

use super::{Revision, record::Position};

/// The sizes of one allocation, so that growth causes no pause.
const CHUNK_SIZES: usize = 4_096;

/// The revision of a put above that of its chunk, its sub-revision, and the bytes.
type Size = (u16, u16, u32);

#[derive(Clone, Debug)]
pub(super) struct SupersededSizes {
    chunks: VecDeque<(Revision, VecDeque<Size>)>,
    chunks_max: usize,
}

impl SupersededSizes {
    /// An empty queue for so many bytes. Each size takes eight.
    pub fn new(capacity: usize) -> Self {
        Self { chunks: VecDeque::new(), chunks_max: capacity / (CHUNK_SIZES * size_of::<Size>()) }
    }

    /// Adds the size for a put after all earlier ones, if there is room.
    pub fn push(&mut self, put: Position, bytes: i64) {
        let (Ok(sub), Ok(bytes)) = (put.sub.try_into(), bytes.try_into()) else { return };
        if let Some((base, sizes)) = self.chunks.back_mut().filter(|(_, sizes)| sizes.len() < CHUNK_SIZES)
            && let Ok(above) = (put.main - *base).try_into()
        {
            sizes.push_back((above, sub, bytes));
        } else if self.chunks.len() < self.chunks_max {
            self.chunks.push_back((put.main, [(0, sub, bytes)].into()));
        }
    }

    /// Removes the sizes up to that for a change, and returns that one.
    pub fn take(&mut self, change: Position) -> Option<i64> {
        loop {
            let (base, sizes) = self.chunks.front_mut()?;
            let position =
                |&(above, sub, _): &Size| Position { main: *base + i64::from(above), sub: sub.into() };
            let size = sizes.pop_front_if(|size| position(size) <= change)?;
            let is_wanted = position(&size) == change;
            self.chunks.pop_front_if(|(_, sizes)| sizes.is_empty());
            if is_wanted {
                return Some(size.2.into());
            }
        }
    }

    pub fn clear(&mut self) {
        self.chunks.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_gives_each_size_once_and_keeps_the_oldest_that_fit() {
        for (apart, kept) in [(1, 2 * CHUNK_SIZES as i64), (40_000, 4)] {
            let mut sizes = SupersededSizes::new(2 * CHUNK_SIZES * size_of::<Size>());
            let at = |number| Position { main: number * apart, sub: 1 };
            (0..10_000).for_each(|number| sizes.push(at(number), number));
            for number in (0..10_000).step_by(3) {
                let found =
                    [Position { sub: 0, ..at(number) }, at(number), at(number)].map(|at| sizes.take(at));
                assert_eq!(found, [None, (number < kept).then_some(number), None]);
            }
        }
    }
}
