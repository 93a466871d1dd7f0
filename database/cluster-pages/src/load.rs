//! The route of the Load page, which adds up the traffic of all members and the sizes of the keys,
//! as `synod top` does. It needs the role root, which the members check too.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_api::load::{SizesRequest, TrafficRequest};
use synod_client::escape::unescape;
use synod_client::top::{PREFIX_BYTES_MAX, Top};
use synod_client::words::name;
use synod_web::{Answer, Error, Reply, Request, Routes};
use tonic::{Response, Status};

use super::errors::reason;
use super::login::Visitor;
use super::members::Members;

/// The longest wait for an answer of a member.
const PATIENCE: Duration = Duration::from_millis(1_500);
/// The rows of each table.
const ROWS_MAX: usize = 20;

pub struct Load(pub Arc<Members>);

impl Load {
    async fn respond(self: Arc<Self>, request: Request) -> Result<Reply, Error> {
        if request.route() != ("GET", vec!["load"]) {
            return Err(request.unknown());
        }
        let visitor = Visitor::of(&request, &self.0).await?;
        visitor.require_root()?;

        let prefix = unescape(request.parameter("prefix").unwrap_or_default()).map_err(Error::bad)?;
        let prefix = Bytes::from(prefix);
        if prefix.len() > PREFIX_BYTES_MAX {
            return Err(Error::bad(format!("expected a prefix of at most {PREFIX_BYTES_MAX} bytes")));
        }
        // The traffic of this many past seconds is shown.
        let seconds = request.number("seconds")?.unwrap_or(60);
        let asked = TrafficRequest { seconds, prefix: prefix.clone() };

        let members = self.0.list().await;
        let stub = |member| synod_client::load(self.0.connections.to(member, &visitor.token));
        let answers = members.iter().map(|member| {
            let mut stub = stub(member);
            let asked = asked.clone();
            async move { in_time(stub.traffic(asked)).await }
        });

        let mut top = Top::of(prefix.clone());
        for (member, answer) in members.iter().zip(join_all(answers).await) {
            let mut added = answer.map(|traffic| top.add_traffic(traffic));
            // Every member has its own traffic, but members are asked for sizes only until all
            // sizes are known or one member is counting them.
            if added.is_ok() && top.wants_sizes() {
                let sizes = in_time(stub(member).sizes(SizesRequest { prefix: prefix.clone() })).await;
                added = sizes.map(|sizes| top.add_sizes(sizes));
            }
            if let Err(reason) = added {
                top.missing.push((name(member), reason));
            }
        }
        Ok(Reply::json(top.to_json(ROWS_MAX)))
    }
}

impl Routes for Load {
    fn answer(self: Arc<Self>, request: Request) -> Answer {
        Box::pin(self.respond(request))
    }
}

/// Waits up to [`PATIENCE`] for a call. The error is a text for the visitor.
async fn in_time<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, String> {
    let answer = tokio::time::timeout(PATIENCE, call).await.map_err(|_| "it does not answer")?;
    answer.map(Response::into_inner).map_err(|status| reason(&status))
}
