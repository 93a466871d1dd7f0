//! The flags of `synod backup run`, and the settings that follow from them and from the line.

use std::path::PathBuf;
use std::time::Duration;

use synod_cli_support::Failure;
use synod_client::moment::{parse_period, period_words};

use crate::catalogue::Line;
use crate::encryption;

const KEEP_DEFAULT: Duration = Duration::from_secs(7 * 86_400);

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// A directory, or s3://BUCKET/PREFIX
    pub target: PathBuf,
    /// How far back a restore must reach. Older files are removed [default: as before, or 7d]
    #[arg(long, value_name = "PERIOD", value_parser = keep)]
    keep: Option<Keep>,
    /// The time between two writes of changes
    #[arg(long, default_value = "1s", value_name = "PERIOD", value_parser = period)]
    pub every: Duration,
    /// The longest time between two snapshots. Many changes bring the next one forward
    #[arg(long, default_value = "24h", value_name = "PERIOD", value_parser = period)]
    pub snapshot_every: Duration,
    /// The time between two hashes of the cluster, which `backup verify` compares
    #[arg(long, default_value = "1h", value_name = "PERIOD", value_parser = period)]
    pub hash_every: Duration,
    /// Encrypt for this public key of age. May be given several times
    #[arg(long, value_name = "KEY")]
    pub encrypt_to: Vec<String>,
    /// Go on in plain text, although the backup has been encrypted so far
    #[arg(long, conflicts_with = "encrypt_to")]
    no_encryption: bool,
    /// Begin a new line of history, although the target has the backup of another cluster
    #[arg(long)]
    pub new_line: bool,
    /// Keep the writer's metrics in this file, for the textfile collector of node_exporter
    #[arg(long, value_name = "FILE")]
    pub metrics_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug)]
struct Keep {
    period: Duration,
    /// Whether it was written like `6m`, which other tools read as six months.
    may_mean_months: bool,
}

fn keep(text: &str) -> Result<Keep, String> {
    let may_mean_months = text.strip_suffix('m').is_some_and(|number| number.parse::<u32>().is_ok());
    Ok(Keep { period: period(text)?, may_mean_months })
}

fn period(text: &str) -> Result<Duration, String> {
    let limits = Duration::from_millis(10)..=Duration::from_secs(100 * 365 * 86_400);
    let period = parse_period(text)?;
    if !limits.contains(&period) {
        return Err("expected at least 10ms, and at most 100 years".to_owned());
    }
    Ok(period)
}

impl Arguments {
    /// The period to keep. `former` is the line that the cluster has written, or has come from.
    pub fn keep(&self, former: Option<&Line>) -> Result<Duration, Failure> {
        let stored = former.and_then(Line::settings).map(|it| Duration::from_millis(it.keep_millis));
        let Some(Keep { period, may_mean_months }) = self.keep else {
            return Ok(stored.unwrap_or(KEEP_DEFAULT));
        };
        let minutes = period.as_secs() / 60;
        // A shorter period deletes files, so it is refused if it may be a misunderstanding.
        match stored.filter(|stored| period < *stored).map(period_words) {
            Some(longer) if may_mean_months => {
                return Err(Failure::usage(format!(
                    "--keep {minutes}m means minutes, and the backup keeps {longer} so far: write \
                     {minutes}min, or {}d for months",
                    minutes * 31
                )));
            }
            Some(longer) => {
                tracing::warn!("the backup now keeps {} instead of {longer}", period_words(period))
            }
            None if may_mean_months => tracing::warn!("--keep {minutes}m means minutes, not months"),
            None => {}
        }
        Ok(period)
    }

    /// The fingerprint of the public keys; 0 without encryption. Fails if `former` is encrypted and
    /// no flag says how to go on, because a forgotten flag must not put secrets into the target.
    pub fn keys(&self, former: Option<&Line>) -> Result<u64, Failure> {
        if self.encrypt_to.is_empty() && !self.no_encryption && former.is_some_and(Line::is_encrypted) {
            return Err(Failure::usage(
                "the backup is encrypted: give --encrypt-to again, or --no-encryption to go on in plain text",
            ));
        }
        Ok(encryption::fingerprint(&self.encrypt_to))
    }
}
