//! Tests and measures real clusters under load. `cargo xtask` hands these commands over to this
//! program, so that it does not need a gRPC client itself.
//!
//! `run.rs` explains the torture, which `upgrade.rs` reuses. `compare_etcd`, `compare_faults`,
//! `scale.rs` and `backup_cost.rs` measure. `moving` tries the move from a running etcd.

mod background;
mod backup_cost;
mod campaign;
mod compare_etcd;
mod compare_faults;
mod connection;
mod corrupt;
mod damage;
mod disks;
mod fault;
mod incident;
mod journal;
mod judge;
mod lease_holder;
mod moving;
mod nemesis;
mod network;
mod patience;
mod probes;
mod proxy;
mod quota;
mod read_errors;
mod replay;
mod report;
mod reshaper;
mod run;
mod scale;
mod shards;
mod stop_flag;
mod store_damage;
mod stranger;
mod supervisor;
mod sweep;
mod testbed;
mod upgrade;
mod users;
mod waiting;
mod watcher;
mod workload;

use clap::Parser;

/// Tests and measures real clusters under load
#[derive(Parser)]
#[command(bin_name = "cargo xtask", args_override_self = true)]
enum Command {
    BackupCost(backup_cost::BackupCost),
    CompareEtcd(compare_etcd::CompareEtcd),
    CompareFaults(compare_faults::CompareFaults),
    Move(moving::Move),
    Scale(scale::Scale),
    Torture(run::Torture),
    Upgrade(upgrade::Upgrade),
}

/// The clients share one thread, so that the journal has their events in order.
#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    match Command::parse() {
        Command::BackupCost(command) => command.run().await,
        Command::CompareEtcd(command) => command.run().await,
        Command::CompareFaults(command) => command.run(),
        Command::Move(command) => command.run().await,
        Command::Scale(command) => command.run().await,
        Command::Torture(command) => command.run().await,
        Command::Upgrade(command) => command.run().await,
    }
}
