//! The users of a run with authentication: the clients' own, and a guest whose role allows few
//! keys.
//!
//! The guest requests all other keys at all machines, with and without its token. That includes
//! members that have just joined, lag or come back. Every such request must be refused.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use synod_api::authpb::{Permission, permission};
use synod_api::etcdserverpb as wire;
use synod_check::specification::key_value::{Request, Span};
use synod_load::Call;
use synod_load::Rng;
use synod_load::convert::{ends, range};
use synod_test_cluster::{POLL, READY_WAIT_MAX};

use crate::connection::{ANSWER_TIMEOUT, Login};
use crate::fault::FaultKind;
use crate::journal::Shared;
use crate::stop_flag::StopFlag;
use crate::workload::{self, Outcome, Worker};

pub const ROOT: Login = Login { name: "root", password: "r" };
/// Its role allows all keys.
pub const APPLICATION: Login = Login { name: "application", password: "a" };
pub const GUEST: Login = Login { name: "guest", password: "g" };
/// Prefix of the guest's keys.
const PREFIX: &str = "guest/";
/// A key that is written before authentication is enabled.
const OLD_KEY: &str = "before-users";
/// The value of writes that must not happen.
pub const FORBIDDEN: &str = "forbidden";

/// A client's login, if the run has authentication.
pub fn login(kinds: &[FaultKind], user: Login) -> Option<Login> {
    kinds.contains(&FaultKind::Users).then_some(user)
}

/// Adds the users, and enables authentication.
pub async fn enable(shared: &Shared) -> anyhow::Result<()> {
    let mut rng = Rng::new(0, 0);
    let written = Worker::new(shared, rng.clone()).perform(Request::put(OLD_KEY, "secret")).await;
    ensure!(matches!(written, Outcome::Answered(_)), "a new cluster accepts no write: {written:?}");
    let mut connection = shared.connect_to_any(&mut rng).await?;
    let auth = &mut connection.auth;
    for Login { name, password } in [ROOT, APPLICATION, GUEST] {
        let (name, password) = (name.to_owned(), password.to_owned());
        let request = wire::AuthUserAddRequest { name, password, ..Default::default() };
        let began = Instant::now();
        // A member refuses this until it knows that all members support users.
        while let Err(status) = auth.user_add(request.clone()).await {
            ensure!(began.elapsed() < READY_WAIT_MAX, "a user cannot be added: {status}");
            tokio::time::sleep(POLL).await;
        }
    }
    for (role, span) in [(APPLICATION.name, Span::everything()), (GUEST.name, Span::prefix(PREFIX))] {
        auth.role_add(wire::AuthRoleAddRequest { name: role.to_owned() }).await?;
        let (key, range_end) = ends(&span);
        let perm = Permission { perm_type: permission::Type::Readwrite.into(), key, range_end };
        let request = wire::AuthRoleGrantPermissionRequest { name: role.to_owned(), perm: Some(perm) };
        auth.role_grant_permission(request).await?;
    }
    for (user, role) in [("root", "root"), (APPLICATION.name, APPLICATION.name), (GUEST.name, GUEST.name)] {
        let request = wire::AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
        auth.user_grant_role(request).await?;
    }
    auth.auth_enable(wire::AuthEnableRequest {}).await.context("cannot enable authentication")?;
    Ok(())
}

/// The guest.
#[derive(Debug)]
pub struct Guest {
    shared: Shared,
    /// Endpoints of all machines, also of those that are not members at present.
    machines: Vec<String>,
    rng: Rng,
}

impl Guest {
    pub fn new(shared: Shared, machines: Vec<String>, rng: Rng) -> Self {
        Self { shared: shared.as_user(Some(GUEST)), machines, rng }
    }

    /// Sends permitted and forbidden requests until `stop` is set. The pauses between them are
    /// multiplied by `slowdown`.
    pub async fn run(mut self, slowdown: u32, stop: StopFlag) {
        let mut writer = Worker::new(&self.shared, self.rng.clone());
        while !stop.is_set() {
            if let Outcome::Answered(_) = writer.put(&format!("{PREFIX}0")).await {
                self.shared.count("requests of the guest allowed");
            }
            for _ in 0..5 {
                self.ask_forbidden().await;
                tokio::time::sleep(self.rng.milliseconds(5, 50) * slowdown).await;
            }
        }
    }

    /// Makes one request that must be refused.
    async fn ask_forbidden(&mut self) {
        let endpoint = self.machines[self.rng.index(self.machines.len())].clone();
        let (who, connecting) = if self.rng.percent(50) {
            ("a guest", self.shared.connect(&endpoint).await)
        } else {
            ("a client without a login", self.shared.as_user(None).connect(&endpoint).await)
        };
        let Ok(connection) = connecting else { return };
        let key = if self.rng.percent(50) { OLD_KEY.to_owned() } else { workload::keys().key(0) };
        let (put, kind) = (Request::put(&key, FORBIDDEN), self.rng.below(5));
        let span = if kind == 0 { Span::everything() } else { Span::key(&key) };
        let call = match kind {
            0 | 1 => {
                let serializable = kind == 0 || self.rng.percent(70);
                Call::Range(wire::RangeRequest { serializable, limit: 3, ..range(&span) })
            }
            2 => Call::of(&put),
            3 => Call::of(&Request::Txn { compares: Vec::new(), success: vec![put], failure: Vec::new() }),
            _ => Call::of(&Request::Delete { span, return_previous: true }),
        };
        match tokio::time::timeout(ANSWER_TIMEOUT, call.clone().send(connection.service)).await {
            Ok(Ok(_)) => self.shared.journal().finding(format!("{endpoint} allowed {who} to send {call:?}")),
            Ok(Err(status)) if status.message().starts_with("etcdserver: permission denied") => {
                self.shared.count("requests of the guest denied");
            }
            // A client without a login gets another text, and a member may be down or have no
            // leader.
            _ => {}
        }
    }
}
