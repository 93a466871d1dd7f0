//! What no protocol can do, and those that come near: Ben-Or's consensus, the protocol of Fischer,
//! Lynch and Paterson, and the two generals, tested from outside.

mod ben_or;
mod flp;
mod two_generals;

/// A message whose text begins with its kind: the kind, and the rest.
fn in_words(message: &impl std::fmt::Debug) -> (String, String) {
    let text = format!("{message:?}");
    let (kind, rest) = text.split_once(' ').unwrap_or((&text, ""));
    (kind.to_owned(), rest.to_owned())
}
