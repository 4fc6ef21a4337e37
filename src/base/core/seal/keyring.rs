//! The keys of an agent: which one encrypts, which ones decrypt, and how they are replaced without
//! interruption.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::error::{KeyringError, UnsealError};
use super::key::Key;
use super::refusal_log::RefusalLog;
use super::{file, packet};
use crate::limits::SEAL_KEYS_MAX;

/// The keys that this agent shares with its cluster. Cheap to clone; all clones share the keys.
///
/// The first key is the primary one. Only the primary key encrypts packets, but every key can
/// decrypt them. To replace a key without losing packets, take these three steps, and complete each
/// step on all agents before you begin the next: [`install`](Self::install) the new key,
/// [`use`](Self::use_key) it as the primary key, and [`remove`](Self::remove) the old one. Open
/// connections are not affected.
///
/// Nonces are random and must not repeat, so replace a key before it has encrypted 4 billion
/// packets.
#[derive(Clone)]
pub struct Keyring {
    inner: Arc<Inner>,
}

/// Whether encryption is required. To enable encryption in a running cluster, plain text must be
/// allowed until all agents have the key.
/// Source: Consul agent configuration, `encrypt_verify_incoming` and `encrypt_verify_outgoing`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verify {
    /// Whether received plain text is refused.
    pub incoming: bool,
    /// Whether sent data are encrypted.
    pub outgoing: bool,
}

impl Verify {
    /// No plain text in either direction, which is the default.
    pub const ALL: Verify = Verify { incoming: true, outgoing: true };
}

/// The members that may send requests about the keyring.
#[derive(Default)]
enum Signers {
    /// Every member. Those of earlier versions don't sign.
    #[default]
    Unchecked,
    /// The holders of any key of the keyring.
    AnyKey,
    /// The holders of this key, which replaces all others.
    Only(Box<Key>),
}

struct Inner {
    /// The keys, beginning with the primary one. Empty if encryption is off.
    keys: RwLock<Arc<[Key]>>,
    file: Option<PathBuf>,
    /// Locked while the keys are changed and written to the file.
    changing: Mutex<()>,
    signers: Mutex<Signers>,
    verify: Verify,
    refusals: RefusalLog<UnsealError>,
}

impl Keyring {
    /// A keyring without keys, which does not encrypt.
    pub fn off() -> Keyring {
        Keyring::of(Vec::new(), None, Verify::ALL)
    }

    /// Loads a keyring. `initial` is the key in the configuration: 16, 24 or 32 bytes in base64.
    /// `file` keeps the keys across restarts. Keys in the file take precedence over `initial`,
    /// because the key may have been replaced after the configuration was written. If neither
    /// `initial` nor the file has a key, encryption is off.
    ///
    /// # Errors
    ///
    /// If `initial` is not a valid key, or the file can't be read, parsed or written.
    pub fn load(initial: Option<&str>, file: Option<PathBuf>) -> Result<Keyring, KeyringError> {
        let initial = initial.map(Key::parse).transpose()?;
        let stored = file.as_deref().map(file::read).transpose()?.flatten();
        let keys = match (stored, initial) {
            (Some(stored), _) => parse_all(&stored)?,
            (None, Some(key)) => {
                if let Some(file) = &file {
                    file::write(file, &[&key.text])?;
                }
                vec![key]
            }
            (None, None) => Vec::new(),
        };
        Ok(Keyring::of(keys, file, Verify::ALL))
    }

    /// Returns a keyring with the same keys and other rules about plain text. Later changes to the
    /// keys of one keyring don't affect the other.
    #[must_use]
    pub fn with_verify(self, verify: Verify) -> Keyring {
        let keys = Arc::clone(&self.inner.keys.read());
        Keyring::of(keys, self.inner.file.clone(), verify)
    }

    fn of(keys: impl Into<Arc<[Key]>>, file: Option<PathBuf>, verify: Verify) -> Keyring {
        let (changing, refusals) = (Mutex::new(()), RefusalLog::default());
        let keys = RwLock::new(keys.into());
        let signers = Mutex::default();
        Keyring { inner: Arc::new(Inner { keys, file, changing, signers, verify, refusals }) }
    }

    /// Whether encryption is on.
    pub fn is_on(&self) -> bool {
        !self.inner.keys.read().is_empty()
    }

    /// Whether this agent neither sends nor accepts plain text.
    pub fn is_required(&self) -> bool {
        self.is_on() && self.inner.verify == Verify::ALL
    }

    /// The keys in base64, beginning with the primary one. They are secret, so show them only to an
    /// operator who requests them.
    pub fn keys(&self) -> Vec<String> {
        self.snapshot().iter().map(|key| key.text.clone()).collect()
    }

    /// Adds a key for decryption, unless the keyring already has it. If there is a keyring file,
    /// the change is saved there before this function returns `Ok`.
    ///
    /// # Errors
    ///
    /// If the key is invalid, encryption is off, the keyring is full, or the file can't be written.
    /// In these cases the keys in use don't change.
    pub fn install(&self, key: &str) -> Result<(), KeyringError> {
        let key = Key::parse(key)?;
        self.change(|keys| {
            if keys.contains(&key.text) {
                return Ok(());
            }
            if keys.len() >= SEAL_KEYS_MAX {
                return Err(KeyringError::Full);
            }
            keys.push(key.text.clone());
            Ok(())
        })
    }

    /// Makes a key of the keyring the primary one. The change is saved as in [`Keyring::install`].
    ///
    /// # Errors
    ///
    /// If the key is invalid or not in the keyring, encryption is off, or the file can't be
    /// written.
    pub fn use_key(&self, key: &str) -> Result<(), KeyringError> {
        let key = Key::parse(key)?;
        self.change(|keys| {
            let at = keys.iter().position(|text| *text == key.text);
            let at = at.ok_or(KeyringError::Absent)?;
            let text = keys.remove(at);
            keys.insert(0, text);
            Ok(())
        })
    }

    /// Removes a key if the keyring has it. The change is saved as in [`Keyring::install`].
    ///
    /// # Errors
    ///
    /// If the key is invalid or the primary one, encryption is off, or the file can't be written.
    pub fn remove(&self, key: &str) -> Result<(), KeyringError> {
        let key = Key::parse(key)?;
        self.change(|keys| {
            if keys.first() == Some(&key.text) {
                return Err(KeyringError::Primary);
            }
            keys.retain(|text| *text != key.text);
            Ok(())
        })
    }

    /// Begins to shut out a holder of the present keys: adds `key`, and from now on accepts only
    /// requests that are signed with it. [`Self::use_key`] and [`Self::finish_replacement`] follow.
    ///
    /// # Errors
    ///
    /// If the key is invalid, encryption is off, or the file can't be written.
    pub fn begin_replacement(&self, key: &str) -> Result<(), KeyringError> {
        let key = Key::parse(key)?;
        let text = key.text.clone();
        *self.inner.signers.lock() = Signers::Only(Box::new(key));
        self.change(|keys| {
            keys.truncate(1);
            if !keys.contains(&text) {
                keys.push(text);
            }
            Ok(())
        })
    }

    /// Removes all keys but `key`.
    ///
    /// # Errors
    ///
    /// As for [`Self::begin_replacement`].
    pub fn finish_replacement(&self, key: &str) -> Result<(), KeyringError> {
        let key = Key::parse(key)?;
        self.change(|keys| {
            *keys = vec![key.text];
            Ok(())
        })?;
        *self.inner.signers.lock() = Signers::AnyKey;
        Ok(())
    }

    /// From now on, [`Self::is_signed`] checks signatures.
    pub fn require_signatures(&self) {
        let mut signers = self.inner.signers.lock();
        if matches!(*signers, Signers::Unchecked) {
            *signers = Signers::AnyKey;
        }
    }

    /// Signs a request about the keyring. Members pass such requests on under their own key, so the
    /// encryption doesn't show which key the sender had.
    pub fn sign(&self, request: &[u8]) -> u32 {
        match &*self.inner.signers.lock() {
            Signers::Only(key) => key.sign(request),
            _ => self.snapshot().first().map_or(0, |key| key.sign(request)),
        }
    }

    /// Whether this agent may carry out a request with this signature.
    pub fn is_signed(&self, request: &[u8], signature: u32) -> bool {
        match &*self.inner.signers.lock() {
            Signers::Unchecked => true,
            Signers::AnyKey => self.snapshot().iter().any(|key| key.sign(request) == signature),
            Signers::Only(key) => key.sign(request) == signature,
        }
    }

    /// Applies `change` to the keys in base64, and saves the changed keys in the keyring file.
    fn change(
        &self,
        change: impl FnOnce(&mut Vec<String>) -> Result<(), KeyringError>,
    ) -> Result<(), KeyringError> {
        let _changing = self.inner.changing.lock();
        let before = self.keys();
        if before.is_empty() {
            return Err(KeyringError::Off);
        }
        let mut after = before.clone();
        change(&mut after)?;
        if after == before {
            return Ok(());
        }
        let keys = parse_all(&after)?;
        if let Some(file) = &self.inner.file {
            let texts: Vec<&str> = after.iter().map(String::as_str).collect();
            file::write(file, &texts)?;
        }
        *self.inner.keys.write() = Arc::from(keys);
        tracing::info!(keys = after.len(), "changed the keyring");
        Ok(())
    }

    /// Encrypts a packet. `label` names the purpose of the packet, and [`Keyring::unseal`] needs
    /// the same label. The result is 35 bytes longer than `plain`. If sent data are not encrypted,
    /// the result is a copy of `plain`.
    pub fn seal(&self, plain: &[u8], label: &[u8]) -> Vec<u8> {
        match self.outgoing().first() {
            Some(key) => packet::seal(key, plain, label),
            None => plain.to_vec(),
        }
    }

    /// Decrypts a packet. If the packet is plain text and plain text is allowed, the result is a
    /// copy.
    ///
    /// # Errors
    ///
    /// If the packet must be dropped. Pass the error to [`Keyring::log_refusal`].
    pub fn unseal(&self, sealed: &[u8], label: &[u8]) -> Result<Vec<u8>, UnsealError> {
        let keys = self.snapshot();
        if keys.is_empty() {
            let is_sealed = packet::is_sealed(sealed);
            return if is_sealed { Err(UnsealError::NoKey) } else { Ok(sealed.to_vec()) };
        }
        match packet::open(&keys, sealed, label) {
            Err(UnsealError::Plain) if !self.inner.verify.incoming => Ok(sealed.to_vec()),
            opened => opened,
        }
    }

    /// Logs that data from the peer `from` were refused. Logs each peer and cause at most once an
    /// hour.
    pub fn log_refusal(&self, from: impl fmt::Display, cause: UnsealError) {
        let from = from.to_string();
        if self.inner.refusals.should_log(&from, cause) {
            tracing::warn!(%from, "traffic refused: {cause}");
        }
    }

    /// The current keys.
    pub(super) fn snapshot(&self) -> Arc<[Key]> {
        Arc::clone(&self.inner.keys.read())
    }

    /// The current keys for sending. Empty if sent data are not encrypted.
    pub(super) fn outgoing(&self) -> Arc<[Key]> {
        if self.inner.verify.outgoing { self.snapshot() } else { Arc::from([]) }
    }

    pub(super) fn verify(&self) -> Verify {
        self.inner.verify
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring of {} keys", self.snapshot().len())
    }
}

fn parse_all(texts: &[String]) -> Result<Vec<Key>, KeyringError> {
    if texts.len() > SEAL_KEYS_MAX {
        return Err(KeyringError::Full);
    }
    texts.iter().map(|text| Key::parse(text)).collect()
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    fn key(size: usize, of: u8) -> String {
        STANDARD.encode(vec![of; size])
    }

    fn ring(text: &str) -> Keyring {
        Keyring::load(Some(text), None).unwrap()
    }

    #[test]
    fn packets_are_decrypted_with_keys_of_all_lengths() {
        for size in [16, 24, 32] {
            let ring = ring(&key(size, 1));
            assert!(ring.is_on());
            for length in [0, 1, 1400, 65_536] {
                let plain = vec![b'n'; length];
                let sealed = ring.seal(&plain, b"gossip");
                assert_eq!(sealed.len(), length + 35);
                assert_ne!(sealed, ring.seal(&plain, b"gossip"), "each packet has a new nonce");
                assert_eq!(ring.unseal(&sealed, b"gossip").unwrap(), plain);
                assert_eq!(ring.unseal(&sealed, b"other"), Err(UnsealError::Damaged));
            }
        }
        let sealed = ring(&key(32, 1)).seal(b"name-of-a-node", b"gossip");
        assert!(!sealed.windows(4).any(|bytes| b"name-of-a-node".windows(4).any(|n| n == bytes)));
    }

    #[test]
    fn changed_and_truncated_packets_are_refused() {
        let ring = ring(&key(16, 1));
        let sealed = ring.seal(b"hello", b"l");
        for at in 0..sealed.len() {
            for bit in 0..8 {
                let mut changed = sealed.clone();
                changed[at] ^= 1 << bit;
                assert!(ring.unseal(&changed, b"l").is_err(), "byte {at}, bit {bit}");
            }
            assert!(ring.unseal(&sealed[..at], b"l").is_err(), "cut at {at}");
        }
        assert_eq!(ring.unseal(&sealed[..20], b"l"), Err(UnsealError::Damaged));
        let mut newer = sealed;
        newer[2] = 2;
        assert_eq!(ring.unseal(&newer, b"l"), Err(UnsealError::Version(2)));
    }

    #[test]
    fn errors_distinguish_wrong_key_plain_text_and_no_key() {
        let (one, two, off) = (ring(&key(16, 1)), ring(&key(16, 2)), Keyring::off());
        let sealed = one.seal(b"hello", b"l");
        assert_eq!(two.unseal(&sealed, b"l"), Err(UnsealError::WrongKey));
        assert_eq!(one.unseal(b"hello", b"l"), Err(UnsealError::Plain));
        assert_eq!(off.unseal(&sealed, b"l"), Err(UnsealError::NoKey));
        assert_eq!(off.unseal(&off.seal(b"hello", b"l"), b"l").unwrap(), b"hello");
        assert!(!off.is_on() && off.keys().is_empty());
        assert_eq!(off.install(&key(16, 1)), Err(KeyringError::Off));
        assert_eq!(format!("{one:?}"), "Keyring of 1 keys");
    }

    #[test]
    fn plain_text_is_accepted_while_encryption_is_being_enabled() {
        let strict = ring(&key(16, 1));
        let step = |verify| ring(&key(16, 1)).with_verify(verify);
        let first = step(Verify { incoming: false, outgoing: false });
        let second = step(Verify { incoming: false, outgoing: true });
        assert_eq!(first.seal(b"hello", b"l"), b"hello");
        for lenient in [&first, &second] {
            assert_eq!(lenient.unseal(b"hello", b"l").unwrap(), b"hello");
            assert_eq!(lenient.unseal(&strict.seal(b"a", b"l"), b"l").unwrap(), b"a");
        }
        assert_eq!(strict.unseal(&second.seal(b"a", b"l"), b"l").unwrap(), b"a");
        assert_eq!(strict.unseal(&first.seal(b"a", b"l"), b"l"), Err(UnsealError::Plain));
    }

    #[test]
    fn no_packet_is_lost_while_a_key_is_replaced() {
        type Round = fn(&Keyring, &str, &str) -> Result<(), KeyringError>;
        let (old, new) = (key(16, 1), key(32, 2));
        let (a, b) = (ring(&old), ring(&old));
        let both_receive = || {
            for (from, to) in [(&a, &b), (&b, &a)] {
                assert_eq!(to.unseal(&from.seal(b"x", b"l"), b"l").unwrap(), b"x");
            }
        };
        let rounds: [Round; 3] = [
            |ring, _, new| ring.install(new),
            |ring, _, new| ring.use_key(new),
            |ring, old, _| ring.remove(old),
        ];
        for round in rounds {
            round(&a, &old, &new).unwrap();
            both_receive();
            round(&b, &old, &new).unwrap();
            both_receive();
        }
        assert_eq!(a.keys(), [new]);
        assert_eq!(a.unseal(&ring(&old).seal(b"x", b"l"), b"l"), Err(UnsealError::WrongKey));
    }

    #[test]
    fn the_holder_of_a_key_that_is_being_replaced_cannot_change_the_keyring() {
        let (member, removed, other) = (ring(&key(32, 1)), ring(&key(32, 1)), ring(&key(32, 1)));
        let accepts = |sender: &Keyring| member.is_signed(b"list", sender.sign(b"list"));
        assert!(member.is_signed(b"list", 7), "earlier versions don't sign");
        member.require_signatures();
        assert!(accepts(&removed) && !member.is_signed(b"list", 7));

        member.install(&key(32, 9)).unwrap();
        for keyring in [&member, &other] {
            keyring.begin_replacement(&key(32, 2)).unwrap();
        }
        assert_eq!(member.keys(), [key(32, 1), key(32, 2)]);
        assert!(accepts(&other) && !accepts(&removed));
        member.finish_replacement(&key(32, 2)).unwrap();
        assert_eq!(member.keys(), [key(32, 2)]);
        assert!(accepts(&other) && !accepts(&removed));
    }

    #[test]
    fn invalid_changes_have_the_errors_of_serf() {
        let ring = ring(&key(16, 1));
        let error = |done: Result<(), KeyringError>| done.unwrap_err().to_string();
        assert_eq!(error(ring.use_key(&key(16, 2))), "requested key is not in the keyring");
        assert_eq!(error(ring.remove(&key(16, 1))), "removing the primary key is not allowed");
        assert_eq!(error(ring.install("AAAA")), "key size must be 16, 24 or 32 bytes");
        assert_eq!(error(ring.install("nope!")), "illegal base64 data at input byte 4");
        assert_eq!(ring.remove(&key(16, 9)), Ok(()));
        for of in 2..=u8::try_from(SEAL_KEYS_MAX).unwrap() {
            ring.install(&key(16, of)).unwrap();
            ring.install(&key(16, of)).unwrap();
        }
        assert_eq!(ring.keys().len(), SEAL_KEYS_MAX);
        assert_eq!(ring.install(&key(16, 99)), Err(KeyringError::Full));
        assert_eq!(ring.keys()[0], key(16, 1));
    }

    #[test]
    fn keys_in_the_file_take_precedence_over_the_configured_key() {
        let dir = tempfile::tempdir().unwrap();
        let path = Some(dir.path().join("serf/local.keyring"));
        assert!(!Keyring::load(None, path.clone()).unwrap().is_on());
        let ring = Keyring::load(Some(&key(16, 1)), path.clone()).unwrap();
        ring.install(&key(32, 2)).unwrap();
        ring.use_key(&key(32, 2)).unwrap();
        for initial in [None, Some(key(16, 3))] {
            let again = Keyring::load(initial.as_deref(), path.clone()).unwrap();
            assert_eq!(again.keys(), [key(32, 2), key(16, 1)]);
        }
        assert!(
            Keyring::load(Some("AAAA"), path.clone()).is_err(),
            "an invalid configured key is an error even if it is not used"
        );
        std::fs::write(path.clone().unwrap(), r#"["AAAA"]"#).unwrap();
        assert!(Keyring::load(None, path).is_err());
    }

    #[test]
    fn change_that_cannot_be_written_is_not_applied() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("serf");
        let path = folder.join("local.keyring");
        let ring = Keyring::load(Some(&key(16, 1)), Some(path)).unwrap();
        std::fs::remove_dir_all(&folder).unwrap();
        std::fs::write(&folder, "in the way").unwrap();
        assert!(matches!(ring.install(&key(16, 2)), Err(KeyringError::File(..))));
        assert_eq!(ring.keys(), [key(16, 1)]);
    }
}
