//! The properties of the database, and the names by which violations refer to them.

use crate::entry::{Property, properties};
use crate::mechanism::consensus::raft::guarantees as raft;

pub const LINEARIZABILITY: &str = "linearizability";
pub const NO_LOST_WRITE: &str = "acknowledged writes are never lost";
pub const NO_EFFECT: &str = "refused requests have no effect";
pub const AUTHORIZATION: &str = "users do only what they may";
pub const FITTING_ANSWERS: &str = "answers fit their questions";
pub const DENSE_REVISIONS: &str = "revisions are dense and increasing";
pub const UNIQUE_REVISIONS: &str = "no revision is used twice";
pub const DECISIONS: &str = "shards decide as one store";
pub const DURABLE_SHARDS: &str = "the log forgets only what most replicas have";
pub const LAST_REPLICA: &str = "the last running replica is not removed";
pub const BOUNDED_LAG: &str = "writers do not outrun the replicas";
pub const SPREAD: &str = "no member is full while the cluster has room";
pub const PLANS_STOP: &str = "plans stop when the load is steady";
pub const REPAIRED: &str = "a member that keeps failing is replaced";
pub const PROGRESS: &str = "a node's state does not go back";
pub const ADMISSION: &str = "only members that have lost data are refused";
pub const VOTES: &str = "only an observer with the log gets a vote";
pub const WATCHES: &str = "watchers see every event once, in order, without a gap";
pub const LEASES: &str = "leases never expire early";
pub const EQUAL_REPLICAS: &str = "replicas are equal at equal applied index";
pub const NO_SPACE: &str = "only a full store refuses changes";
pub const NO_GROWTH: &str = "a full store takes no puts";
pub const ROOM_RETURNS: &str = "the alarm ends when there is room";
pub const FULL_LEADER: &str = "a sound leader does not hand over";
pub const SOUND_REPLICAS: &str = "a sound replica is never called corrupt";
pub const MARKS: &str = "the times of revisions do not go back";
pub const HELD_HISTORY: &str = "held history stays readable";
pub const HOLD_ENDS: &str = "a silent backup loses its hold";
pub const LOG_INTEGRITY: &str = "log integrity";
pub const WIRE: &str = "messages survive the wire";
pub const LIMITS: &str = "writes and messages fit their limits";
pub const STABLE_LEADER: &str = "slow is not dead";
pub const RELIEF: &str = "an ill member is relieved";
pub const SENT_ONCE: &str = "a link that delivers carries no copies";
pub const LAST_COPY: &str = "the last copy is never given up";
pub const ADVICE: &str = "advice works";
pub const TRUTH: &str = "health tells the truth";
pub const LIVENESS: &str = "liveness";

pub const PROPERTIES: &[Property] = properties![
    raft::ELECTION_SAFETY,
    raft::LOG_MATCHING,
    raft::LEADER_COMPLETENESS,
    raft::STATE_MACHINE_SAFETY,
    raft::DURABILITY,
    raft::DURABLE_VOTES,
    raft::DURABLE_ENTRIES,
    raft::MONOTONE_COMMIT,
    raft::MONOTONE_TERM,
    raft::NO_PANIC,
    /// The answers are those of a single copy that executes each operation between its request and
    /// its answer.
    new(LINEARIZABILITY, "Herlihy and Wing 1990"),
    /// Every acknowledged write is in the store, and no refused write is.
    new(NO_LOST_WRITE, "etcd API guarantees, durability"),
    /// A refused request changes nothing.
    new(NO_EFFECT, "etcd API guarantees, atomicity"),
    /// A change is made, and a read is answered, exactly if the permissions at that index of the
    /// log allow it.
    new(AUTHORIZATION, "etcd API guarantees, role-based access control"),
    /// An answer has the kind of its request.
    new(FITTING_ANSWERS, "etcd API"),
    /// Each change has the next revision; old revisions do not change. Once the keyspace is divided
    /// into shards, revisions may skip numbers.
    new(DENSE_REVISIONS, "etcd data model"),
    /// In a divided keyspace, each operation that may change keys takes a revision of its own.
    new(UNIQUE_REVISIONS, "etcd data model"),
    /// A transaction over several shards takes the branches, and has the permissions, that one
    /// store of all keys finds at its place in the log.
    new(DECISIONS, "optimistic validation (Kung and Robinson 1981)"),
    /// An entry may leave the log only when most replicas of each shard have it on disk.
    new(DURABLE_SHARDS, "the shard map"),
    /// Each shard of a removed member has another replica that has run since the request.
    new(LAST_REPLICA, "the shard map"),
    /// Most replicas of each shard apply an entry within four seconds, however slow they are.
    new(BOUNDED_LAG, "the pace of writers"),
    /// With the planner on, no member reaches its quota while all together are below 60 % of theirs.
    new(SPREAD, "the planner"),
    /// With the planner on, a load that has stopped growing soon leads to no further plans.
    new(PLANS_STOP, "the planner"),
    /// The shards of a member that is lost, or keeps crashing, get all their copies at the others.
    new(REPAIRED, "the planner"),
    /// After a restart, a node serves every entry that it had served before and had in its log.
    new(PROGRESS, "etcd API guarantees"),
    /// Peers admit every member that has all its data, however often it has crashed.
    new(ADMISSION, "the lives of members"),
    /// It has on disk all entries up to the last change of the members.
    new(VOTES, "Ongaro's thesis, section 4.2.1"),
    /// This also holds across crashes of their node and installed snapshots.
    new(WATCHES, "etcd API guarantees, watch"),
    /// A lease lasts its time to live, less the drift of clocks. Its keys are deleted when it ends.
    new(LEASES, "etcd API guarantees, lease"),
    /// This also holds after restarts and installed snapshots, and for each copy of a shard.
    new(EQUAL_REPLICAS, "state machine replication (Schneider 1990)"),
    /// A member raises NOSPACE only if etcd would need its quota for the keys and their history.
    new(NO_SPACE, "etcd maintenance, space quota"),
    /// A store exceeds its quota only by the changes that were on their way, and by repairs.
    new(NO_GROWTH, "etcd maintenance, space quota"),
    /// After keys are deleted and compacted, a member lowers its alarm without any further write.
    new(ROOM_RETURNS, "the maintenance of a member"),
    /// A full store is no reason to hand over leadership, or to end watches.
    new(FULL_LEADER, "the maintenance of a member"),
    /// No comparison of equal replicas raises the alarm CORRUPT.
    new(SOUND_REPLICAS, "the maintenance of a member"),
    /// The marks of a store ascend in revision and in time, whatever the leaders' clocks show, and
    /// all replicas have the same.
    new(MARKS, "the maintenance of a member"),
    /// While a backup's hold stands, every member of a whole keyspace has the changes that the
    /// backup lacks, also compacted ones.
    new(HELD_HISTORY, "continuous backups"),
    /// The leader ends the hold when the backup is too old, and no sooner. The members then remove
    /// the history.
    new(HOLD_ENDS, "continuous backups"),
    /// Log records read back as they were written, or the log is refused.
    new(LOG_INTEGRITY, "the format of the write-ahead log"),
    /// Messages read back as they were sent.
    new(WIRE, "the format of the wire"),
    /// A write fits a record of the log, a message fits a frame, and the messages of a step fit a
    /// send queue.
    new(LIMITS, "the limits of the log and the transport"),
    /// Slow disks, thin links and one bad link cause no election, and an ill leader at most three.
    new(STABLE_LEADER, "the failure detector"),
    /// A leader that is starved or far away hands over within 7 s. A member whose disk hangs sends
    /// its clients away, and no other member does.
    new(RELIEF, "the failure detector"),
    /// A large entry that needs seconds on a thin link is sent to each follower once.
    new(SENT_ONCE, "the failure detector"),
    /// Only a fault takes an acknowledged write from the disks, or a forced start that has found no
    /// newer member.
    new(LAST_COPY, "the repair of damage, and forced starts"),
    /// Requests do not fail for more than 4 s while no member reports any trouble.
    new(TRUTH, "the probes of a member"),
    /// After the loss of most disks, the advice names a member whose forced start is accepted.
    new(ADVICE, "forced starts"),
    /// When the faults are over, everything works again within a minute, and every shard has all
    /// its copies. With sizes, a connected majority answers within a bound from its speeds.
    new(LIVENESS, "Raft, section 5.4.3"),
];
