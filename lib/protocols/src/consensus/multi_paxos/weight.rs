//! Bounds on bytes, which keep messages and writes below the 8 MiB that the runtime takes.

use super::Value;

/// The most bytes of the commands that share a slot.
pub(super) const BATCH_BYTES_MAX: usize = 1 << 20;
/// A leader proposes no further commands while this many bytes are proposed but not chosen.
pub(super) const OPEN_BYTES_MAX: usize = 2 << 20;
/// The most bytes of the values in a message. It is more than a leader can get chosen in one round
/// trip, so a node that lags gains on the leader with each message.
const MESSAGE_BYTES_MAX: usize = 4 << 20;
/// The most votes of a node that lags, and their most bytes. A promise must carry all of them.
pub(super) const LAGGING_VOTES_MAX: usize = 4_096;
pub(super) const LAGGING_BYTES_MAX: usize = 4 << 20;
/// The most bytes of the state and the values in a checkpoint. The rest is room for the members.
pub(super) const CHECKPOINT_BYTES_MAX: usize = (8 << 20) - (64 << 10);

/// The bytes that `weight` counts for a command's length, for a member, and for the rest of a
/// value.
const LENGTH_BYTES: usize = 5;
const MEMBER_BYTES: usize = 10;
const HEADER_BYTES: usize = 40;

/// An upper bound of the encoded length of these values, each with a slot and a ballot.
pub(super) fn weight<'a>(values: impl IntoIterator<Item = &'a Value>) -> usize {
    let content = |value: &Value| match value {
        Value::Noop => 0,
        Value::Commands(commands) => commands.iter().map(|command| LENGTH_BYTES + command.len()).sum(),
        Value::Members(members) => MEMBER_BYTES * members.len(),
    };
    values.into_iter().map(|value| HEADER_BYTES + content(value)).sum()
}

/// The first values that fit into one message. The very first is included even if it is too large.
pub(super) fn fitting<'a>(values: impl IntoIterator<Item = &'a Value>) -> impl Iterator<Item = &'a Value> {
    let mut bytes = 0;
    values.into_iter().take_while(move |value| {
        let is_first = bytes == 0;
        bytes += weight([*value]);
        is_first || bytes <= MESSAGE_BYTES_MAX
    })
}
