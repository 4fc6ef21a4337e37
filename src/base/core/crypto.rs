//! Chooses the cryptography of all TLS connections.

use rustls::crypto::CryptoProvider;

/// Returns the algorithms of ring, which the rest of the program uses for its hashes and signatures too.
///
/// ring has no post-quantum key exchange, so neither have these connections.
#[expect(deprecated, reason = "the alternative, aws-lc, would be a second library of cryptography")]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
