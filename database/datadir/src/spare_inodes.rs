//! The inodes that a member holds back, as empty directories.
//!
//! The next segment of the log, each flush and each start create files, and another program may
//! have taken all inodes. Such a program would also take those that the member frees. So a member
//! frees a few at a time, at most 16. It holds up to 96. Only a start or a defragmentation goes
//! below half, which is enough for three starts.

use std::fs;
use std::path::PathBuf;

use synod_database::maintenance::DiskSpace;

/// The number of spare inodes.
const SPARE_INODES: u64 = 96;
/// On a small disk they are one part in this many of all.
const SPARE_SHARE: u64 = 8;
/// A member leaves this many inodes free for its own new files.
const WORKING_INODES: u64 = 16;

/// How badly a member needs inodes.
#[derive(Clone, Copy)]
pub enum Need {
    /// Its next files may need them.
    Soon,
    /// A flush or a merge fails without them.
    Stuck,
    /// It starts, or is told to make room.
    Start,
}

/// The spare inodes of a member. All errors are ignored: each measurement tries again.
pub struct SpareInodes(PathBuf);

impl SpareInodes {
    /// The spare inodes in this directory, which may be missing.
    pub fn at(directory: PathBuf) -> SpareInodes {
        SpareInodes(directory)
    }

    /// How many more there should be on this disk.
    pub fn missing(&self, disk: DiskSpace) -> u64 {
        wanted(disk).saturating_sub(self.held().len() as u64)
    }

    /// Frees or takes inodes, as the `disk` needs.
    pub fn balance(&self, disk: DiskSpace, need: Need) {
        let held = self.held();
        let target = target(held.len() as u64, disk, need) as usize;
        for path in held.iter().skip(target) {
            let _ = fs::remove_dir(path);
        }
        if target > held.len() {
            let _ = fs::create_dir(&self.0);
            let paths = (0..SPARE_INODES).map(|number| self.0.join(number.to_string()));
            for path in paths.filter(|path| !held.contains(path)).take(target - held.len()) {
                let _ = fs::create_dir(path);
            }
        }
    }

    fn held(&self) -> Vec<PathBuf> {
        fs::read_dir(&self.0).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
    }
}

fn wanted(disk: DiskSpace) -> u64 {
    SPARE_INODES.min(disk.inodes / SPARE_SHARE)
}

/// The number of inodes that a member should hold, if it holds `held` now.
fn target(held: u64, disk: DiskSpace, need: Need) -> u64 {
    // Half of the working inodes are enough to release none. Only free inodes beyond all working
    // ones are taken, up to the wanted number. So none are taken or released while 8 to 16 are
    // free, unless the member holds more than it wants.
    if disk.free_inodes >= WORKING_INODES / 2 {
        let surplus = disk.free_inodes.saturating_sub(WORKING_INODES);
        return wanted(disk).min(held.saturating_add(surplus));
    }
    // Otherwise inodes are released until the working ones are free, but this many stay. The
    // worse the need, the fewer stay, so that a lesser need leaves some for a worse one.
    let kept = match need {
        Need::Soon => wanted(disk) / 3 * 2,
        Need::Stuck => wanted(disk) / 2,
        Need::Start => 0,
    };
    held.saturating_sub(WORKING_INODES - disk.free_inodes).max(kept.min(held))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_takes_every_inode_leaves_those_for_the_next_start() {
        let directory = tempfile::tempdir().unwrap();
        let spare = SpareInodes::at(directory.path().join("spare"));
        let held_after = |free_inodes, need| {
            spare.balance(DiskSpace::default().with_inodes(free_inodes, 10_000), need);
            spare.held().len()
        };
        assert_eq!(held_after(5_000, Need::Soon), 96);
        assert_eq!([0; 3].map(|free| held_after(free, Need::Soon)), [80, 64, 64]);
        assert_eq!([0; 2].map(|free| held_after(free, Need::Stuck)), [48, 48]);
        assert_eq!([0; 3].map(|free| held_after(free, Need::Start)), [32, 16, 0]);
        assert_eq!([16, 10, 20].map(|free| held_after(free, Need::Soon)), [0, 0, 4]);
        assert_eq!(spare.missing(DiskSpace::default().with_inodes(0, 10_000)), 92);
        assert_eq!(spare.missing(DiskSpace::default()), 0, "without a limit none are needed");
    }
}
