//! Whether a server's certificate names its host, by ZooKeeper's rules.

use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::extensions::GeneralName;

/// Whether a certificate is for this name or address. Its signature is not checked.
///
/// Without alternative names of hosts the common name counts, because ZooKeeper's manual makes such certificates.
pub fn names_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else { return false };
    let Ok(alternatives) = parsed.subject_alternative_name() else { return false };
    let mut alternatives = alternatives.iter().flat_map(|names| &names.value.general_names);
    let name = ServerName::try_from(host);
    if alternatives.any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_)))
    {
        return name.is_ok_and(|name| tls::is_valid_for(certificate, &name));
    }
    let Some(common) = tls::common_name(certificate) else { return false };
    let (common, lower) = (common.to_ascii_lowercase(), host.to_ascii_lowercase());
    match (common.split_once('*'), name) {
        (Some((start, end)), Ok(ServerName::DnsName(_))) => {
            let middle = lower.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
            middle.is_some_and(|middle| !middle.contains('.'))
        }
        _ => common == lower,
    }
}
