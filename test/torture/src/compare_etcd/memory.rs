//! Memory limits for servers under test, with the page cache of their files included.
//!
//! The limit is a control group. With cgroups v1 it is created below this program's own group, so
//! limits on this program still hold. With v2 `systemd-run` creates a scope, because a group that
//! has processes may not have limited groups below it. Where neither works the measurement fails:
//! without a working limit it would prove nothing.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Context as _;

/// Where cgroups v1 keeps the groups for memory.
const GROUPS: &str = "/sys/fs/cgroup/memory";

/// A memory limit. Dropping it removes its control group.
#[derive(Debug)]
pub struct MemoryLimit {
    group: Option<PathBuf>,
    bytes_max: u64,
}

impl MemoryLimit {
    /// Limits all processes that are started under it, together.
    pub fn new(bytes_max: u64) -> anyhow::Result<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup").context("the machine has no control groups")?;
        if let Some(own) = own_memory_group(&groups) {
            let group = make_group(&Path::new(GROUPS).join(own.trim_start_matches('/')), bytes_max)?;
            return Ok(Self { group: Some(group), bytes_max });
        }
        let limit = Self { group: None, bytes_max };
        let words = limit.words();
        let probe =
            synod_test_cluster::command::output(Command::new(&words[0]).args(&words[1..]).arg("true"));
        probe.context("cannot limit memory: this needs root, or a session of systemd").map(|_| limit)
    }

    /// The command prefix that runs a program under the limit.
    pub fn words(&self) -> Vec<OsString> {
        match &self.group {
            Some(group) => {
                let enter = r#"echo $$ > "$0/cgroup.procs" && exec "$@""#;
                vec!["sh".into(), "-c".into(), enter.into(), group.clone().into_os_string()]
            }
            None => {
                let bound = format!("MemoryMax={}", self.bytes_max);
                ["systemd-run", "--scope", "--quiet", "-p", &bound, "-p", "MemorySwapMax=0"]
                    .map(OsString::from)
                    .into()
            }
        }
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        if let Some(group) = &self.group {
            // Fails while the kernel still counts a process that has just ended; that leaves an
            // empty group.
            let _ = fs::remove_dir(group);
        }
    }
}

/// This program's own cgroup v1 for memory, from `/proc/self/cgroup`.
fn own_memory_group(groups: &str) -> Option<&str> {
    groups.lines().find_map(|line| {
        let mut fields = line.splitn(3, ':').skip(1);
        let is_memory = fields.next()?.split(',').any(|controller| controller == "memory");
        fields.next().filter(|_| is_memory)
    })
}

fn make_group(parent: &Path, bytes_max: u64) -> anyhow::Result<PathBuf> {
    static MADE: AtomicU32 = AtomicU32::new(0);
    let number = MADE.fetch_add(1, Ordering::Relaxed);
    let group = parent.join(format!("synod-xtask-{}-{number}", std::process::id()));
    fs::create_dir(&group).with_context(|| format!("{} cannot be made", group.display()))?;
    let bound = group.join("memory.limit_in_bytes");
    fs::write(&bound, bytes_max.to_string()).with_context(|| format!("{} is refused", bound.display()))?;
    Ok(group)
}

#[cfg(test)]
mod tests {
    use super::own_memory_group;

    #[test]
    fn the_group_for_memory_is_found() {
        assert_eq!(own_memory_group("9:pids:/x\n4:cpu,memory:/a/b:c\n0::/\n"), Some("/a/b:c"));
        assert_eq!(own_memory_group("0::/user.slice/session-1.scope\n"), None);
    }
}
