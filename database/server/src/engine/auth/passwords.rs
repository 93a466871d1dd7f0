//! Hashes passwords as etcd does, on threads beside those that serve connections.
//!
//! One hash takes a core for some 70 ms, so only a few are made at a time. Others wait, up to a
//! bound.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;

use crate::member_api::RequestError;

/// Longer passwords cannot be hashed.
const PASSWORD_BYTES_MAX: usize = 72;
/// The most passwords that wait or are being hashed. Further requests are refused.
const WAITING_MAX: usize = 1_000;

pub struct Passwords {
    /// A permit for each password that waits or is being hashed.
    waiting: Semaphore,
    /// A permit for each hash that is being made, for at most half of the cores, rounded up.
    running: Arc<Semaphore>,
}

impl Default for Passwords {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Passwords {
            waiting: Semaphore::new(WAITING_MAX),
            running: Arc::new(Semaphore::new(cores.div_ceil(2))),
        }
    }
}

impl Passwords {
    pub async fn hash(&self, password: String, cost: u32) -> Result<Bytes, RequestError> {
        if password.len() > PASSWORD_BYTES_MAX {
            let text = format!("bcrypt: password length exceeds {PASSWORD_BYTES_MAX} bytes");
            return Err(RequestError::Refused(text));
        }
        let hash = self.run(move || bcrypt::hash_with_result(password, cost)).await?;
        let hash = hash.map_err(|error| RequestError::Internal(error.to_string()))?;
        // The version that etcd writes.
        Ok(hash.format_for_version(bcrypt::Version::TwoA).into())
    }

    /// Whether a password matches a stored hash.
    pub async fn check(&self, password: String, hash: Bytes) -> Result<bool, RequestError> {
        // An invalid hash matches no password.
        let fits = |hash: &str| bcrypt::verify(password, hash).unwrap_or(false);
        self.run(move || std::str::from_utf8(&hash).is_ok_and(fits)).await
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        let _waiting = self.waiting.try_acquire().map_err(|_| RequestError::TooManyRequests)?;
        let turn = Arc::clone(&self.running).acquire_owned().await.map_err(|_| RequestError::Stopped)?;
        // The thread holds the permit, because it goes on if the client cancels its call.
        let working = tokio::task::spawn_blocking(move || {
            let result = work();
            drop(turn);
            result
        });
        working.await.map_err(|error| RequestError::Internal(format!("hashing failed: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_hash_fits_its_password_alone() {
        let passwords = Passwords::default();
        let hash = passwords.hash("secret".to_owned(), 4).await.unwrap();
        assert!(hash.starts_with(b"$2a$04$"), "{hash:?}");
        assert!(passwords.check("secret".to_owned(), hash.clone()).await.unwrap());
        assert!(!passwords.check("Secret".to_owned(), hash).await.unwrap());
        assert!(!passwords.check(String::new(), Bytes::new()).await.unwrap());
        // Written by etcd 3.5.16.
        let theirs = Bytes::from_static(b"$2a$04$PZo7J6wJ5OzliAFzRT4QG.hol0HWyErAhPn2Tk1spihaAtjTyQsNy");
        assert!(passwords.check("r".to_owned(), theirs).await.unwrap());
        let longest = "x".repeat(PASSWORD_BYTES_MAX);
        assert!(passwords.hash(longest.clone(), 4).await.is_ok());
        let refused = passwords.hash(longest + "x", 4).await.unwrap_err();
        assert_eq!(refused.to_string(), "bcrypt: password length exceeds 72 bytes");
    }
}
