//! Tests that run the program as a process.

mod accounting;
mod alerts;
#[cfg(feature = "available")]
mod available;
mod backup;
mod backup_s3;
mod backup_upkeep;
mod check;
mod container;
mod etcdctl;
mod fake_s3;
mod force;
#[cfg(target_os = "linux")]
mod full_disk;
#[cfg(feature = "kdc")]
mod kdc;
mod last_copy;
mod log;
mod long_outage;
mod lost_data;
mod lost_source;
mod machine;
mod manual;
mod moving;
#[cfg(feature = "lab")]
mod node;
mod pages;
mod past;
mod process;
#[cfg(feature = "lab")]
mod released;
mod released_backups;
mod repair;
mod scrub;
mod serving;
mod setups;
mod shards;
#[cfg(feature = "lab")]
mod shares;
mod standby;
mod take_over;
