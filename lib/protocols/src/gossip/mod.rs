//! Epidemic protocols: updates spread between randomly chosen nodes until all have them.
//!
//! [`rumor`] is fast but may miss some nodes, [`anti_entropy`] is slow but reaches all.
//! [`epidemic`] is the machine that combines both to spread the keys of a [`replica`].

pub mod anti_entropy;
pub mod epidemic;
pub mod replica;
pub mod rumor;
