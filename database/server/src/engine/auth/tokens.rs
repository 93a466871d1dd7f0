//! The random tokens that clients have got for their passwords and tickets.
//!
//! The token for a ticket has the ticket's end in its own text. That way the time reaches every
//! member with the login, in a form that older versions pass on, and a client cannot change it.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use ring::rand::{SecureRandom as _, SystemRandom};
use synod_database::auth::Login;

use crate::member_api::RequestError;

/// The number of letters in a token. Each has some 5.7 bits.
const TOKEN_LETTERS: usize = 32;
const LETTERS: &[u8] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
/// The separator between the letters of a token and the time of its end, in seconds since 1970.
const BEFORE_END: char = '.';
/// With more tokens, the one that was not used for the longest time is forgotten.
const TOKENS_MAX: usize = 100_000;

/// The logins that this member knows.
pub struct Tokens(Mutex<Table>);

struct Table {
    /// The logins by token.
    logins: HashMap<Bytes, UsedLogin>,
    /// How long a token stays valid after its last use.
    ttl: Duration,
    /// When the expired logins were last removed.
    swept: Instant,
}

struct UsedLogin {
    login: Login,
    last_used: Instant,
}

impl Default for Tokens {
    fn default() -> Self {
        let ttl = super::AuthOptions::default().token_ttl;
        Tokens(Mutex::new(Table { logins: HashMap::new(), ttl, swept: Instant::now() }))
    }
}

impl Tokens {
    pub fn set_ttl(&self, ttl: Duration) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).ttl = ttl;
    }

    /// Adds a login that was `made` at that time.
    pub fn add(&self, login: Login, made: Instant) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).add(login, made);
    }

    /// The login of a token, unless that is unknown or has expired. This counts as a use.
    pub fn find(&self, token: &Bytes) -> Option<Login> {
        if end_of(token).is_some_and(|end| SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default() >= end) {
            return None;
        }
        self.0.lock().unwrap_or_else(PoisonError::into_inner).find(token, Instant::now())
    }
}

impl Table {
    fn add(&mut self, login: Login, now: Instant) {
        let ttl = self.ttl;
        if now.duration_since(self.swept) > ttl || self.logins.len() >= TOKENS_MAX {
            self.logins.retain(|_, known| now.duration_since(known.last_used) <= ttl);
            self.swept = now;
        }
        if self.logins.len() >= TOKENS_MAX {
            let oldest = self.logins.iter().min_by_key(|(_, known)| known.last_used);
            if let Some(oldest) = oldest.map(|(token, _)| token.clone()) {
                self.logins.remove(&oldest);
            }
        }
        self.logins.insert(login.token.clone(), UsedLogin { login, last_used: now });
    }

    fn find(&mut self, token: &Bytes, now: Instant) -> Option<Login> {
        let UsedLogin { login, last_used } = self.logins.get_mut(token)?;
        if now.duration_since(*last_used) > self.ttl {
            self.logins.remove(token);
            return None;
        }
        *last_used = now;
        Some(login.clone())
    }
}

/// A token that cannot be guessed.
pub fn random() -> Result<String, RequestError> {
    let random = SystemRandom::new();
    let mut token = String::with_capacity(TOKEN_LETTERS);
    let mut bytes = [0; TOKEN_LETTERS];
    while token.len() < TOKEN_LETTERS {
        let failed = |_| RequestError::Internal("the system gives no random numbers".to_owned());
        random.fill(&mut bytes).map_err(failed)?;
        // Only bytes below a multiple of the number of letters count, so that each letter is
        // equally likely.
        let even = bytes.iter().map(|byte| usize::from(*byte)).filter(|byte| *byte < 4 * LETTERS.len());
        token.extend(
            even.take(TOKEN_LETTERS - token.len()).map(|byte| char::from(LETTERS[byte % LETTERS.len()])),
        );
    }
    Ok(token)
}

/// As [`random`], for a token that expires at `end`, a time since 1970, however often it is used.
pub fn random_until(end: Duration) -> Result<String, RequestError> {
    Ok(format!("{}{BEFORE_END}{}", random()?, end.as_secs()))
}

/// The time since 1970 at which a token from [`random_until`] expires; `None` for other tokens.
fn end_of(token: &[u8]) -> Option<Duration> {
    let end = str::from_utf8(token.get(TOKEN_LETTERS..)?).ok()?.strip_prefix(BEFORE_END)?;
    end.parse().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(token: &str) -> Login {
        Login { token: Bytes::copy_from_slice(token.as_bytes()), user: "u".to_owned(), revision: 1 }
    }

    // Guarantee (users): An unused token expires.
    #[test]
    fn a_token_dies_when_it_is_not_used() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut table = Table { logins: HashMap::new(), ttl: Duration::from_secs(10), swept: began };
        table.add(login("used"), at(0));
        table.add(login("unused"), at(0));
        assert_eq!(table.find(&"used".into(), at(9)), Some(login("used")));
        assert_eq!(table.find(&"used".into(), at(19)), Some(login("used")), "each use counts");
        assert_eq!(table.find(&"unused".into(), at(11)), None);
        assert_eq!(table.find(&"used".into(), at(30)), None);
        table.add(login("forgotten"), at(40));
        table.add(login("other"), at(60));
        assert_eq!(table.logins.len(), 1, "what is dead is cleared away");
    }

    // Guarantee (users): A random token for a Kerberos ticket ends with the ticket.
    #[test]
    fn the_token_for_a_ticket_dies_at_its_end() {
        let tokens = Tokens::default();
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        let [ended, valid] = [now, now * 2].map(|end| random_until(end).unwrap());
        for token in [&ended, &valid] {
            tokens.add(login(token), Instant::now());
        }
        let letters = &ended[..TOKEN_LETTERS];
        let end = &valid[TOKEN_LETTERS..];
        let found =
            [&valid, &ended, letters, &format!("{letters}{end}")].map(|it| tokens.find(&login(it).token));
        assert_eq!(found, [Some(login(&valid)), None, None, None]);
    }

    #[test]
    fn tokens_have_a_bound_and_the_oldest_goes() {
        let began = Instant::now();
        let mut table = Table { logins: HashMap::new(), ttl: Duration::from_secs(10), swept: began };
        table.add(login("oldest"), began);
        let later = began + Duration::from_secs(1);
        (0..TOKENS_MAX).for_each(|number| table.add(login(&number.to_string()), later));
        assert_eq!(table.logins.len(), TOKENS_MAX);
        assert_eq!(table.find(&"oldest".into(), later), None);
    }

    #[test]
    fn random_tokens_are_letters_and_differ() {
        let one = random().unwrap();
        let other = random().unwrap();
        assert_ne!(one, other);
        assert!(one.len() == TOKEN_LETTERS && one.bytes().all(|letter| LETTERS.contains(&letter)), "{one}");
    }
}
