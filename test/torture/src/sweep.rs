//! `--sweep`: damages every kind of file in every way, and compares all that is served with a
//! model.
//!
//! The model is the history of the cluster before the damage. Each case begins with copies of the
//! same stopped members.
//! - **One of three** and **all three** must serve the whole history and all keys, take a write,
//!   and have the same hash, without any command. At all three the damage is at different places.
//! - **A single member** serves nothing wrong, and a start that it refuses changes nothing. Only
//!   damage to a table, a value file or the log may cost anything. `salvage` always saves a
//!   snapshot. It says what that lacks, or the hash is that of the sound one.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use synod_api::etcdserverpb as wire;
use synod_check::etcd::Change;
use synod_check::specification::key_value::{Pair, Request};
use synod_load::Rng;
use synod_load::convert::{pairs, signed};
use synod_test_cluster::{Cluster, POLL, Place, Program, Signal};

use crate::connection::Connection;
use crate::corrupt::{agreed_history, fill, write};
use crate::damage::{Damage, Harm, copy_directory, files_below, used_bytes};
use crate::journal::Shared;
use crate::replay::Replay;
use crate::workload::Worker;

/// The cases for each number of members in the short form.
const SHORT_CASES: usize = 6;
/// These make one table so large that its quarters have other blocks.
const BULK_KEYS: usize = 300;
const BULK_VALUE_BYTES: usize = 800;
/// How long members may take to serve all their data again.
const REPAIR_MAX: Duration = Duration::from_secs(40);

/// The ways of damage at an offset. The first two leave the rest of the file.
const HARMS: [fn(u64) -> Harm; 4] = [
    |offset| Harm::Flip { offset, bit: offset % 8 },
    |offset| Harm::Zero { offset },
    |offset| Harm::Cut { offset },
    |_| Harm::Remove,
];

/// A kind of file, a way of damage, and whether all members have it.
type Case = (String, usize, bool);

/// Runs the cases with three members, and then with one.
pub async fn run(program: &Program, directory: &Path, seed: u64, is_short: bool) -> anyhow::Result<()> {
    let mut rng = Rng::new(seed, 1);
    println!("seed {seed}");
    for size in [3, 1] {
        let directory = directory.join(format!("of-{size}"));
        fs::create_dir(&directory)?;
        let mut cluster = Cluster::new(program, &directory, Place::on_loopback(size)?);
        let model = prepare(&mut cluster, seed, &mut rng).await?;
        let (mut cases, (_, hash)) = (cases(&cluster)?, salvage(&cluster)?);
        while is_short && cases.len() > SHORT_CASES {
            cases.swap_remove(rng.index(cases.len()));
        }
        for case in &cases {
            let damage = inflict(&mut cluster, case, &mut rng)?;
            let end = match size {
                1 => judge_single(&mut cluster, case, (&model, hash.as_deref())).await,
                _ => judge_cluster(&mut cluster, &model).await.map(|()| "whole".to_owned()),
            };
            println!("{damage}: {}", end.with_context(|| format!("{damage}; {}", cluster.log_tails()))?);
        }
        println!("{} cases with {size} member(s) have passed", cases.len());
    }
    Ok(())
}

/// Fills the members, and keeps a copy of each. Returns their history.
async fn prepare(cluster: &mut Cluster, seed: u64, rng: &mut Rng) -> anyhow::Result<Vec<Change>> {
    let (shared, all) = (Shared::new(cluster.endpoints()), cluster.present());
    let mut model = Vec::<Change>::new();
    // Each stop makes a table and a value file. After the kill, only the logs have the last writes.
    for signal in [Signal::TERM, Signal::TERM, Signal::KILL] {
        cluster.start_all()?;
        let mut writer = Worker::new(&shared, Rng::new(seed, 2));
        for key in (0..BULK_KEYS).filter(|_| model.is_empty()) {
            let value =
                String::from_iter((0..BULK_VALUE_BYTES).map(|_| char::from(b'a' + rng.below(26) as u8)));
            writer.perform(Request::put(format!("bulk/{key}"), value)).await;
        }
        model = agreed_history(cluster, &all, fill(&mut writer, rng).await?).await?;
        all.iter().try_for_each(|member| cluster.stop(*member, signal))?;
    }
    // The reserve is large and has no content. Each start makes a new one.
    cluster.members.iter().for_each(|it| _ = fs::remove_file(it.data.join("member/reserve")));
    cluster.members.iter().try_for_each(|it| copy_directory(&it.data, &it.data.with_extension("whole")))?;
    Ok(model)
}

/// The files of a data directory by their kinds, which are their paths without the numbers.
fn kinds(data: &Path) -> anyhow::Result<BTreeMap<String, Vec<PathBuf>>> {
    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    for file in files_below(data)? {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let is_segment = name.ends_with(".wal");
        let name =
            if is_segment { "wal".to_owned() } else { name.replace(|it: char| it.is_ascii_digit(), "") };
        kinds.entry(file.with_file_name(format!("{name}*")).display().to_string()).or_default().push(file);
    }
    Ok(kinds)
}

fn cases(cluster: &Cluster) -> anyhow::Result<Vec<Case>> {
    let mut cases = Vec::new();
    let data = &cluster.members[0].data;
    for (kind, files) in kinds(data)? {
        if files.iter().all(|file| used_bytes(&data.join(file)).is_ok_and(|used| used == 0)) {
            // An empty file can only be removed.
            cases.push((kind, HARMS.len() - 1, true));
            continue;
        }
        cases.extend((0..HARMS.len()).map(|harm| (kind.clone(), harm, false)));
        // Files that are cut or removed everywhere have no sound copy.
        cases.extend((0..2).filter(|_| cluster.members.len() > 1).map(|harm| (kind.clone(), harm, true)));
    }
    Ok(cases)
}

/// Puts the copies back, and damages them. Returns the words for the damage.
fn inflict(
    cluster: &mut Cluster,
    (kind, harm, is_everywhere): &Case,
    rng: &mut Rng,
) -> anyhow::Result<String> {
    let (size, choice, mut words) = (cluster.members.len(), rng.index(1 << 16), Vec::new());
    for (rank, member) in cluster.members.iter_mut().enumerate() {
        member.kill();
        copy_directory(&member.data.with_extension("whole"), &member.data)?;
        let files = kinds(&member.data)?.remove(kind).filter(|_| *is_everywhere || rank == choice % size);
        let Some(mut files) = files else { continue };
        files.sort_by_cached_key(|file| std::cmp::Reverse(used_bytes(&member.data.join(file)).ok()));
        if *is_everywhere && *harm == 0 && kind.ends_with("wal*") {
            // The entries of the newest segment are in no store.
            files.retain(|file| used_bytes(&member.data.join(file)).is_ok_and(|used| used > 0));
            files.sort_by(|one, other| other.cmp(one));
        }
        let file = files.swap_remove(if *is_everywhere { 0 } else { choice / size % files.len() });
        let used = used_bytes(&member.data.join(&file))?;
        let offset = if *is_everywhere {
            used * rank as u64 / 4 + rng.below(1 + used / 20)
        } else {
            rng.below(used.max(1))
        };
        let damage = Damage { file, harm: if used == 0 { Harm::Remove } else { HARMS[*harm](offset) } };
        damage.apply(&member.data)?;
        words.push(format!("{}: {damage}", member.name));
    }
    Ok(words.join("; "))
}

async fn judge_cluster(cluster: &mut Cluster, model: &[Change]) -> anyhow::Result<()> {
    cluster.start_all()?;
    let (all, until) = (cluster.present(), model.last().map_or(1, |change| change.revision));
    ensure!(agreed_history(cluster, &all, until).await? == model, "the history is WRONG");
    let shared = Shared::new(cluster.endpoints());
    let last = write(&mut Worker::new(&shared, Rng::new(until, 2)), "after").await?;
    ensure!(last > until, "the revision has gone back from {until} to {last}");
    let (mut hashes, began) = (Vec::new(), Instant::now());
    while hashes.len() < all.len() {
        match keys_and_hash(&cluster.members[hashes.len()].endpoint(), until, model).await {
            Err(error) if error.is::<tonic::Status>() && began.elapsed() < REPAIR_MAX => {
                tokio::time::sleep(POLL).await
            }
            hash => hashes.push(hash?),
        }
    }
    ensure!(hashes.iter().all(|hash| *hash == hashes[0]), "the hashes differ: {hashes:?}");
    cluster.check_alive()
}

/// Compares the keys of a member with the model, and returns its hash.
async fn keys_and_hash(endpoint: &str, until: u64, model: &[Change]) -> anyhow::Result<u32> {
    let mut connection = Connection::open(endpoint).await?;
    ensure!(state_of(model).pairs().eq(&connection.all_keys(until).await?.1), "the keys are WRONG");
    Ok(connection
        .maintenance
        .hash_kv(wire::HashKvRequest { revision: signed(until) })
        .await?
        .into_inner()
        .hash)
}

fn state_of(model: &[Change]) -> Replay {
    let mut state = Replay::default();
    model.iter().for_each(|change| state.apply(change));
    state
}

/// Returns the words for what damage to a file of this kind has cost. `hash` is that of a salvage
/// without damage.
async fn judge_single(
    cluster: &mut Cluster,
    (kind, harm, _): &Case,
    (model, hash): (&[Change], Option<&str>),
) -> anyhow::Result<String> {
    let data = cluster.members[0].data.clone();
    let content = || {
        let read = |file: PathBuf| Ok((fs::read(data.join(&file))?, file));
        files_below(&data)?.into_iter().filter(|file| !file.ends_with("LOCK")).map(read).collect()
    };
    let before: anyhow::Result<Vec<_>> = content();
    let unreadable = match cluster.start_all() {
        Ok(_) => Some(unreadable_keys(cluster, model).await?),
        Err(error) => {
            let member = &mut cluster.members[0];
            ensure!(member.exit_status().is_some() && !member.output().contains("panicked at"), error);
            ensure!(content()? == before?, "the start has failed, and changed the directory");
            None
        }
    };
    cluster.members[0].kill();
    let (text, saved) = salvage(cluster)?;
    let is_all = text.contains("Nothing was left out");
    let has_all_keys = text.starts_with(&format!("Saved {} keys", state_of(model).pairs().count()));
    ensure!(!is_all || (has_all_keys && saved.as_deref() == hash), "the salvage is WRONG: {text}");
    ensure!(saved.is_some(), "the salvage has failed: {text}");
    let is_flip = *harm == 0 && kind.ends_with("tables/*");
    ensure!(is_all || !is_flip, "a flipped bit in a table has cost data: {text}");
    let has_content = ["1/tables/*", "values/*", "wal/wal*"].iter().any(|it| kind.ends_with(it));
    ensure!(has_content || (unreadable == Some(0) && is_all), "it has cost {unreadable:?} keys; {text}");
    let served =
        unreadable.map_or("it refuses to start".to_owned(), |keys| format!("{keys} keys cannot be read"));
    Ok(format!("{served}; {}", text.lines().take(2).collect::<Vec<_>>().join("; ")))
}

/// Salvages the first member. Returns what the command says, and the hash of its snapshot.
fn salvage(cluster: &Cluster) -> anyhow::Result<(String, Option<String>)> {
    let (data, command) = (&cluster.members[0].data, || Command::new(&cluster.members[0].program.path));
    let output = data.with_extension("db");
    let said = command().arg("salvage").arg(data).arg("--output").arg(&output).output()?;
    let text = String::from_utf8(if said.status.success() { said.stdout } else { said.stderr })?;
    let hashed = command().arg("hashkv").arg(&output).output()?;
    let is_saved = fs::remove_file(output).is_ok();
    ensure!([said.status, hashed.status].map(|it| it.success()) == [is_saved; 2], "{text}");
    ensure!(!text.contains("panicked at"), "{text}");
    Ok((text, is_saved.then(|| String::from_utf8_lossy(&hashed.stdout).into_owned())))
}

/// Whether a replay has put a lost key again, which cannot know its creation and its version.
fn is_created_anew(found: &Pair, expected: &Pair) -> bool {
    let as_expected =
        Pair { create_revision: expected.create_revision, version: expected.version, ..found.clone() };
    as_expected == *expected
        && found.create_revision > expected.create_revision
        && found.version < expected.version
}

/// Reads each key of the model. Returns how many reads have failed because of the damage.
async fn unreadable_keys(cluster: &mut Cluster, model: &[Change]) -> anyhow::Result<usize> {
    let (mut connection, mut failed) = (Connection::open(&cluster.members[0].endpoint()).await?, 0);
    for pair in state_of(model).pairs() {
        let request = wire::RangeRequest { key: pair.key.to_vec().into(), ..Default::default() };
        match connection.kv.range(request).await {
            Ok(found) => {
                let found = pairs(found.into_inner().kvs);
                let has_lost_keys = || cluster.members[0].output().contains("the disk has lost the keys");
                let is_right = |it: &Pair| it == pair || (is_created_anew(it, pair) && has_lost_keys());
                ensure!(matches!(&found[..], [it] if is_right(it)), "{found:?} is WRONG: expected {pair:?}");
            }
            Err(status) if status.message().contains("is damaged") => failed += 1,
            Err(status) => bail!("a read has failed: {status}"),
        }
    }
    cluster.check_alive().map(|()| failed)
}
