//! The sizes of the versions that recent puts have superseded.
//!
//! The sweep subtracts each version that it removes from the size that a quota counts. The versions
//! are scattered over the tables, so reading their sizes would take most of its time. A put knows
//! the size, and the sweep visits the puts in their order, so a queue is enough. Any size may be
//! missing, and is then read from the engine.

use std::collections::VecDeque;

use super::{Revision, record::Position};

/// The most sizes in a chunk. The queue grows by small chunks, so that growth causes no pause.
const CHUNK_SIZES: usize = 4_096;

/// The size of the version that a put has superseded.
#[derive(Clone, Copy, Debug)]
struct Size {
    /// The revision of the put, counted from the base of its chunk.
    above: u16,
    /// The sub-revision of the put: its number among the changes of its revision.
    sub: u16,
    /// The bytes that a quota counts for the superseded version.
    bytes: u32,
}

/// The sizes for some puts, in their order. It is never empty.
#[derive(Clone, Debug)]
struct Chunk {
    /// The revision of the first put that it has taken.
    base: Revision,
    sizes: VecDeque<Size>,
}

/// A bounded queue of sizes, in the order of the puts.
#[derive(Clone, Debug)]
pub(super) struct SupersededSizes {
    chunks: VecDeque<Chunk>,
    chunks_max: usize,
}

impl Size {
    fn position(&self, base: Revision) -> Position {
        Position { main: base + i64::from(self.above), sub: self.sub.into() }
    }
}

impl SupersededSizes {
    /// An empty queue for so many bytes. Each size takes eight.
    pub fn new(capacity: usize) -> Self {
        Self { chunks: VecDeque::new(), chunks_max: capacity / (CHUNK_SIZES * size_of::<Size>()) }
    }

    /// Adds the size for a put that follows all earlier ones. The size is dropped if the queue is
    /// full, or if a number does not fit its field.
    pub fn push(&mut self, put: Position, bytes: i64) {
        let Ok(sub) = put.sub.try_into() else { return };
        let Ok(bytes) = bytes.try_into() else { return };

        if let Some(last) = self.chunks.back_mut()
            && last.sizes.len() < CHUNK_SIZES
            && let Ok(above) = (put.main - last.base).try_into()
        {
            last.sizes.push_back(Size { above, sub, bytes });
        } else if self.chunks.len() < self.chunks_max {
            self.chunks.push_back(Chunk { base: put.main, sizes: [Size { above: 0, sub, bytes }].into() });
        }
    }

    /// Returns the size that was noted for `change`, if any. That size and all earlier ones are
    /// removed, because the sweep has passed them.
    pub fn take(&mut self, change: Position) -> Option<i64> {
        loop {
            let first = self.chunks.front_mut()?;
            let base = first.base;
            let size = first.sizes.pop_front_if(|size| size.position(base) <= change)?;
            if first.sizes.is_empty() {
                self.chunks.pop_front();
            }
            if size.position(base) == change {
                return Some(size.bytes.into());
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
