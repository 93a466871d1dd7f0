//! [`Config`]: the settings of a node, and its start.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use synod_machine::NodeId;

use crate::member::{IDS_PER_NUMBER, Member, Settings, number};
use crate::replica::Replica;
use crate::snapshot::Directory;
use crate::{Error, Replicated, StateMachine};

const NUMBER_MAX: u32 = 999_999_999;
const FOUNDERS_MAX: u32 = 64;
const ELECTION_TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(3600);

/// The settings of a node. A node without data joins the group that its *seeds* belong to, which
/// are the addresses of other nodes.
#[derive(Clone)]
#[must_use]
pub struct Config {
    /// The settings of the runtime. Its id is a placeholder until the start.
    run: synod_run::Config,
    number: u32,
    data: PathBuf,
    settings: Settings,
    /// How long a request waits for its result.
    timeout: Duration,
}

impl Config {
    /// The member with this number, from 1 on, in the group with this name. It keeps its log and
    /// its snapshot in the directory `data`, and listens on a free port of the loopback address.
    pub fn new(group: &str, number: u32, data: impl Into<PathBuf>) -> Config {
        let data = data.into();
        // The runtime needs a call of `discover` at every node of the group, even without seeds.
        let run = synod_run::Config::new(group, NodeId(0)).data(&data).discover([""; 0]).ordered_links();
        let settings =
            Settings { founders: 0, election_timeout: Duration::from_secs(1), snapshot_after_bytes: 4 << 20 };
        Config { run, number, data, settings, timeout: Duration::from_secs(30) }
    }

    /// Lets the members 1 to `founders` found a group. They do so only when all of them run, have
    /// this setting and have no data, and no node of a group is heard for 2.5 s. Remove the
    /// setting once the founders are half of the members or fewer.
    pub fn found(mut self, founders: u32) -> Config {
        self.settings.founders = founders;
        self
    }

    /// Adds the `HOST:PORT` of other nodes. For as long as the node runs, it resolves these names
    /// and asks who listens there. Its own address may be among them.
    pub fn seeds(self, seeds: impl IntoIterator<Item = impl ToString>) -> Config {
        Config { run: self.run.discover(seeds), ..self }
    }

    /// Sets the address for UDP and TCP. Any other than a loopback address needs a secret.
    pub fn listen(self, address: SocketAddr) -> Config {
        Config { run: self.run.listen(address), ..self }
    }

    /// Sets the `HOST:PORT` at which the others reach this node, as behind a mapped port.
    pub fn advertise(self, address: impl ToString) -> Config {
        Config { run: self.run.advertise(address), ..self }
    }

    /// Sets the secret that all nodes of the group share: at least 16 random bytes.
    pub fn secret(self, secret: impl Into<Vec<u8>>) -> Config {
        Config { run: self.run.secret(secret), ..self }
    }

    /// Sets the version of the program, and the oldest one that it works with. Both are 0 by
    /// default. [`Status::versions`](crate::Status::versions) shows when a new command can be used.
    pub fn version(self, version: u32, oldest: u32) -> Config {
        Config { run: self.run.version(version, oldest), ..self }
    }

    /// Sets how long a request waits for its result. The default is 30 s.
    pub fn timeout(self, timeout: Duration) -> Config {
        Config { timeout, ..self }
    }

    /// Sets the silence of the leader after which an election begins, from 10 ms to an hour. The
    /// default is 1 s. All nodes need the same.
    pub fn election_timeout(mut self, timeout: Duration) -> Config {
        self.settings.election_timeout = timeout;
        self
    }

    /// Sets the least growth of the log between two snapshots. The default is 4 MiB. If a quarter
    /// of the last snapshot is more, that counts instead.
    pub fn snapshot_after(mut self, bytes: u64) -> Config {
        self.settings.snapshot_after_bytes = bytes;
        self
    }

    /// Starts the node, and returns when its state is loaded. `state` is the state before the first
    /// command, and must be the same at all nodes and at every start.
    ///
    /// # Errors
    /// [`Error::Start`], or [`Error::Stopped`] if the peers refuse the node meanwhile.
    pub fn start<S>(mut self, state: S) -> Result<Replicated<S>, Error>
    where
        S: StateMachine<Command: Send, Output: Send> + Send + Sync + 'static,
    {
        // The runtime's id names a disk: the member's number, followed by random digits. A
        // directory that was used before keeps its id. The anonymous configuration only supplies a
        // random number.
        let random = synod_run::Config::anonymous("", [""; 0]).id().0 % IDS_PER_NUMBER;
        let new = NodeId(u64::from(self.number) * IDS_PER_NUMBER + random);
        self.run = self.run.with_id(synod_run::saved_id(&self.data).unwrap_or(new));
        self.check().map_err(Error::Start)?;

        let member = Member::new(self.run.id(), self.settings);
        let state = Arc::new(RwLock::new(Some(state)));
        let replica = Replica::new(Arc::clone(&state), Directory(self.data.clone()));
        let node =
            self.run.start_with_worker(member, replica).map_err(|error| Error::Start(error.to_string()))?;
        let node = Replicated { node, state, timeout: self.timeout };

        // The member's first event says whether its state could be loaded.
        let loaded = node.node.events().wait(Duration::MAX).map_err(|error| node.explain(error))?;
        match loaded {
            Ok(()) => Ok(node),
            Err(reason) => Err(Error::Start(format!("{}: {reason}", self.data.display()))),
        }
    }

    fn check(&self) -> Result<(), String> {
        let expected = self.number;
        let found = number(self.run.id());
        let timeout = self.settings.election_timeout;
        if !(1..=NUMBER_MAX).contains(&expected) {
            Err(format!("expected a member's number from 1 to {NUMBER_MAX}, found {expected}"))
        } else if expected != found {
            Err(format!(
                "expected the data of member {expected} in {}, found that of {found}",
                self.data.display()
            ))
        } else if self.settings.founders > FOUNDERS_MAX {
            Err(format!("expected at most {FOUNDERS_MAX} founders, found {}", self.settings.founders))
        } else if !ELECTION_TIMEOUTS.contains(&timeout) {
            Err(format!("expected an election timeout from 10 ms to an hour, found {timeout:?}"))
        } else {
            Ok(())
        }
    }
}
