//! Whether the cluster can do without some members. `synod member ok-to-stop`, `synod member
//! remove` and `synod shard away` all ask this, so they give the same answer.
//!
//! A [`Roll`] has the facts about all members, and a [`Verdict`] follows from them alone.

mod roll;
#[cfg(test)]
mod tests;
mod verdict;

pub use roll::Roll;
#[cfg(test)]
pub use roll::Trouble;
pub use verdict::Verdict;
