//! A member's standard error is on a full disk, or is a pipe that nobody reads.
//!
//! That must cost nothing but lines. The member starts, is needed for the majority while it has
//! something to log, writes its other output, and stops when it is told to.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat, open};

use super::{Nemesis, SOME_WRITES};
use crate::fault::Fault;

/// Every write to it fails as on a full disk.
const FULL_DEVICE: &str = "/dev/full";

impl Nemesis {
    pub(super) async fn break_log(&mut self, fault: Fault, one: usize) -> anyhow::Result<()> {
        self.kill(&[one]);
        let member = &mut self.cluster.members[one];
        let path = member.log.with_extension("pipe");
        let mut pipe = (fault == Fault::BlockedLog).then(|| create_pipe(&path)).transpose()?;
        member.stderr = Some(if pipe.is_some() { path } else { PathBuf::from(FULL_DEVICE) });
        member.arguments.push(format!("--log-outputs=stderr,{}", member.log.display()).into());
        if self.rng.percent(50) {
            pipe.iter_mut().for_each(fill);
        }
        self.supervisor.start(&mut self.cluster, one)?;
        // The next start is an ordinary one.
        let member = &mut self.cluster.members[one];
        member.stderr = None;
        member.arguments.pop();

        let outcome = self.serves_without_log(one, &mut pipe).await;
        outcome.with_context(|| format!("m{} has a {fault}", one + 1))?;
        self.shared.count("members that served without a log");
        self.supervisor.restart(&mut self.cluster)
    }

    async fn serves_without_log(&mut self, one: usize, pipe: &mut Option<File>) -> anyhow::Result<()> {
        self.supervisor.wait_until_ready(&mut self.cluster).await?;
        pipe.iter_mut().for_each(fill);
        let others: Vec<usize> = self.cluster.running().into_iter().filter(|&index| index != one).collect();
        let other = self.rng.pick(&others);
        self.kill(&[other]);
        self.supervisor.timeline.push(format!("m{} crashes", other + 1));
        self.wait_for_writes(SOME_WRITES).await?;
        self.supervisor.start(&mut self.cluster, other)?;
        self.supervisor.check_writes(&mut self.cluster).await?;
        self.supervisor.stop(&mut self.cluster, one).await
    }
}

/// Creates a named pipe, and returns an end that keeps it open.
fn create_pipe(path: &Path) -> anyhow::Result<File> {
    if path.exists() {
        fs::remove_file(path)?;
    }
    mknodat(CWD, path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
    Ok(open(path, OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?.into())
}

/// Leaves no room, not even for a short line.
fn fill(pipe: &mut File) {
    for bytes in [4_096, 1] {
        while pipe.write(&[b'\n'; 4_096][..bytes]).is_ok() {}
    }
}
