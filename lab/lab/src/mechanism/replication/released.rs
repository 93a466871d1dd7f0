//! The entries of the releases up to 0.1.2; see `mechanism/released.rs`.

#![allow(deprecated)]

#[allow(dead_code, clippy::duplicate_mod, reason = "it is compiled for another machine")]
#[path = "servers.rs"]
mod ensemble;

use synod_sim::Plan;

use self::ensemble::Servers;
use super::chain::ChainMechanism;
use super::primary_backup::PrimaryBackupMechanism;
use super::registers;
use crate::entry::*;
use crate::mechanism::released::released_entry;

released_entry!(Chain: ChainMechanism, Servers, Servers::of, Servers::checked_history);
released_entry!(PrimaryBackup: PrimaryBackupMechanism, Servers, Servers::of, Servers::checked_history);

mod machine {
    use synod_protocols::replication::view_service::{Command, Config, Key};
    pub use synod_protocols::replication::view_service::{Message, Node, Record, Reply};

    pub fn setup(config: Config) -> Config {
        config
    }

    pub fn command(letter: u8, value: Option<u64>) -> Command {
        let key = Key(letter.into());
        value.map_or(Command::Read(key), |value| Command::Write(key, value))
    }

    pub fn number(value: &u64) -> u64 {
        *value
    }
}
