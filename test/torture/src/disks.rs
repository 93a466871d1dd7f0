//! A disk for each member, which can be full, slow or broken.
//!
//! Each is an image file, mounted through a loop device in this process's own mount namespace. The
//! kernel removes mounts and devices when the last process in the namespace has exited, however it
//! exited. The images are sparse and deleted blocks are discarded, so they take about as much space
//! as the members' data.
//!
//! # Faults
//! - *Full*: one file takes all or nearly all of the space. Its blocks are allocated and not
//!   written, so the image does not grow.
//! - *Without inodes*: empty files take them all.
//! - *Frozen*: the file system is frozen. Processes that write block, and cannot even be killed.
//! - *Failed*: an error is reported to the file system, which then gives up its journal and refuses
//!   every write. After a repair everything that was synced is there; other data may be gone.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;
use synod_test_cluster::command::{checked, output, words};

/// Size of a disk.
const DISK_BYTES: u64 = 2 << 30;
/// Less free space than this counts as none.
const FREE_BYTES_MIN: u64 = 16 << 10;
/// How long a disk may stay busy after its member's process has exited.
const BUSY_MAX: Duration = Duration::from_secs(10);
/// The file that fills the disk.
const BALLAST: &str = "ballast";
/// The folder with the files that take the inodes.
const EMPTY_FILES: &str = "empty-files";
/// Far more than a member needs, and few enough to take them all in a moment.
const INODES: u32 = 8_192;

#[derive(Debug)]
pub struct Disks(Vec<Disk>);

#[derive(Debug)]
struct Disk {
    image: PathBuf,
    mount: PathBuf,
    /// Name of its loop device.
    device: String,
    is_frozen: bool,
    has_failed: bool,
}

impl Disks {
    /// Creates empty disks below a directory. Needs root, and a mount namespace of this process's
    /// own.
    pub fn make(directory: &Path, count: usize) -> anyhow::Result<Self> {
        let disk = |number: usize| Disk::make(directory, &format!("disk{}", number + 1));
        Ok(Self((0..count).map(disk).collect::<anyhow::Result<_>>()?))
    }

    /// The member's data directory.
    pub fn data(&self, member: usize) -> PathBuf {
        self.0[member].mount.join("data")
    }

    /// Fills a disk up to about `room_bytes` of free space.
    pub fn fill(&mut self, member: usize, room_bytes: u64) -> anyhow::Result<()> {
        let disk = &self.0[member];
        if disk.is_unusable() {
            return Ok(());
        }
        let ballast = fs::OpenOptions::new().create(true).append(true).open(disk.mount.join(BALLAST))?;
        loop {
            let room = statvfs(&disk.mount)?;
            let room = (room.f_bavail * room.f_frsize).saturating_sub(room_bytes);
            if room < FREE_BYTES_MIN {
                return Ok(());
            }
            // The file system needs some of the space itself, and the member uses more meanwhile.
            let claimed = [room, room - room / 64, room / 2].into_iter().find_map(|bytes| {
                let at = ballast.metadata().ok()?.len();
                match fallocate(&ballast, FallocateFlags::empty(), at, bytes) {
                    Ok(()) => Some(Ok(())),
                    Err(Errno::NOSPC) => None,
                    Err(error) => Some(Err(error)),
                }
            });
            match claimed {
                Some(claimed) => claimed.context("a disk cannot be filled")?,
                None => return Ok(()),
            }
        }
    }

    /// Takes all free inodes of a disk.
    pub fn take_inodes(&mut self, member: usize) -> anyhow::Result<()> {
        let disk = &self.0[member];
        if disk.is_unusable() {
            return Ok(());
        }
        let folder = disk.mount.join(EMPTY_FILES);
        fs::create_dir_all(&folder)?;
        for number in 0..INODES {
            match fs::File::create(folder.join(number.to_string())) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => break,
                Err(error) => return Err(error).context("the inodes of a disk cannot be taken"),
            }
        }
        Ok(())
    }

    /// Whether some disk has the files that take its space or its inodes.
    pub fn is_any_filled(&self) -> bool {
        let is_filled =
            |disk: &Disk| [BALLAST, EMPTY_FILES].iter().any(|name| disk.mount.join(name).exists());
        self.0.iter().any(|disk| !disk.is_unusable() && is_filled(disk))
    }

    /// Removes the files that take the space or the inodes of a disk.
    pub fn unfill(&mut self, member: usize) -> anyhow::Result<()> {
        let disk = &self.0[member];
        if disk.is_unusable() {
            return Ok(());
        }
        let folder = disk.mount.join(EMPTY_FILES);
        if folder.exists() {
            fs::remove_dir_all(folder).context("the inodes of a disk cannot be freed")?;
        }
        match fs::remove_file(disk.mount.join(BALLAST)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error).context("a disk cannot be freed"),
            _ => Ok(()),
        }
    }

    /// Freezes the file system.
    pub async fn freeze(&mut self, member: usize) -> anyhow::Result<()> {
        let disk = &mut self.0[member];
        if !disk.is_unusable() {
            disk.is_frozen = true;
            // It writes dirty pages first, which may take a while.
            run("fsfreeze --freeze", &disk.mount).await?;
        }
        Ok(())
    }

    /// Thaws the file system.
    pub async fn thaw(&mut self, member: usize) -> anyhow::Result<()> {
        let disk = &mut self.0[member];
        if std::mem::take(&mut disk.is_frozen) {
            run("fsfreeze --unfreeze", &disk.mount).await?;
        }
        Ok(())
    }

    /// Reports an error to the file system, which becomes read-only.
    pub fn fail(&mut self, member: usize) -> anyhow::Result<()> {
        let disk = &mut self.0[member];
        if !disk.is_unusable() {
            let trigger = Path::new("/sys/fs/ext4").join(&disk.device).join("trigger_fs_error");
            fs::write(&trigger, "1").with_context(|| trigger.display().to_string())?;
            disk.has_failed = true;
        }
        Ok(())
    }

    /// Whether a disk must be repaired. Its member must have exited for that.
    pub fn has_failed(&self, member: usize) -> bool {
        self.0[member].has_failed
    }

    /// Repairs a disk that no process uses.
    pub async fn repair(&mut self, member: usize) -> anyhow::Result<()> {
        let disk = &mut self.0[member];
        disk.unmount().await?;
        disk.check().await?;
        disk.mount()?;
        disk.has_failed = false;
        Ok(())
    }

    /// Unmounts disks that no process uses. Their images stay.
    pub async fn unmount(self) -> anyhow::Result<()> {
        for disk in &self.0 {
            disk.unmount().await?;
        }
        Ok(())
    }
}

impl Disk {
    fn make(directory: &Path, name: &str) -> anyhow::Result<Self> {
        let (image, mount) = (directory.join(format!("{name}.img")), directory.join(name));
        fs::create_dir_all(&mount)?;
        fs::File::create(&image)?.set_len(DISK_BYTES)?;
        output(words(&format!("mkfs.ext4 -qF -m0 -Enodiscard -N{INODES}")).arg(&image))?;
        let mut disk = Self { image, mount, device: String::new(), is_frozen: false, has_failed: false };
        disk.mount()?;
        Ok(disk)
    }

    fn mount(&mut self) -> anyhow::Result<()> {
        output(words("mount -t ext4 -o loop,discard,errors=remount-ro").args([&self.image, &self.mount]))?;
        let device = output(words("findmnt -no SOURCE").arg(&self.mount))?;
        let device = device.trim().rsplit('/').next().unwrap_or_default();
        ensure!(device.starts_with("loop"), "{} is mounted from {device:?}", self.mount.display());
        self.device = device.to_owned();
        Ok(())
    }

    async fn unmount(&self) -> anyhow::Result<()> {
        let began = Instant::now();
        while let Err(error) = run("umount", &self.mount).await {
            if began.elapsed() > BUSY_MAX {
                return Err(error);
            }
            tokio::time::sleep(synod_test_cluster::POLL).await;
        }
        Ok(())
    }

    async fn check(&self) -> anyhow::Result<()> {
        /// The exit code for "errors were corrected".
        const CORRECTED: i32 = 1;
        let mut command = tokio::process::Command::new("e2fsck");
        match command.arg("-fy").arg(&self.image).output().await {
            Ok(output) if output.status.code() == Some(CORRECTED) => Ok(()),
            output => checked(command.as_std(), output).map(drop),
        }
    }

    /// Whether it cannot be written.
    fn is_unusable(&self) -> bool {
        self.is_frozen || self.has_failed
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.is_frozen {
            // Processes that wait for it cannot be killed.
            let _ = Command::new("fsfreeze").arg("--unfreeze").arg(&self.mount).output();
        }
        // After an interruption it is still mounted, and its directory could not be removed.
        let _ = Command::new("umount").arg("--lazy").arg(&self.mount).output();
    }
}

/// Runs a program without blocking this thread.
async fn run(line: &str, path: &Path) -> anyhow::Result<()> {
    let mut command = tokio::process::Command::from(words(line));
    let output = command.arg(path).output().await;
    checked(command.as_std(), output).map(drop)
}
