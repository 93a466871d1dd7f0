//! `cargo xtask services`: chrony, MIT Kerberos and Java judge `synod ntp`, `synod kdc` and the
//! database's logins with tickets. Every program runs on loopback, in a temporary directory, and
//! none may set the clock.

mod bench;
mod java;
mod kdc;
mod ntp;
mod ntp_defaults;
mod stage;
mod tickets;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::ensure;
use synod_test_cluster::{Program, ServerKind};

use stage::Stage;

type Check = fn(&Stage) -> anyhow::Result<String>;

/// Each check returns what it has seen.
const CHECKS: &[(&str, Check)] = &[
    ("ntp: keys in both directions", ntp::both_directions),
    ("ntp: the first time by default", ntp_defaults::first_time),
    ("ntp: a falseticker", ntp::falseticker),
    ("ntp: three strata", ntp::strata),
    ("ntp: the bound on the error", ntp::bound),
    ("ntp: limits and wrong packets", ntp::limits),
    ("kdc: tickets of every type", kdc::tickets),
    ("kdc: refusals", kdc::refusals),
    ("kdc: wrong packets, and secrets", kdc::wrong_packets),
    ("kdc: two servers and a kill", kdc::cluster),
    ("kdc: Java and a test realm", java::test_realm),
    ("kdc: Java and a stored realm", java::limits),
    ("database: tickets of synod kdc", tickets::of_synod),
    ("database: tickets of MIT", tickets::of_mit),
];
const BENCHMARKS: &[(&str, Check)] =
    &[("ntp: CPU time", bench::ntp), ("kdc: CPU time", bench::kdc), ("ntp: drift", ntp_defaults::drift)];

/// Check NTP against chrony, and Kerberos against MIT's programs and Java
#[derive(clap::Args)]
pub struct Services {
    /// The program; built from this tree if it is not named
    #[arg(long, value_name = "PROGRAM")]
    program: Option<PathBuf>,
    /// Measure both servers beside chronyd and krb5kdc instead
    #[arg(long)]
    bench: bool,
    /// Only the checks whose name contains this
    #[arg(long, default_value = "")]
    only: String,
}

impl Services {
    /// Runs the command.
    pub fn run(self) -> anyhow::Result<()> {
        let profile = if self.bench { "--release" } else { "" };
        let program =
            Program::find_or_build(ServerKind::Synod, self.program, profile)?.path.canonicalize()?;
        let all = if self.bench { BENCHMARKS } else { CHECKS };
        let chosen: Vec<_> = all.iter().filter(|(name, _)| name.contains(&self.only)).collect();
        ensure!(!chosen.is_empty(), "no check has {:?} in its name", self.only);
        let mut failed = 0;
        for (name, check) in &chosen {
            let (stage, began) = (Stage::new(&program)?, Instant::now());
            match check(&stage) {
                Ok(seen) => println!("ok      {name}, {:.1} s: {seen}", began.elapsed().as_secs_f64()),
                Err(error) => {
                    println!("FAILED  {name}: {error:#}\n{}", stage.log_tails());
                    failed += 1;
                }
            }
        }
        ensure!(failed == 0, "{failed} of {} checks have failed", chosen.len());
        Ok(())
    }
}
