//! The settings of a client.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::admission::Admission;
use super::files::TlsError;
use super::protocol::Usage;
use super::settings::Settings;
use super::trust::{Servers, Trust};

/// What a client expects of a server's certificate.
#[derive(Clone, Debug)]
pub enum Expect {
    /// It is of a trusted authority, and has the name or the address that the client has connected to.
    DialledName,
    /// It is of a trusted authority, and has this name.
    Name(ServerName<'static>),
    /// It is of a trusted authority.
    AnyName,
    /// Nothing: the connection is encrypted, but anybody may be at its other end.
    Anything,
}

/// Reads the files of a client. If they name no authority, it trusts those in `public`.
///
/// # Errors
///
/// If a file can't be used.
pub fn client_config(
    settings: &Settings,
    public: &[CertificateDer<'static>],
    expect: Expect,
) -> Result<ClientConfig, TlsError> {
    let mut trusted = settings.read_authorities(&Usage::Https)?;
    if settings.ca_file.is_some() {
        trusted.extend(
            Settings { ca_file: None, ..settings.clone() }.read_authorities(&Usage::Https)?,
        );
    }
    if !settings.has_authority() {
        trusted.extend_from_slice(public);
    }
    let servers = Servers { trust: Trust::new(trusted, Admission::default()), expect };
    Ok(configure(settings, servers, settings.read_pair(&Usage::Https)?)?)
}

pub(crate) fn configure(
    settings: &Settings,
    servers: Servers,
    pair: Option<Arc<CertifiedKey>>,
) -> Result<ClientConfig, rustls::Error> {
    let builder = ClientConfig::builder_with_provider(settings.provider());
    let builder = builder.with_protocol_versions(settings.versions())?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(servers));
    Ok(match pair {
        Some(pair) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair))),
        None => builder.with_no_client_auth(),
    })
}
