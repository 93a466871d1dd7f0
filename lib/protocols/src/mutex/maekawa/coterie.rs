//! Request sets: for each process the set of processes whose permission it asks. Any two sets have
//! a member in common.
//!
//! Maekawa 1985, section 2, requires: (a) any two sets intersect, which ensures exclusion; (b) each
//! process is in its own set, which saves messages; (c) all sets have the same size K, and (d) each
//! process is in K sets, so that all have the same load. Projective planes satisfy all four with
//! the smallest K. Garcia-Molina and Barbara ("How to Assign Votes in a Distributed System", 1985)
//! call such a family of sets a coterie.
//!
//! In a plane, each process is a *point*, numbered from 0, and each request set is a *line*. All
//! lines are shifts of one, the *difference set*. For order 2 there are seven points, and that line
//! is {0, 1, 3}. So `n1` asks `n1`, `n2` and `n4`. A shift by one gives the set of `n2`: `n2`, `n3`
//! and `n5`.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use synod_machine::NodeId;

use super::projective_plane::{ORDER_MAX, difference_set, points};

/// The request sets of the processes `n1` to `nN`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Coterie {
    /// The set of `n1`, then that of `n2`, and so on.
    sets: Vec<BTreeSet<NodeId>>,
}

impl Coterie {
    /// The sets of a projective plane: for order q, N = q² + q + 1 processes and K = q + 1. Any two
    /// sets share exactly one process, and each process is in exactly K sets. Order 1 is the
    /// triangle, (N, K) = (3, 2).
    ///
    /// # Errors
    ///
    /// If no plane of this order is available.
    ///
    /// ```
    /// use synod_protocols::mutex::maekawa::Coterie;
    /// let sizes = [1, 2, 3, 4, 5].map(|order| {
    ///     let plane = Coterie::plane(order).expect("a prime power");
    ///     (plane.processes(), plane.largest_set())
    /// });
    /// assert_eq!(sizes, [(3, 2), (7, 3), (13, 4), (21, 5), (31, 6)]);
    /// ```
    pub fn plane(order: u32) -> Result<Self, CoterieError> {
        let line = difference_set(order).ok_or(CoterieError::Order(order))?;
        Ok(Self::shifts(&line, points(order), points(order)))
    }

    /// Sets for any number of processes, from the smallest plane that is large enough: process i
    /// also takes the points i + N, i + 2N … (Maekawa's "degenerate" sets, section 4). The sets
    /// still intersect, because common points stay common; loads differ a little. If a plane of
    /// exactly this size exists, it is used as it is.
    ///
    /// # Errors
    ///
    /// If there are no processes, or more than the largest plane has points.
    pub fn folded_plane(processes: u32) -> Result<Self, CoterieError> {
        if processes == 0 {
            return Err(CoterieError::Empty);
        }
        if processes == 1 {
            return Ok(Coterie { sets: Vec::from([BTreeSet::from([NodeId(1)])]) });
        }
        for order in 1..=ORDER_MAX {
            if points(order) >= processes
                && let Some(line) = difference_set(order)
            {
                return Ok(Self::shifts(&line, points(order), processes));
            }
        }
        Err(CoterieError::TooMany(processes))
    }

    /// The row and the column of each process in a grid: K = 2√N - 1 if N is a square number. The
    /// last row may be incomplete.
    ///
    /// # Errors
    ///
    /// If there are no processes, or more than the largest plane has points.
    pub fn grid(processes: u32) -> Result<Self, CoterieError> {
        if processes == 0 {
            return Err(CoterieError::Empty);
        }
        if processes > points(ORDER_MAX) {
            return Err(CoterieError::TooMany(processes));
        }

        let mut width = 1;
        while width * width < processes {
            width += 1;
        }
        let share_row_or_column = |a: u32, b: u32| a / width == b / width || a % width == b % width;
        let set =
            |own: u32| (0..processes).filter(|other| share_row_or_column(own, *other)).map(process).collect();
        Ok(Coterie { sets: (0..processes).map(set).collect() })
    }

    /// A coterie of the given sets, of which the first is that of `n1`.
    ///
    /// # Errors
    ///
    /// If a set names an unknown process, a process is not in its own set, or two sets do not
    /// intersect.
    pub fn of(sets: Vec<BTreeSet<NodeId>>) -> Result<Self, CoterieError> {
        if sets.is_empty() {
            return Err(CoterieError::Empty);
        }
        let coterie = Coterie { sets };
        let is_known = |node: &NodeId| (1..=coterie.sets.len() as u64).contains(&node.0);
        for (own, set) in coterie.iter() {
            if let Some(stranger) = set.iter().find(|node| !is_known(node)) {
                return Err(CoterieError::Unknown { set: own, stranger: *stranger });
            }
            if !set.contains(&own) {
                return Err(CoterieError::NotInOwn(own));
            }
            for (other, others) in coterie.iter() {
                if set.is_disjoint(others) {
                    return Err(CoterieError::Disjoint(own, other));
                }
            }
        }
        Ok(coterie)
    }

    /// Gives each process the line shifted by its index, modulo the plane's `points`. If there are
    /// fewer processes than points, a point belongs to the process whose index it equals modulo
    /// `processes`.
    fn shifts(line: &[u32], points: u32, processes: u32) -> Self {
        let set = |own: u32| line.iter().map(|point| process((point + own) % points % processes)).collect();
        Coterie { sets: (0..processes).map(set).collect() }
    }

    /// The request set of a process; empty if the process does not exist.
    pub fn set(&self, node: NodeId) -> BTreeSet<NodeId> {
        let index = usize::try_from(node.0).ok().and_then(|number| number.checked_sub(1));
        index.and_then(|index| self.sets.get(index)).cloned().unwrap_or_default()
    }

    /// The processes and their sets.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &BTreeSet<NodeId>)> {
        (1..).map(NodeId).zip(&self.sets)
    }

    /// The number of processes, N.
    pub fn processes(&self) -> usize {
        self.sets.len()
    }

    /// The size of the largest set, K.
    pub fn largest_set(&self) -> usize {
        self.sets.iter().map(BTreeSet::len).max().unwrap_or(0)
    }

    /// The number of sets that contain a process, which determines its load.
    pub fn load(&self, node: NodeId) -> usize {
        self.sets.iter().filter(|set| set.contains(&node)).count()
    }

    /// The processes that are in both request sets.
    pub fn common(&self, one: NodeId, other: NodeId) -> BTreeSet<NodeId> {
        self.set(one).intersection(&self.set(other)).copied().collect()
    }
}

/// The process with this index: 0 is `n1`.
fn process(index: u32) -> NodeId {
    NodeId(u64::from(index) + 1)
}

/// Why request sets are invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoterieError {
    /// No plane of this order is available.
    Order(u32),
    /// More processes than the largest plane has points.
    TooMany(u32),
    /// There are no processes.
    Empty,
    /// A set names an unknown process.
    Unknown {
        /// The owner of the set.
        set: NodeId,
        /// The unknown process.
        stranger: NodeId,
    },
    /// A process that is not in its own set.
    NotInOwn(NodeId),
    /// The sets of these processes do not intersect, so both could enter at once.
    Disjoint(NodeId, NodeId),
}

impl fmt::Display for CoterieError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CoterieError::Order(order) => {
                let near: Vec<u32> = (1..=ORDER_MAX)
                    .filter(|other| other.abs_diff(*order) < 4 && difference_set(*other).is_some())
                    .collect();
                let hint =
                    if near.is_empty() { String::new() } else { alloc::format!("; near it: {near:?}") };
                write!(f, "a plane's order is 1 or a prime power up to {ORDER_MAX}, found {order}{hint}")
            }
            CoterieError::TooMany(count) => {
                write!(f, "at most {} processes, found {count}", points(ORDER_MAX))
            }
            CoterieError::Empty => f.write_str("at least one process, found none"),
            CoterieError::Unknown { set, stranger } => {
                write!(f, "the set of {set} names {stranger}, which does not exist")
            }
            CoterieError::NotInOwn(node) => write!(f, "{node} is not in its own set"),
            CoterieError::Disjoint(one, other) => {
                write!(f, "the sets of {one} and {other} have no common member: both could enter at once")
            }
        }
    }
}

impl core::error::Error for CoterieError {}

#[cfg(test)]
mod tests {
    use super::*;

    fn sound(coterie: &Coterie) {
        let sets = coterie.sets.clone();
        assert_eq!(Coterie::of(sets).as_ref(), Ok(coterie));
    }

    #[test]
    fn planes_have_the_four_properties() {
        for order in [1, 2, 3, 4, 5, 7, 8, 9] {
            let plane = Coterie::plane(order).expect("a prime power");
            sound(&plane);
            for (node, set) in plane.iter() {
                assert_eq!((set.len(), plane.load(node)), (order as usize + 1, order as usize + 1));
                for (other, _) in plane.iter().filter(|(other, _)| *other != node) {
                    assert_eq!(plane.common(node, other).len(), 1, "order {order}: {node} and {other}");
                }
            }
        }
    }

    #[test]
    fn grids_of_square_size_ask_a_row_and_a_column() {
        for side in 1..=8u32 {
            let grid = Coterie::grid(side * side).expect("some processes");
            assert!(grid.iter().all(|(_, set)| set.len() == 2 * side as usize - 1));
        }
    }

    #[test]
    fn any_number_of_processes_has_sets_that_meet() {
        for processes in 1..=70 {
            sound(&Coterie::grid(processes).expect("some processes"));
            sound(&Coterie::folded_plane(processes).expect("some processes"));
        }
        assert_eq!(Coterie::folded_plane(13), Coterie::plane(3));
    }

    #[test]
    fn sets_that_do_not_meet_are_refused() {
        let set = |nodes: &[u64]| nodes.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        assert_eq!(Coterie::of(Vec::new()), Err(CoterieError::Empty));
        assert_eq!(
            Coterie::of(Vec::from([set(&[2])])),
            Err(CoterieError::Unknown { set: NodeId(1), stranger: NodeId(2) })
        );
        assert_eq!(Coterie::of(Vec::from([set(&[2]), set(&[2])])), Err(CoterieError::NotInOwn(NodeId(1))));
        assert_eq!(
            Coterie::of(Vec::from([set(&[1]), set(&[2])])),
            Err(CoterieError::Disjoint(NodeId(1), NodeId(2)))
        );
        let error = alloc::string::ToString::to_string(&CoterieError::Order(6));
        assert_eq!(
            error,
            "a plane's order is 1 or a prime power up to 32, found 6; near it: [3, 4, 5, 7, 8, 9]"
        );
    }
}
