//! The flags for TLS.

use members::etcd::Security;
use tls::{CipherSuites, Version};

use super::error::FlagError;
use super::values::Values;

/// The longest life of a self-signed certificate in years. Its last year must have four digits.
const YEARS_MAX: u16 = 1000;
/// Go accepts these names, and like rustls always offers all three.
const SUITES_OF_TLS_13: [&str; 3] =
    ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"];

/// Whose connections the flags are about.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Clients,
    Peers,
}

pub(super) fn read(values: &Values, side: Side) -> Result<Security, FlagError> {
    let flag = |name: &str| match (side, name) {
        (Side::Peers, _) => format!("peer-{name}"),
        (Side::Clients, "crl-file" | "cert-allowed-cn" | "cert-allowed-hostname") => {
            format!("client-{name}")
        }
        (Side::Clients, _) => name.to_owned(),
    };
    let is_used = |name| !matches!(values.text(&flag(name)), "" | "false");
    let has_tls = is_used("cert-file") || is_used("auto-tls");
    for (name, needed, applies) in [
        ("cert-file", "key-file", true),
        ("key-file", "cert-file", true),
        ("client-cert-file", "client-key-file", true),
        ("client-key-file", "client-cert-file", true),
        ("client-cert-auth", "trusted-ca-file", has_tls),
        ("cert-allowed-cn", "trusted-ca-file", true),
        ("cert-allowed-hostname", "trusted-ca-file", true),
    ] {
        if applies && is_used(name) && !is_used(needed) {
            return Err(FlagError::Needs(flag(name), flag(needed)));
        }
    }
    if is_used("cert-allowed-cn") && is_used("cert-allowed-hostname") {
        return Err(FlagError::Exclusive(flag("cert-allowed-cn"), flag("cert-allowed-hostname")));
    }
    let path = |name| values.path(&flag(name));
    let files = tls::Settings {
        cert_file: path("cert-file"),
        key_file: path("key-file"),
        ca_file: path("trusted-ca-file"),
        crl_file: path("crl-file"),
        verify_incoming: is_used("trusted-ca-file"),
        allowed_common_names: values.list(&flag("cert-allowed-cn")),
        allowed_hostnames: values.list(&flag("cert-allowed-hostname")),
        ..protocol(values)?
    };
    let years = values.number::<u16>("self-signed-cert-validity")?.clamp(1, YEARS_MAX);
    Ok(Security {
        files,
        outgoing: path("client-cert-file").zip(path("client-key-file")),
        self_signed_years: (is_used("auto-tls") && !is_used("cert-file")).then_some(years),
        checks_address: !values.is_on("peer-skip-client-san-verification"),
    })
}

/// The versions and the suites, which both sides share.
fn protocol(values: &Values) -> Result<tls::Settings, FlagError> {
    let version = |flag| match values.text(flag) {
        "TLS1.2" => Some(Version::Tls12),
        "TLS1.3" => Some(Version::Tls13),
        _ => None,
    };
    let (min_version, max_version) =
        (version("tls-min-version").unwrap_or_default(), version("tls-max-version"));
    let mut names = values.list("cipher-suites");
    match (min_version, max_version) {
        (Version::Tls13, Some(Version::Tls12)) => return Err(FlagError::TlsVersions),
        (Version::Tls13, _) if !names.is_empty() => return Err(FlagError::SuitesOfTls13),
        _ => {}
    }
    names.retain(|name| !SUITES_OF_TLS_13.contains(&name.as_str()));
    let suites = CipherSuites::named(&names.join(",")).map_err(|unknown| {
        FlagError::invalid("cipher-suites", &unknown.0, "unexpected TLS cipher suite")
    })?;
    let cipher_suites = values.is_set("cipher-suites").then_some(suites);
    Ok(tls::Settings { min_version, max_version, cipher_suites, ..tls::Settings::default() })
}
