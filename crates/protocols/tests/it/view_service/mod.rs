//! Primary-backup and chain replication: the survey's figure and all failures as scripts.

mod scripts;
