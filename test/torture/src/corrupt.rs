//! `--corrupt`: starts a member on damaged files. It must serve the right data, or none.
//!
//! For each case one member of a filled cluster is killed, its data directory is copied, the
//! directory is damaged, and the member is started on it. If it serves, its history, keys and hash
//! must equal those of the other members. Synod must not exit: it repairs the file, or recovers
//! from the other two. etcd may exit, and is then restarted on the copy and must catch up.
//!
//! Each case begins when all members have all entries, so that whatever the member loses, for
//! example by a truncated log, is still on a majority. (Damage can make etcd forget what it has
//! acknowledged. Then it may lag until another member leads; that is reported, and what it serves
//! meanwhile is checked.)

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use synod_api::etcdserverpb as wire;
use synod_check::etcd::Change;
use synod_check::specification::key_value::Request;
use synod_load::Rng;
use synod_load::convert::signed;
use synod_test_cluster::{Cluster, POLL, ServerKind, Signal};

use crate::connection::Connection;
use crate::damage::{Cases, Damage, cases, copy_directory};
use crate::journal::Shared;
use crate::replay::Replay;
use crate::watcher::history_of;
use crate::workload::{Outcome, Worker};

/// Index of the member whose files are damaged.
const VICTIM: usize = 2;
/// Writes before the first case.
const WRITES: u64 = 400;
/// The size of some of their values: enough for the value files.
const LARGE_VALUE_BYTES: usize = 5_000;
/// Number of cases.
const CASES: usize = 32;
/// How long the member may take to serve or to refuse.
const DECISION_MAX: Duration = Duration::from_secs(20);
/// How long a member may take to send its history.
const HISTORY_MAX: Duration = Duration::from_secs(15);
/// What Synod logs at the beginning and at the end of a recovery.
const RECOVERING: &str = "recovering: this member has lost data";
const CAUGHT_UP: &str = "has caught up, and votes and serves clients again";

/// The result of a case.
#[derive(Debug)]
enum End {
    /// It exited with this message.
    Refused(String),
    /// It served the right data.
    Recovered,
    /// It served, but refused to read the damaged data.
    RefusedReads(String),
    /// It served the right data up to this revision, and did not catch up.
    Behind(u64),
}

/// Runs all cases.
pub async fn run(mut cluster: Cluster, seed: u64, kind: ServerKind) -> anyhow::Result<()> {
    let mut rng = Rng::new(seed, 1);
    let shared = Shared::new(cluster.endpoints());
    let mut writer = Worker::new(&shared, Rng::new(seed, 2));
    let mut until = fill(&mut writer, &mut rng).await?;
    agreed_history(&cluster, &[0, 1, VICTIM], until).await?;
    // After a restart its store has tables and value files to damage.
    cluster.stop(VICTIM, Signal::TERM)?;
    cluster.start(VICTIM)?;
    agreed_history(&cluster, &[0, 1, VICTIM], until).await?;

    let data = cluster.members[VICTIM].data.clone();
    let whole = data.with_extension("whole");
    let (mut refused, mut recovered) = (0, 0);
    for number in 0..CASES {
        cluster.members[VICTIM].kill();
        copy_directory(&data, &whole)?;
        // The files change while the member runs.
        let Cases { log, store } = cases(&whole, &mut rng)?;
        let list = if store.is_empty() || (number % 2 == 0 && !log.is_empty()) { log } else { store };
        ensure!(!list.is_empty(), "there is nothing to damage in {}", whole.display());
        let case = &list[rng.index(list.len())];
        until = write(&mut writer, "between").await?;
        let expected = agreed_history(&cluster, &[0, 1], until).await?;
        let end = try_case(&mut cluster, case, &expected).await;
        let end = end.with_context(|| format!("{case}; {}", cluster.members[VICTIM].log_tail()))?;
        match &end {
            End::Refused(message) => println!("{case}: refused\n    {message}"),
            End::RefusedReads(message) => println!("{case}: refuses to read: {message}"),
            End::Behind(revision) => {
                println!("{case}: right up to revision {revision}, but does not catch up")
            }
            End::Recovered => println!("{case}: recovered"),
        }
        refused += usize::from(matches!(end, End::Refused(_)));
        recovered += usize::from(matches!(end, End::Recovered));
        let is_repaired = matches!(end, End::Recovered);
        ensure!(is_repaired || kind != ServerKind::Synod, "{case}: the member is not repaired: {end:?}");
        if !is_repaired {
            cluster.members[VICTIM].kill();
            copy_directory(&whole, &data)?;
            cluster.start(VICTIM)?;
        }
        agreed_history(&cluster, &[0, 1, VICTIM], until).await?;
    }
    until = write(&mut writer, "end").await?;
    agreed_history(&cluster, &[0, 1, VICTIM], until).await?;
    println!(
        "\n{CASES} cases: {refused} refused at the start, {recovered} recovered; no wrong data was served"
    );
    ensure!(recovered > 0, "expected recoveries");
    Ok(())
}

/// Writes and deletes keys. Returns the last revision.
pub async fn fill(writer: &mut Worker, rng: &mut Rng) -> anyhow::Result<u64> {
    for number in 0..WRITES {
        let key = format!("fill/{:03}", rng.below(WRITES / 4));
        let value = if rng.percent(10) {
            (0..LARGE_VALUE_BYTES).map(|_| char::from(b'a' + rng.below(26) as u8)).collect()
        } else {
            number.to_string()
        };
        let request = if rng.percent(20) { Request::delete(key) } else { Request::put(key, value) };
        let outcome = writer.perform(request).await;
        ensure!(matches!(outcome, Outcome::Answered(_)), "a healthy cluster refused a write: {outcome:?}");
    }
    write(writer, "filled").await
}

/// Writes one key. Returns the revision.
pub async fn write(writer: &mut Worker, key: &str) -> anyhow::Result<u64> {
    const ATTEMPTS_MAX: usize = 200;
    for _ in 0..ATTEMPTS_MAX {
        if let Outcome::Answered(answer) = writer.put(key).await {
            return Ok(answer.revision);
        }
    }
    bail!("a majority of healthy members accepted no write")
}

/// The history up to `until`, which the given members must agree on.
pub async fn agreed_history(cluster: &Cluster, members: &[usize], until: u64) -> anyhow::Result<Vec<Change>> {
    let mut agreed: Option<Vec<Change>> = None;
    for &index in members {
        let member = &cluster.members[index];
        let began = Instant::now();
        // A member that was just started does not serve yet.
        let history = loop {
            match history_of(Connection::open(&member.endpoint()), 1, until, HISTORY_MAX).await {
                Err(_) if began.elapsed() < DECISION_MAX => tokio::time::sleep(POLL).await,
                history => {
                    break history.with_context(|| format!("{} does not send its history", member.name))?;
                }
            }
        };
        if agreed.as_ref().is_some_and(|agreed| *agreed != history) {
            bail!("{} has a different history than the others", member.name);
        }
        agreed = Some(history);
    }
    agreed.context("there is a member")
}

/// Starts the member on damaged files and waits for the result.
async fn try_case(cluster: &mut Cluster, case: &Damage, expected: &[Change]) -> anyhow::Result<End> {
    let data = cluster.members[VICTIM].data.clone();
    case.apply(&data)?;
    cluster.start(VICTIM)?;
    let began = Instant::now();
    loop {
        let member = &mut cluster.members[VICTIM];
        if let Some(end) = refusal(member)? {
            return Ok(end);
        }
        // A member that recovers says that it is ready a moment before it serves.
        let output = member.output();
        if member.is_ready() && (!output.contains(RECOVERING) || output.contains(CAUGHT_UP)) {
            break;
        }
        if began.elapsed() > DECISION_MAX {
            bail!("the member neither served nor refused within {DECISION_MAX:?}");
        }
        tokio::time::sleep(POLL).await;
    }
    let until = expected.last().map_or(1, |change| change.revision);
    let endpoint = cluster.members[VICTIM].endpoint();
    let found = match history_of(Connection::open(&endpoint), 1, until, HISTORY_MAX).await {
        Ok(found) => found,
        // It may find the damage when it reads, and exit then.
        Err(error) => {
            if let Some(end) = refusal(&mut cluster.members[VICTIM])? {
                return Ok(end);
            }
            return prefix(&endpoint, expected, &error).await;
        }
    };
    ensure!(found == expected, "the member SERVED WRONG DATA: its history is not that of the others");
    loop {
        match same_keys_and_hash(cluster, until).await {
            // The damage may be in a block that the history does not need, and is repaired now.
            Err(error) if error.is::<tonic::Status>() && began.elapsed() < 2 * DECISION_MAX => {
                tokio::time::sleep(POLL).await
            }
            compared => return compared.map(|()| End::Recovered),
        }
    }
}

/// Compares the keys of a member that lags with the history of the others.
async fn prefix(endpoint: &str, expected: &[Change], error: &anyhow::Error) -> anyhow::Result<End> {
    let (revision, found) = match Connection::open(endpoint).await?.all_keys(0).await {
        Ok(found) => found,
        Err(status) => return Ok(End::RefusedReads(format!("{}; {error:#}", status.message()))),
    };
    let mut state = Replay::default();
    expected.iter().filter(|change| change.revision <= revision).for_each(|change| state.apply(change));
    if !state.pairs().eq(&found) {
        bail!("the member SERVED WRONG DATA: its keys at revision {revision} differ from the others'");
    }
    Ok(End::Behind(revision))
}

/// Its message, if the member has exited.
fn refusal(member: &mut synod_test_cluster::Member) -> anyhow::Result<Option<End>> {
    let Some(status) = member.exit_status() else {
        return Ok(None);
    };
    if member.output().contains("panicked at") {
        bail!("the member panicked");
    }
    ensure!(!status.success(), "the member ended as if nothing were wrong");
    Ok(Some(End::Refused(member.last_line())))
}

/// Compares the member's keys and hash with another member's.
async fn same_keys_and_hash(cluster: &Cluster, until: u64) -> anyhow::Result<()> {
    let mut answers = Vec::new();
    for index in [0, VICTIM] {
        let mut connection = Connection::open(&cluster.members[index].endpoint()).await?;
        let ((_, keys), revision) = (connection.all_keys(until).await?, signed(until));
        let hash = connection.maintenance.hash_kv(wire::HashKvRequest { revision }).await?.into_inner().hash;
        answers.push((keys, hash));
    }
    if answers[0] != answers[1] {
        bail!("the member SERVED WRONG DATA: its keys or its hash are not those of the others");
    }
    Ok(())
}
