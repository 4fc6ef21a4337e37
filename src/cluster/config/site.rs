//! The section `site`, for hosts that share no private network.

use super::layer::{ConfigError, Layer};

/// The id is a part of each member's profile, which has to fit in a packet.
const ID_BYTES_MAX: usize = 32;

/// Where this host is, as far as other hosts need to know that to reach it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SiteOptions {
    /// Hosts with the same id reach each other at the addresses of their interfaces.
    pub id: Option<String>,
    /// Whether hosts of other sites can't connect to this one.
    pub is_outbound_only: bool,
}

impl SiteOptions {
    /// Whether a text can be the id of a site.
    pub fn is_id(text: &str) -> bool {
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        (1..=ID_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_valid)
    }
}

pub(super) fn read_site(layer: &Layer) -> Result<SiteOptions, ConfigError> {
    let id = Some(layer.text("site.id")).filter(|text| !text.is_empty());
    let is_outbound_only = layer.switch("site.outbound_only");
    let why = if id.is_some_and(|id| !SiteOptions::is_id(id)) {
        format!("site.id can have up to {ID_BYTES_MAX} letters, digits, - and _")
    } else if is_outbound_only && id.is_none() {
        "site.outbound_only needs site.id".to_owned()
    } else if is_outbound_only && layer.switch("server") {
        "a server can't have site.outbound_only, because all hosts must reach it".to_owned()
    } else if is_outbound_only && !layer.text("advertise_addr").is_empty() {
        "a host with site.outbound_only has no address for advertise_addr".to_owned()
    } else {
        return Ok(SiteOptions { id: id.map(str::to_owned), is_outbound_only });
    };
    Err(ConfigError::new(why))
}
