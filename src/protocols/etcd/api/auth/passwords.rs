//! Hashes and checks passwords on other threads, with at most half of the processors.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use etcd_proto::Error;
use parking_lot::Mutex;
use ring::hmac;
use ring::rand::SystemRandom;
use tokio::sync::Semaphore;
use tonic::Status;

/// The number of passwords that may wait for a processor. That is about a minute of work for one.
const WAITING_MAX: usize = 1024;
/// The number of correct passwords that are remembered.
const REMEMBERED_MAX: usize = 4096;
/// bcrypt reads no more of a password than this, in bytes.
const PASSWORD_BYTES_MAX: usize = 72;

pub(crate) struct Passwords {
    waiting: Semaphore,
    running: Arc<Semaphore>,
    /// Keyed digests of hashes with their correct passwords. A client of v2 sends its password with each
    /// request, and a flood of wrong passwords shall not lock out the known clients.
    correct: Mutex<BTreeSet<Vec<u8>>>,
    key: Option<hmac::Key>,
}

impl Default for Passwords {
    fn default() -> Self {
        let threads =
            std::thread::available_parallelism().map_or(1, |count| count.get().div_ceil(2));
        Self {
            waiting: Semaphore::new(WAITING_MAX),
            running: Arc::new(Semaphore::new(threads)),
            correct: Mutex::default(),
            key: hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new()).ok(),
        }
    }
}

pub(super) fn random_bytes() -> Result<[u8; 16], Status> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| Status::internal(error.to_string()))?;
    Ok(bytes)
}

impl Passwords {
    pub(crate) async fn hash(&self, password: String, cost: u32) -> Result<Bytes, Status> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(Status::unknown("bcrypt: password length exceeds 72 bytes"));
        }
        let salt = random_bytes()?;
        let hashed = self.run(move || bcrypt::hash_with_salt(password, cost, salt)).await?;
        let parts = hashed.map_err(|error| Status::internal(error.to_string()))?;
        Ok(parts.format_for_version(bcrypt::Version::TwoA).into())
    }

    pub(crate) async fn verify(&self, password: &[u8], hash: Bytes) -> Result<bool, Status> {
        let password = password.get(..PASSWORD_BYTES_MAX).unwrap_or(password).to_vec();
        let pair = [&hash.len().to_be_bytes(), &*hash, &password].concat();
        let digest = self.key.as_ref().map(|key| hmac::sign(key, &pair).as_ref().to_vec());
        if digest.as_ref().is_some_and(|digest| self.correct.lock().contains(digest)) {
            return Ok(true);
        }
        let check =
            move || bcrypt::verify(password, &String::from_utf8_lossy(&hash)).unwrap_or(false);
        let is_correct = self.run(check).await?;
        if is_correct {
            let mut correct = self.correct.lock();
            if correct.len() >= REMEMBERED_MAX {
                correct.pop_first();
            }
            correct.extend(digest);
        }
        Ok(is_correct)
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let _waiting = self.waiting.try_acquire().or(Err(Error::TooManyRequests))?;
        let running = Arc::clone(&self.running).acquire_owned().await;
        // The thread owns the permit, because it goes on when the client hangs up.
        let done = support::tasks::blocking(move || {
            let _running = running;
            work()
        });
        done.await.map_err(|error| Status::internal(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn full_queue_admits_only_known_passwords() {
        let passwords = Passwords::default();
        let hash = passwords.hash("right".into(), 4).await.unwrap();
        assert!(passwords.verify(b"right", hash.clone()).await.unwrap());
        assert!(!passwords.verify(b"wrong", hash.clone()).await.unwrap());
        assert!(!passwords.verify(b"right", Bytes::new()).await.unwrap());
        passwords.waiting.forget_permits(WAITING_MAX);
        assert!(passwords.verify(b"right", hash.clone()).await.unwrap());
        assert_eq!(
            passwords.verify(b"wrong", hash).await.unwrap_err().code(),
            tonic::Code::ResourceExhausted
        );
    }
}
