//! Makes the keys with which the leader orders certificates.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use fleet_types::ingress::Account;
use sha2::{Digest as _, Sha256};

/// Makes the key of an account. Source of the thumbprint: RFC 7638.
pub(crate) fn new_account() -> Result<Account, rcgen::Error> {
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    // One byte says that both coordinates follow.
    let (x, y) = pair.public_key_raw()[1..].split_at(32);
    let (x, y) = (BASE64.encode(x), BASE64.encode(y));
    let public = format!(r#"{{"crv":"P-256","kty":"EC","x":"{x}","y":"{y}"}}"#);
    Ok(Account { key: pair.serialize_pem(), thumbprint: BASE64.encode(Sha256::digest(public)) })
}

/// The request for a certificate with this key, in DER.
pub(crate) fn signing_request(key: &str, host: &str) -> Result<Vec<u8>, rcgen::Error> {
    let mut parameters = rcgen::CertificateParams::new([host.to_owned()])?;
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    Ok(parameters.serialize_request(&rcgen::KeyPair::from_pem(key)?)?.der().to_vec())
}
