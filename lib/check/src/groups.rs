//! Many short lists in one allocation.

/// Groups of items, numbered from 0.
#[derive(Clone, Debug)]
pub(crate) struct Groups<T = u32> {
    /// Group `g` has the items from `starts[g]` to `starts[g + 1]`.
    starts: Vec<u32>,
    items: Vec<T>,
}

impl<T> Default for Groups<T> {
    fn default() -> Self {
        Self { starts: vec![0], items: Vec::new() }
    }
}

impl<T: Copy> Groups<T> {
    /// Sorts items into this many groups in linear time. The items of a group keep their order.
    pub fn new(count: usize, pairs: impl Iterator<Item = (u32, T)> + Clone) -> Self {
        let mut starts = vec![0_u32; count + 1];
        pairs.clone().for_each(|(group, _)| starts[group as usize + 1] += 1);
        (0..count).for_each(|group| starts[group + 1] += starts[group]);
        let mut items =
            pairs.clone().next().map_or_else(Vec::new, |(_, any)| vec![any; starts[count] as usize]);
        let mut next = starts.clone();
        pairs.for_each(|(group, item)| {
            items[next[group as usize] as usize] = item;
            next[group as usize] += 1;
        });
        Self { starts, items }
    }

    /// Adds a group after the others.
    pub fn push(&mut self, items: impl IntoIterator<Item = T>) {
        self.items.extend(items);
        self.starts.push(self.items.len() as u32);
    }

    /// Sorts the items of each group.
    pub fn sorted(mut self) -> Self
    where
        T: Ord,
    {
        self.starts
            .windows(2)
            .for_each(|ends| self.items[ends[0] as usize..ends[1] as usize].sort_unstable());
        self
    }

    pub fn get(&self, group: u32) -> &[T] {
        &self.items[self.starts[group as usize] as usize..self.starts[group as usize + 1] as usize]
    }

    /// The number of groups.
    pub fn len(&self) -> u32 {
        self.starts.len() as u32 - 1
    }

    /// Each group with its number.
    pub fn iter(&self) -> impl Iterator<Item = (u32, &[T])> + Clone {
        (0..self.len()).map(|group| (group, self.get(group)))
    }

    /// The items of all groups.
    pub fn items(&self) -> &[T] {
        &self.items
    }

    /// The index among [`items`](Self::items) at which a group begins.
    pub fn start(&self, group: u32) -> u32 {
        self.starts[group as usize]
    }
}
