//! The limit of open files, and how many connections it allows.
//!
//! Connections and the store's tables are open files. If clients used up all of them, the process
//! could not open the next segment of its log. So the process raises its limit as far as the system
//! allows, reserves what its members need, and leaves the rest to clients.

use std::num::NonZeroUsize;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use synod_cli_support::Failure;

/// Standard streams, runtimes, and files that are open for a moment only.
const PROCESS_FILES: u64 = 64;
/// A member's files besides its clients' connections: tables and values of the store, segments of
/// the log, and connections with peers.
const MEMBER_FILES: u64 = 448;
/// The files of each further thread for connections, whose runtime has a poller and wakers.
const THREAD_FILES: u64 = 4;
/// The fewest connections per member. If the limit of open files is too low for them, the process
/// does not start.
const CONNECTIONS_MIN: u64 = 32;

/// Raises the limit of open files as far as possible, and returns it.
pub fn raise_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    // If the system refuses, the old limit stays.
    let current = setrlimit(Resource::Nofile, raised).map_or(limit.current, |()| limit.maximum);
    current.unwrap_or(u64::MAX)
}

/// What one member may use to serve clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    pub connections: usize,
    /// The threads for connections, including the first one, which is the process's.
    pub threads: NonZeroUsize,
    /// The files that connections and threads do not need. The store uses them to keep more of its
    /// own open.
    pub spare_files: usize,
}

impl Share {
    /// As much of this share as each of `members` in this process can have, if the process may open
    /// `files_max` files.
    pub fn within(self, files_max: u64, members: usize) -> Result<Share, Failure> {
        let members = members.max(1) as u64;
        let needed = PROCESS_FILES + members * (MEMBER_FILES + CONNECTIONS_MIN);
        if files_max < needed {
            return Err(Failure::usage(format!(
                "this process may have {files_max} files open, but it needs {needed}: raise its hard limit \
             (LimitNOFILE= in a unit file, or ulimit -n in a shell)"
            )));
        }
        // The files that each member has for its connections and its further threads.
        let left = (files_max - PROCESS_FILES) / members - MEMBER_FILES;
        // Threads are of no use without connections, so they get at most half.
        let further = (self.threads.get() as u64 - 1).min((left - CONNECTIONS_MIN) / 2 / THREAD_FILES);
        let threads = NonZeroUsize::MIN.saturating_add(further as usize);
        if threads < self.threads {
            tracing::warn!(
                "serving connections with {threads} threads instead of {}, because this process may have only \
                 {files_max} files open: raise its hard limit",
                self.threads
            );
        }
        let left = usize::try_from(left - further * THREAD_FILES).unwrap_or(usize::MAX);
        Ok(Share {
            connections: self.connections.min(left),
            threads,
            spare_files: left.saturating_sub(self.connections),
        })
    }
}

#[cfg(test)]
mod tests {
    use synod_cli_support::Exit;

    use super::*;

    fn share(connections: usize, threads: usize) -> Share {
        Share { connections, threads: NonZeroUsize::new(threads).unwrap(), spare_files: 0 }
    }

    fn connections_max(wanted: usize, files_max: u64, members: usize) -> Result<usize, Failure> {
        share(wanted, 1).within(files_max, members).map(|share| share.connections)
    }

    #[test]
    fn threads_take_files_from_clients_and_never_prevent_a_start() {
        let wanted = share(16_384, 128);
        assert_eq!(wanted.within(65_536, 1), Ok(Share { spare_files: 48_132, ..wanted }));
        assert_eq!(wanted.within(4_096, 1), Ok(share(3_076, 128)));
        assert_eq!(wanted.within(1_024, 1), Ok(share(272, 61)));
        assert_eq!(wanted.within(544, 1), Ok(share(32, 1)));
    }

    #[test]
    fn clients_get_what_members_leave() {
        assert_eq!(connections_max(16_384, 1_048_576, 1), Ok(16_384));
        assert_eq!(connections_max(16_384, u64::MAX, 9), Ok(16_384));
        assert_eq!(connections_max(16_384, 1_024, 1), Ok(512));
        assert_eq!(connections_max(16_384, 4_096, 3), Ok(896));
        assert_eq!(connections_max(100, 1_024, 1), Ok(100));
    }

    #[test]
    fn too_few_files_are_refused_at_the_start() {
        let failure = connections_max(16_384, 256, 1).expect_err("too few");
        assert_eq!(failure.exit, Exit::Usage);
        let message = failure.message.expect("said");
        assert!(message.contains("may have 256 files open") && message.contains("needs 544"), "{message}");
    }

    #[test]
    fn the_limit_is_raised_to_the_hard_one() {
        let files = raise_limit();
        let limit = getrlimit(Resource::Nofile);
        assert_eq!((limit.current, limit.maximum.unwrap_or(u64::MAX)), (limit.maximum, files));
    }
}
