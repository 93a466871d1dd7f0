//! The operator changes a password or a key under a running cluster. The clients must get in again,
//! and what was valid before must be refused everywhere.

use std::fs;
use std::path::PathBuf;

use anyhow::{bail, ensure};
use synod_api::etcdserverpb::AuthUserChangePasswordRequest;
use synod_check::specification::key_value::Span;
use synod_load::convert::range;
use tonic::service::Interceptor as _;
use tonic::{Code, Request};

use super::mistakes::SPELL;
use super::site::{STEP_MAX, Site};
use crate::connection::{Access, Connection, Login, Token};

const OLD: Login = Login { name: "root", password: "old" };
const NEW: Login = Login { name: "root", password: "new" };

impl Site {
    /// Gives all machines one key for their tokens, before they start.
    pub fn use_signed_tokens(&mut self) -> anyhow::Result<()> {
        fs::write(self.key_file(), "the first key of the signed tokens")?;
        let flag =
            format!("--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key={}", self.key_file().display());
        for member in &mut self.cluster.members {
            member.arguments.push(flag.clone().into());
        }
        Ok(())
    }

    pub async fn change_password(&mut self, down: usize) -> anyhow::Result<()> {
        let token = self.enable_users().await?;
        self.note(format!("kill {}, and change the password", self.name(down)));
        self.touched.insert(down);
        self.kill(&[down]);
        self.catch_up().await?;
        let request = AuthUserChangePasswordRequest {
            name: NEW.name.to_owned(),
            password: NEW.password.to_owned(),
            ..Default::default()
        };
        let through = self.cluster.running()[0];
        self.demand(through, async |mut member| member.auth.user_change_password(request.clone()).await)
            .await?;
        self.start(down).await?;
        self.wait_until_ready(&[down]).await?;
        for one in self.cluster.running() {
            let Err(error) = self.request(one, async |_| Ok(())).await else {
                bail!("{} still accepts the old password", self.name(one));
            };
            let words = format!("{error:#}");
            ensure!(words.contains("authentication failed"), "expected a refused password, found {words}");
        }
        self.log_in_as(NEW);
        self.expect_token(&token, "a token of the old password", false).await
    }

    /// A member reads the key at its start, so for a time the members have different ones.
    pub async fn change_key(&mut self, order: &[usize]) -> anyhow::Result<()> {
        let old = self.enable_users().await?;
        self.note(format!("replace the key of the tokens, and restart {}", self.name(order[0])));
        fs::write(self.key_file(), "the second key of the signed tokens")?;
        self.touched.insert(order[0]);
        self.restart(&order[..1]).await?;
        self.watch(SPELL).await?;
        self.note("restart the others");
        self.restart(&order[1..]).await?;
        let new = self.token_of(order[0]).await?;
        self.expect_token(&new, "a token of the new key", true).await?;
        self.expect_token(&old, "a token of the old key", false).await
    }

    /// Returns a token that all members accept.
    async fn enable_users(&mut self) -> anyhow::Result<Token> {
        self.insist(&format!("user add {}:{}", OLD.name, OLD.password)).await?;
        self.insist("auth enable").await?;
        self.log_in_as(OLD);
        self.catch_up().await?;
        let token = self.token_of(0).await?;
        self.expect_token(&token, "a new token", true).await?;
        Ok(token)
    }

    async fn token_of(&self, one: usize) -> anyhow::Result<Token> {
        self.demand(one, async |member| Ok(member.token)).await
    }

    /// Fails unless all running members accept a token, or all refuse it.
    async fn expect_token(&mut self, token: &Token, what: &str, is_valid: bool) -> anyhow::Result<()> {
        self.catch_up().await?;
        for one in self.cluster.running() {
            let endpoint = self.cluster.members[one].endpoint();
            let anonymous =
                Connection::open_with(&endpoint, None, &Access { grace: STEP_MAX, tls: None }).await?;
            let read = async |_| {
                let request = token.clone().call(Request::new(()))?.map(|()| range(&Span::key("a")));
                match anonymous.kv.clone().range(request).await {
                    Ok(_) => Ok(true),
                    Err(status) if matches!(status.code(), Code::Unauthenticated | Code::InvalidArgument) => {
                        Ok(false)
                    }
                    Err(status) => Err(status),
                }
            };
            let is_accepted = self.demand(one, read).await?;
            let verb = if is_accepted { "accepts" } else { "refuses" };
            ensure!(is_accepted == is_valid, "{} {verb} {what}", self.name(one));
        }
        Ok(())
    }

    fn key_file(&self) -> PathBuf {
        self.directory.join("token.key")
    }
}
