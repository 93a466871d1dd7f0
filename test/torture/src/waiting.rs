//! Waits for conditions, commands and members without blocking the thread of clients and relays.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use synod_test_cluster::{Cluster, Member, POLL, Signal};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

/// Whatever takes longer hangs.
pub const WAIT_MAX: Duration = Duration::from_secs(90);
/// Many attempts start a program, so they must not be too frequent.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// In this time etcd hands its leadership over. It would then wait for its clients' streams.
const STOP_WAIT_MAX: Duration = Duration::from_secs(1);

/// Repeats an attempt until it succeeds.
pub async fn until<T>(what: &str, mut attempt: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut last = anyhow!("no attempt has ended");
    let repeating = async {
        loop {
            match attempt().await {
                Ok(result) => return result,
                Err(error) => last = error,
            }
            sleep(RETRY_PAUSE).await;
        }
    };
    let result = timeout(WAIT_MAX, repeating).await;
    result.map_err(|_| last.context(format!("expected {what} within {WAIT_MAX:?}")))
}

/// Runs a command, and returns its output. If it fails, the error has both of its outputs.
pub async fn output(command: &mut Command) -> anyhow::Result<String> {
    let words: Vec<_> = command.as_std().get_args().take(2).map(|word| word.to_string_lossy()).collect();
    let shown = words.join(" ");
    let ended = timeout(WAIT_MAX, command.kill_on_drop(true).output()).await;
    let ended = ended.with_context(|| format!("`{shown}` hangs"))??;
    let [text, errors] = [&ended.stdout, &ended.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(ended.status.success(), "`{shown}` ended with {}:\n{text}{errors}", ended.status);
    Ok(text.into_owned())
}

/// Demands that a command has failed with these words.
pub fn refused(result: anyhow::Result<String>, words: &str) -> anyhow::Result<()> {
    let text = match result {
        Ok(text) => bail!("expected a failure with {words:?}, found a success:\n{text}"),
        Err(error) => format!("{error:#}"),
    };
    let line = text.lines().skip(1).find(|line| line.contains(words));
    println!("  as expected: {}", line.with_context(|| format!("expected {words:?}, but {text}"))?.trim());
    Ok(())
}

/// Starts the members that are down, and waits until all are ready.
pub async fn start(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.down().into_iter().try_for_each(|index| cluster.start(index))?;
    until("ready members", async || {
        let alive = cluster.check_alive();
        ensure!(alive.is_err() || cluster.members.iter().all(Member::is_ready), "{}", cluster.log_tails());
        Ok(alive)
    })
    .await?
}

/// Stops a member as a service manager does: with SIGTERM, and later with SIGKILL.
pub async fn stop(member: &mut Member) -> anyhow::Result<()> {
    member.process.as_ref().context("only a running member can be stopped")?.signal(Signal::TERM)?;
    let exiting = async {
        while member.exit_status().is_none() {
            sleep(POLL).await;
        }
    };
    let _ = timeout(STOP_WAIT_MAX, exiting).await;
    member.kill();
    Ok(())
}
