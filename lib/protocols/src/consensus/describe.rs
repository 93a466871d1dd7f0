//! Names the fields of Raft's messages, so that the test with extreme messages can replace each of
//! them (`crate::fields`). That test usually finds fields through serde, but serde sees a message
//! of Raft as one string of bytes. The rest of Raft's description is in its own crate.

use synod_raft::{Chunk, Configuration, Entry, EntryId, Index, Message, Payload, SnapshotMeta, Term};

crate::fields!(Term: (number));
crate::fields!(Index: (number));
crate::fields!(EntryId: { term, index });
crate::fields!(Entry: { term, index, payload });
crate::fields!(Payload { Noop {} Command(bytes) Configuration(configuration) });
crate::fields!(Configuration: { voters, outgoing, learners });
crate::fields!(SnapshotMeta: { index, term, configuration });
crate::fields!(Chunk: { cursor, next, data });
crate::fields!(Message {
    Vote { term, last, pre, transfer }
    Voted { term, ballot, pre, granted }
    Append { term, previous, entries, commit }
    Appended { term, matched }
    Rejected { term, previous, hint }
    Heartbeat { term, commit, round, quiesce }
    Alive { term, round }
    Committed { term, commit }
    ReadRequest { term, token }
    ReadAnswer { term, token, index }
    Snapshot { term, point, chunk }
    SnapshotProgress { term, index, next }
    TimeoutNow { term }
    Outdated { term }
});
