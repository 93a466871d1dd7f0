//! Chooses the prefixes to show: the table goes as deep as the load is concentrated.

use bytes::Bytes;

use super::figures::Figures;

/// A prefix is shown if it has at least this share of any column.
const SHARE_MIN: f64 = 0.02;
/// The bytes that end a prefix.
const SEPARATORS: &[u8] = b"/:";

/// A row of the table. It includes the deeper rows that follow it.
#[derive(Clone, Debug)]
pub struct Prefix {
    /// The prefix, or a whole key.
    pub prefix: Bytes,
    /// The number of rows that include it.
    pub depth: usize,
    /// Its sums.
    pub figures: Figures,
}

/// At most `rows_max` rows for `root` and the prefixes below it. `keys` are in order.
pub fn choose(root: &Bytes, keys: &[(Bytes, Figures)], rows_max: usize) -> Vec<Prefix> {
    let whole = sum(keys);
    let mut rows = vec![Prefix { prefix: root.clone(), depth: 0, figures: whole }];
    rows.extend(below(root.len(), keys, &whole, 1));
    // The rows with the largest shares are kept, in their order. No row has a larger share than
    // those that include it, so a row that is kept keeps these too.
    let mut ranks = Vec::from_iter(0..rows.len());
    let share = |rank: &usize| rows[*rank].figures.share_of(&whole);
    ranks[1..].sort_by(|one, other| share(other).total_cmp(&share(one)));
    ranks.truncate(rows_max);
    ranks.sort_unstable();
    ranks.into_iter().map(|rank| rows[rank].clone()).collect()
}

/// The rows for keys that share their first `length` bytes, the heaviest first, each followed by
/// its deeper rows. `whole` has the sums against which shares are measured.
fn below(length: usize, keys: &[(Bytes, Figures)], whole: &Figures, depth: usize) -> Vec<Prefix> {
    // The length of a key's prefix up to and with its next separator, or that of the whole key.
    let next_length = |key: &Bytes| {
        let separator = key.iter().skip(length).position(|byte| SEPARATORS.contains(byte));
        separator.map_or(key.len(), |at| length + at + 1)
    };
    let groups = keys.chunk_by(|(one, _), (other, _)| one[..next_length(one)] == other[..next_length(other)]);
    // A key that equals the shared prefix gets no deeper row.
    let groups = groups.filter(|group| first_key(group).len() > length);
    let mut groups = Vec::from_iter(groups.map(|group| (sum(group), group)));
    groups.retain(|(figures, _)| figures.share_of(whole) >= SHARE_MIN);
    groups.sort_by(|(one, _), (other, _)| other.share_of(whole).total_cmp(&one.share_of(whole)));

    let mut rows = Vec::new();
    for (figures, group) in groups {
        let key = first_key(group);
        let prefix = key.slice(..next_length(key));
        let mut deeper = below(prefix.len(), group, whole, depth + 1);
        // A prefix whose load is nearly all in its first deeper row is left out.
        if deeper.first().is_some_and(|next| figures.without(&next.figures).share_of(whole) < SHARE_MIN) {
            for row in &mut deeper {
                row.depth -= 1;
            }
        } else {
            rows.push(Prefix { prefix, depth, figures });
        }
        rows.append(&mut deeper);
    }
    rows
}

fn first_key(group: &[(Bytes, Figures)]) -> &Bytes {
    let (key, _) = &group[0];
    key
}

fn sum(keys: &[(Bytes, Figures)]) -> Figures {
    let mut sum = Figures::default();
    for (_, figures) in keys {
        sum.add(figures);
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::super::figures::Column;
    use super::*;

    #[test]
    fn the_table_goes_as_deep_as_any_column_is_concentrated() {
        let row = |key: String, column, amount| (Bytes::from(key), Figures::of(column, amount));
        let mut keys =
            vec![row("/r/maps/shop/".into(), Column::Deleted, 9.0), row("x".into(), Column::Puts, 1.0)];
        for n in 0..100 {
            keys.push(row(format!("/r/events/{n}/e"), Column::Puts, 7.0));
            keys.push(row(format!("/r/leases/nodes:{n}"), Column::Puts, 3.0));
        }
        keys.sort_by(|one, other| one.0.cmp(&other.0));
        let shown = |rows_max| {
            let text = |row: Prefix| format!("{} {}", row.depth, row.prefix.escape_ascii());
            Vec::from_iter(choose(&Bytes::new(), &keys, rows_max).into_iter().map(text))
        };
        assert_eq!(shown(20), ["0 ", "1 /r/", "2 /r/maps/shop/", "2 /r/events/", "2 /r/leases/nodes:"]);
        assert_eq!(shown(3), ["0 ", "1 /r/", "2 /r/maps/shop/"]);
    }
}
