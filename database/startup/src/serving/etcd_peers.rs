//! Finds out whether the other members of a cluster run etcd, and whether they serve.
//!
//! The answer explains a join that has failed, and keeps a forced start from creating a second
//! cluster.
//!
//! The members are asked at their peer URLs, because only those accept this member's certificate.
//! There `/members` names the cluster. Since etcd 3.5, `/downgrade/enabled` makes a linearizable
//! read, so it answers only with a leader. Neither changes anything.

use std::time::Duration;

use futures_util::future::join_all;
use synod_client::{self as client, Document, Options};
use synod_server::engine::{MemberConfig, PeerMember};

use crate::config::ServeConfig;

/// A member that takes longer to answer is skipped.
const PATIENCE: Duration = Duration::from_secs(2);

/// A running etcd member of the cluster.
struct Running<'m> {
    url: &'m str,
    has_leader: bool,
    /// The voters in its own list, which may be newer than this member's.
    voters: Vec<u64>,
    id: u64,
}

/// Another member of the cluster, which runs etcd.
pub struct OtherEtcd {
    /// Its peer URL.
    pub url: String,
    /// Whether it has a leader, or can elect one with those that run.
    pub serves: bool,
}

/// The first of these peer URLs at which an etcd answers, whatever its cluster.
pub async fn find<'u>(config: &ServeConfig, urls: &'u [String]) -> Option<&'u String> {
    let options = options(config);
    let answers = join_all(urls.iter().map(|url| members(&options, url))).await;
    urls.iter().zip(answers).find_map(|(url, answer)| answer.and(Some(url)))
}

/// Another member that runs etcd. One that serves is preferred.
pub async fn other_member(config: &ServeConfig, member: &MemberConfig) -> Option<OtherEtcd> {
    let others = member.members.iter().filter(|other| other.id != member.member_id);
    find_running(&options(config), member.cluster_id, others).await
}

fn options(config: &ServeConfig) -> Options {
    let mut options = Options::to::<String>([]);
    // Nothing secret is sent, and a false answer can only prevent the start.
    options.skip_verification = true;
    if let Some(files) = &config.peer_tls {
        let own = (files.certificate.clone(), files.private_key.clone());
        let (certificate, private_key) = files.client_pair.clone().unwrap_or(own);
        options.certificate = Some(certificate);
        options.private_key = Some(private_key);
    }
    options
}

async fn find_running(
    options: &Options,
    cluster_id: u64,
    others: impl Iterator<Item = &PeerMember>,
) -> Option<OtherEtcd> {
    let urls = others.flat_map(|other| other.urls.iter().map(|url| (other.id, url)));
    let answers = join_all(urls.map(|(id, url)| ask(options, cluster_id, id, url))).await;
    let running: Vec<Running<'_>> = answers.into_iter().flatten().collect();
    let has_majority = |etcd: &Running<'_>| {
        let runs = |voter: &&u64| running.iter().any(|etcd| etcd.id == **voter);
        etcd.voters.iter().filter(runs).count() > etcd.voters.len() / 2
    };
    let serving = running.iter().find(|etcd| etcd.has_leader || has_majority(etcd));
    let etcd = serving.or(running.first())?;
    Some(OtherEtcd { url: etcd.url.to_owned(), serves: serving.is_some() })
}

/// Asks the member `id` at one of its URLs; `None` unless an etcd of this cluster answers.
async fn ask<'m>(options: &Options, cluster_id: u64, id: u64, url: &'m str) -> Option<Running<'m>> {
    let (cluster, members) = members(options, url).await?;
    if cluster != cluster_id {
        return None;
    }
    let voters = members.iter().filter(|member| member["isLearner"] != true);
    let voters = voters.filter_map(|member| member["id"].as_u64()).collect();
    let has_leader = get(options, url, "/downgrade/enabled").await.is_some();
    Some(Running { url, has_leader, voters, id })
}

/// The id and the members of an etcd's cluster.
async fn members(options: &Options, url: &str) -> Option<(u64, Vec<serde_json::Value>)> {
    let Document { head, body, .. } = get(options, url, "/members").await?;
    let mut headers = head.lines().filter_map(|line| line.split_once(": "));
    let (_, cluster) = headers.find(|(name, _)| name.eq_ignore_ascii_case("x-etcd-cluster-id"))?;
    let cluster_id = u64::from_str_radix(cluster, 16).ok()?;
    let members = serde_json::from_str(&body).ok()?;
    Some((cluster_id, members))
}

/// The whole response, if its status is 200.
async fn get(options: &Options, url: &str, path: &str) -> Option<Document> {
    client::fetch(options, url, path, PATIENCE).await.ok().filter(|document| document.status == 200)
}

#[cfg(test)]
mod tests {
    use synod_cli_support::Exit;
    use synod_server::engine::JoinError;
    use synod_test_servers as fake;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    use super::*;

    /// The peer port of an etcd of the cluster `c1`, which has three voters and the learner 4.
    async fn etcd(id: u64, has_leader: bool) -> PeerMember {
        let (address, listener) = fake::hanging().await;
        tokio::spawn(async move {
            let mut lingering = Vec::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (mut stream, mut request) = (BufReader::new(stream), String::new());
                while stream.read_line(&mut request).await.unwrap() > "\r\n".len() {}
                let status = if has_leader || request.starts_with("GET /members ") { 200 } else { 500 };
                let members = r#"[{"id":1},{"id":2},{"id":3},{"id":4,"isLearner":true}]"#;
                let response = format!("HTTP/1.0 {status} X\r\nX-Etcd-Cluster-Id: c1\r\n\r\n{members}");
                stream.write_all(response.as_bytes()).await.unwrap();
                if id == 3 && !has_leader && status == 200 {
                    lingering.push(stream);
                }
            }
        });
        PeerMember { id, name: String::new(), urls: vec![format!("http://{address}")], addresses: Vec::new() }
    }

    // Guarantee (configuration): A member that is added to a cluster of etcd says that the two
    // cannot be mixed.
    #[tokio::test]
    async fn a_join_that_meets_an_etcd_says_so_and_is_not_repeated() {
        let config = crate::config::load_flags(&[], []).unwrap().config;
        let error = JoinError::Unreachable("no answer".to_owned());
        let other = format!("http://{}", fake::answering(b"HTTP/1.0 200 OK\r\n\r\n[]").await);
        let urls = [other, etcd(2, true).await.urls.remove(0)];
        let failure = crate::serving::explain_join(&config, &urls, &error).await;
        let message = failure.message.unwrap();
        assert!(
            message.contains(&format!("{} is an etcd", urls[1])) && !message.contains("=new"),
            "{message}"
        );
        assert_eq!(failure.exit, Exit::Usage);
        assert_eq!(crate::serving::explain_join(&config, &urls[..1], &error).await.exit, Exit::Unreachable);
    }

    #[tokio::test]
    async fn etcd_serves_with_a_leader_or_with_most_voters() {
        let options = Options::to::<String>([]);
        for (cluster, running, serves) in [
            (0xc1, &[(2, true)][..], Some(true)),
            (0xc1, &[(2, false), (3, false)], Some(true)),
            (0xc1, &[(2, false), (4, false)], Some(false)),
            (0xc2, &[(2, true), (3, true)], None),
        ] {
            let others = join_all(running.iter().map(|(id, has_leader)| etcd(*id, *has_leader))).await;
            let found = find_running(&options, cluster, others.iter()).await;
            assert_eq!(found.map(|etcd| etcd.serves), serves, "{running:?} of the cluster {cluster:x}");
        }
    }
}
