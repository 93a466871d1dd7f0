//! Suggests a known name for a mistyped one.

/// The most edits between a name and its suggestion.
const EDITS_MAX: usize = 4;

/// The known name with the fewest single-character edits, if they are few enough; otherwise one
/// that contains `name`.
pub fn nearest<'n>(name: &str, known: impl IntoIterator<Item = &'n str>) -> Option<&'n str> {
    let known: Vec<&str> = known.into_iter().collect();
    let near_enough = EDITS_MAX.min(name.chars().count().div_ceil(3));
    let by_edits = known
        .iter()
        // Comparing costs the product of both lengths, and a name from a file can be huge.
        .filter(|candidate| name.chars().nth(candidate.len() + EDITS_MAX).is_none())
        // Among equally similar names, prefer one that starts with `name`.
        .map(|candidate| (strsim::levenshtein(name, candidate), !candidate.starts_with(name), *candidate))
        .min()
        .filter(|(edits, ..)| *edits <= near_enough)
        .map(|(.., candidate)| candidate);
    by_edits.or_else(|| {
        let part = |candidate: &&&str| !name.is_empty() && candidate.contains(name);
        known.iter().find(part).copied()
    })
}

/// `no such mechanism: ramft; did you mean raft?`, or the list of all names if none is similar.
pub fn unknown<'n>(what: &str, name: &str, known: impl IntoIterator<Item = &'n str>) -> String {
    let known: Vec<&str> = known.into_iter().collect();
    match nearest(name, known.iter().copied()) {
        Some(near) => format!("no such {what}: {name}; did you mean {near}?"),
        None if known.is_empty() => format!("no such {what}: {name}; there is none"),
        None => format!("no such {what}: {name}; there is: {}", known.join(", ")),
    }
}
