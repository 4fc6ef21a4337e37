//! The cryptographic functions of the Noise handshake. All these functions come from `ring`, so
//! that the program needs no second cryptographic library.

use parking_lot::Mutex;
use ring::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use ring::rand::SystemRandom;
use snow::Error;
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{CryptoResolver, RingResolver};
use snow::types::{Cipher, Dh, Hash, Random};

/// Length of a public key and of the shared secret.
const KEY_BYTES: usize = 32;

/// Provides the functions of ring to `snow`, which has adapters for the ciphers and digests of
/// ring, but not for its key exchange X25519.
pub(super) struct Primitives;

impl CryptoResolver for Primitives {
    fn resolve_rng(&self) -> Option<Box<dyn Random>> {
        RingResolver.resolve_rng()
    }

    fn resolve_dh(&self, choice: &DHChoice) -> Option<Box<dyn Dh>> {
        match choice {
            DHChoice::Curve25519 => Some(Box::<KeyExchange>::default()),
            DHChoice::Curve448 => None,
        }
    }

    fn resolve_hash(&self, choice: &HashChoice) -> Option<Box<dyn Hash>> {
        RingResolver.resolve_hash(choice)
    }

    fn resolve_cipher(&self, choice: &CipherChoice) -> Option<Box<dyn Cipher>> {
        RingResolver.resolve_cipher(choice)
    }
}

/// The ephemeral key pair of one handshake. The private key can be used only once.
#[derive(Default)]
struct KeyExchange {
    private: Mutex<Option<EphemeralPrivateKey>>,
    public: [u8; KEY_BYTES],
}

impl Dh for KeyExchange {
    fn name(&self) -> &'static str {
        "25519"
    }

    fn pub_len(&self) -> usize {
        KEY_BYTES
    }

    fn priv_len(&self) -> usize {
        KEY_BYTES
    }

    /// Does nothing: the handshake pattern has no static keys. Without a private key, `dh` fails.
    fn set(&mut self, _private: &[u8]) {}

    fn generate(&mut self, _random: &mut dyn Random) -> Result<(), Error> {
        let random = SystemRandom::new();
        let private = EphemeralPrivateKey::generate(&X25519, &random).map_err(unspecified)?;
        let public = private.compute_public_key().map_err(unspecified)?;
        self.public = public.as_ref().try_into().map_err(|_length| Error::Dh)?;
        *self.private.lock() = Some(private);
        Ok(())
    }

    fn pubkey(&self) -> &[u8] {
        &self.public
    }

    /// Empty: ring doesn't reveal private keys.
    fn privkey(&self) -> &[u8] {
        &[]
    }

    fn dh(&self, public: &[u8], out: &mut [u8]) -> Result<(), Error> {
        let private = self.private.lock().take().ok_or(Error::Dh)?;
        let public = public.get(..KEY_BYTES).ok_or(Error::Dh)?;
        let public = UnparsedPublicKey::new(&X25519, public);
        let agreed = agree_ephemeral(private, &public, |secret| match out.get_mut(..KEY_BYTES) {
            Some(out) if secret.len() == KEY_BYTES => {
                out.copy_from_slice(secret);
                Ok(())
            }
            _ => Err(Error::Dh),
        });
        agreed.map_err(unspecified)?
    }
}

fn unspecified(ring::error::Unspecified: ring::error::Unspecified) -> Error {
    Error::Dh
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_pair() -> KeyExchange {
        let mut pair = KeyExchange::default();
        pair.generate(&mut *RingResolver.resolve_rng().unwrap()).unwrap();
        pair
    }

    #[test]
    fn private_key_is_used_once_and_weak_public_keys_are_rejected() {
        let (one, two) = (key_pair(), key_pair());
        let (mut a, mut b) = ([0; 56], [0; 56]);
        one.dh(&two.public, &mut a).unwrap();
        two.dh(&one.public, &mut b).unwrap();
        assert_eq!(a, b);
        assert_ne!(a, [0; 56]);
        assert!(one.dh(&two.public, &mut a).is_err(), "the key was used already");
        // With a public key of zeros, everybody would know the shared secret.
        assert!(key_pair().dh(&[0; KEY_BYTES], &mut a).is_err());
        assert!(key_pair().dh(&[1; 5], &mut a).is_err());
    }
}
