//! The certificates of a member: those that it makes for itself, and the check of a peer's address.

use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use base::time;
use etcd_api::{Roster, Url};
use node::identity;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::extensions::GeneralName;

use super::error::{MemberError, in_file};
use super::options::Security;
use crate::member::{create_private, resolve};

/// With auto-tls, names the certificate in `folder`, and makes it if there is no valid one. etcd's own
/// files are not used, because members of earlier releases lack their curve, P-521.
pub(super) fn sign_own(
    security: &mut Security,
    folder: &Path,
    urls: &[Url],
) -> Result<(), MemberError> {
    let Some(years) = security.self_signed_years else { return Ok(()) };
    let (cert_file, key_file) = (folder.join("cert.pem"), folder.join("key.pem"));
    let is_valid =
        CertificateDer::from_pem_file(&cert_file).is_ok_and(|found| !tls::has_expired(&found));
    if !is_valid || !key_file.exists() {
        let (certificate, key) = self_signed(urls, years).map_err(tls::TlsError::from)?;
        create_private(folder)?;
        identity::store(&key_file, &key).map_err(in_file(&key_file))?;
        std::fs::set_permissions(&key_file, std::fs::Permissions::from_mode(0o600))
            .map_err(in_file(&key_file))?;
        identity::store(&cert_file, &certificate).map_err(in_file(&cert_file))?;
    }
    (security.files.cert_file, security.files.key_file) = (Some(cert_file), Some(key_file));
    Ok(())
}

fn self_signed(urls: &[Url], years: u16) -> Result<(String, String), rcgen::Error> {
    let hosts: Vec<String> = urls.iter().map(|url| url.host().to_owned()).collect();
    let mut parameters = rcgen::CertificateParams::new(hosts)?;
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(time::wall_seconds());
    parameters.not_before = now - Duration::from_mins(1);
    parameters.not_after = now + Duration::from_hours(24 * 365 * u64::from(years));
    parameters.distinguished_name.push(rcgen::DnType::CommonName, "etcd");
    let key = rcgen::KeyPair::generate()?;
    Ok((parameters.self_signed(&key)?.pem(), key.serialize_pem()))
}

/// Whether a peer with this certificate may connect from `address`: the certificate has that address, a name
/// that leads there, or neither addresses nor names. A wildcard stands for the hosts of the members.
pub(super) async fn names_address(
    certificate: &CertificateDer<'_>,
    address: IpAddr,
    roster: &Roster,
) -> bool {
    if tls::is_valid_for(certificate, &ServerName::from(address)) {
        return true;
    }
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else { return false };
    let Ok(extension) = parsed.subject_alternative_name() else { return false };
    let (mut hosts, mut has_address) = (Vec::new(), false);
    for name in extension.iter().flat_map(|extension| &extension.value.general_names) {
        match name {
            GeneralName::DNSName(host) => hosts.push((*host).to_owned()),
            GeneralName::IPAddress(_) => has_address = true,
            _ => {}
        }
    }
    if hosts.is_empty() {
        return !has_address;
    }
    hosts.retain(|host| !host.starts_with('*'));
    for url in roster
        .list()
        .iter()
        .flat_map(|member| &member.peer_urls)
        .filter_map(|url| url.parse::<Url>().ok())
    {
        if ServerName::try_from(url.host()).is_ok_and(|name| tls::is_valid_for(certificate, &name))
        {
            hosts.insert(0, url.host().to_owned());
        }
    }
    for host in hosts {
        if resolve(&host).await.contains(&address) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_peer_connects_from_an_address_in_its_certificate() {
        for (urls, expected) in [
            (&["https://127.0.0.1:1"][..], true),
            (&["https://127.0.0.2:1"], false),
            (&["https://127.0.0.2:1", "https://localhost:1"], true),
            (&[], true),
        ] {
            let urls: Vec<Url> = urls.iter().map(|url| url.parse().unwrap()).collect();
            let certificate =
                CertificateDer::from_pem_slice(self_signed(&urls, 1).unwrap().0.as_bytes())
                    .unwrap();
            let found =
                names_address(&certificate, [127, 0, 0, 1].into(), &Roster::default()).await;
            assert_eq!(found, expected, "{urls:?}");
        }
    }
}
