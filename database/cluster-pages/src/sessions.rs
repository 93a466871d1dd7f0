//! The logins of visitors. A cookie holds only a random name for the cluster's token, so that
//! logging out also ends every copy of the cookie.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use ring::digest::{SHA256, digest};
use ring::rand::{SystemRandom, generate};
use synod_web::Error;

/// The most logins. The one that was used least recently ends first.
const SESSIONS_MAX: usize = 1_000;

/// The logins, with the one that was used most recently first.
#[derive(Default)]
pub struct Sessions(Mutex<VecDeque<Session>>);

struct Session {
    /// The hash of the name in the cookie. The time that a comparison of hashes takes tells nothing
    /// about the names.
    name_hash: Vec<u8>,
    /// The cluster's token.
    token: String,
}

impl Sessions {
    /// Keeps a token, and returns the random name for the cookie.
    pub fn begin(&self, token: String) -> Result<String, Error> {
        let random = generate::<[u8; 24]>(&SystemRandom::new());
        let random = random.map_err(|_| Error::new(500, "the system has no random numbers"))?.expose();
        let name: String = random.iter().map(|byte| format!("{byte:02x}")).collect();
        let mut sessions = self.lock();
        sessions.push_front(Session { name_hash: hash(&name), token });
        sessions.truncate(SESSIONS_MAX);
        Ok(name)
    }

    /// The token for the name in a cookie. The session becomes the most recently used one.
    pub fn token(&self, name: &str) -> Option<String> {
        let mut sessions = self.lock();
        let wanted = hash(name);
        let position = sessions.iter().position(|session| session.name_hash == wanted)?;
        let session = sessions.remove(position)?;
        let token = session.token.clone();
        sessions.push_front(session);
        Some(token)
    }

    pub fn end(&self, name: &str) {
        let wanted = hash(name);
        self.lock().retain(|session| session.name_hash != wanted);
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Session>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn hash(name: &str) -> Vec<u8> {
    digest(&SHA256, name.as_bytes()).as_ref().to_vec()
}
