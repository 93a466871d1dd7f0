//! `synod defrag` for members that run: releases the disk space of compacted history.

use std::time::Instant;

use synod_api::etcdserverpb::DefragmentRequest;
use synod_cli_support::progress::show_while;
use synod_cli_support::{Exit, Failure};
use synod_client::{self as client, Repeat};

use super::endpoint::{Missing, all_members};
use super::{Context, block_on};

/// Defragments the endpoints, or all members, one after the other. It continues after a failure.
pub fn run(context: &Context, is_whole_cluster: bool) -> Result<Exit, Failure> {
    let mut client = context.client()?;
    if is_whole_cluster {
        client = block_on(all_members(context, &client))?;
    }
    let mut printer = context.printer();
    // `missing` reports the endpoints that fail, and derives the exit code from their number.
    let mut missing = Missing::default();
    for (name, member) in client.each() {
        let send = async |channel| client::maintenance(channel).defragment(DefragmentRequest {}).await;
        let began = Instant::now();
        let how_far = || format!("Defragmenting {name}: {:.0?}", began.elapsed());
        match block_on(show_while(how_far, member.call_patiently(Repeat::Allowed, send))) {
            Ok(_) => printer.line(format_args!("Finished defragmenting etcd member[{name}]"))?,
            Err(failure) => missing.note("defragment", &format!("etcd member[{name}]"), failure),
        }
    }
    Ok(missing.exit(&client))
}
