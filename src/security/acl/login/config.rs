//! Reads the configuration of an auth method. Source: Consul, "JWT Auth Method".

use std::collections::{BTreeMap, BTreeSet};

use base::go_format::GoError;
use base::go_json::{Fields, mismatch};
use jsonwebtoken::{Algorithm, DecodingKey};
use reqwest::{Certificate, Url};
use serde_json::Value;

use super::keys::{self, ALGORITHMS};
use super::records::AuthMethod;
use crate::grants::is_name;

/// Maximum length of the name of a method, in bytes. Source: Consul.
const NAME_BYTES_MAX: usize = 128;
/// The default of `ClockSkewLeeway`, and that of the other two leeways, in seconds. Source: Consul.
const SKEW_DEFAULT: i64 = 60;
const LEEWAY_DEFAULT: i64 = 150;

/// Why an auth method is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConfigError {
    #[error("no Name is set")]
    NoName,
    #[error("invalid Name. Only alphanumeric characters, '-' and '_' are allowed")]
    Name,
    #[error("Type should be one of: [jwt]")]
    Kind,
    #[error("TokenLocality should be one of 'local' or 'global'")]
    Locality,
    #[error("error decoding config: {0}")]
    Field(#[from] GoError),
    #[error(
        "exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set for type \"jwt\""
    )]
    Sources,
    #[error("'{0}CACert' should not be set unless '{0}URL' is set")]
    UnusedAuthority(&'static str),
    #[error("'{0}CACert' has no certificate in PEM")]
    Authority(&'static str),
    #[error("'{0}URL' must begin with https:// or http://")]
    Url(&'static str),
    #[error(
        "error parsing public key: it must be PEM, for RSA with 2048 to 8192 bits, P-256, P-384 or Ed25519"
    )]
    Key,
    #[error("Invalid supported algorithm: {0}. There are {ALGORITHMS:?}")]
    Algorithm(String),
    #[error("{0} contains multiple mappings for key {1:?}")]
    Mapping(&'static str, String),
}

/// Where the keys of an issuer are.
pub(super) enum KeySource {
    Configured(Vec<DecodingKey>),
    Published(Address),
}

/// The address at which an issuer publishes its keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Address {
    pub(super) url: String,
    /// Whether `url` is the issuer of OIDC, and not the set of keys itself.
    pub(super) is_discovery: bool,
    /// The only authorities to trust, in PEM; empty for the public ones.
    pub(super) authorities: String,
}

/// A valid configuration. Times are in seconds.
pub(super) struct Config {
    pub(super) source: KeySource,
    pub(super) algorithms: Vec<Algorithm>,
    /// The claim `iss` must be equal to each of them.
    pub(super) issuers: Vec<String>,
    pub(super) audiences: Vec<String>,
    /// For each claim, its name below `value` or `list` in binding rules.
    pub(super) values: BTreeMap<String, String>,
    pub(super) lists: BTreeMap<String, String>,
    pub(super) clock_skew: i64,
    /// The life of a JWT that has no end, and of one that has no beginning.
    pub(super) expiration_leeway: i64,
    pub(super) not_before_leeway: i64,
}

impl Config {
    pub(super) fn of(method: &AuthMethod) -> Result<Self, ConfigError> {
        if method.name.is_empty() {
            return Err(ConfigError::NoName);
        } else if !is_name(&method.name, NAME_BYTES_MAX) {
            return Err(ConfigError::Name);
        } else if method.kind != "jwt" {
            return Err(ConfigError::Kind);
        } else if !matches!(method.locality.as_str(), "" | "local" | "global") {
            return Err(ConfigError::Locality);
        }
        let fields = &mut Fields::plain(&method.config, "Config")?;
        let source = key_source(fields)?;
        let mut issuers = vec![fields.string("BoundIssuer")?];
        issuers.retain(|issuer| !issuer.is_empty());
        if let KeySource::Published(Address { url, is_discovery: true, .. }) = &source {
            issuers.push(url.clone());
        }
        let config = Self {
            source,
            algorithms: algorithms(texts(fields, "JWTSupportedAlgs")?)?,
            issuers,
            audiences: texts(fields, "BoundAudiences")?,
            values: mappings(fields, "ClaimMappings")?,
            lists: mappings(fields, "ListClaimMappings")?,
            clock_skew: leeway(fields, "ClockSkewLeeway", SKEW_DEFAULT)?,
            expiration_leeway: leeway(fields, "ExpirationLeeway", LEEWAY_DEFAULT)?,
            not_before_leeway: leeway(fields, "NotBeforeLeeway", LEEWAY_DEFAULT)?,
        };
        fields.finish()?;
        Ok(config)
    }
}

fn key_source(fields: &mut Fields<'_>) -> Result<KeySource, ConfigError> {
    let configured = texts(fields, "JWTValidationPubKeys")?;
    match (configured.as_slice(), address(fields, "JWKS")?, address(fields, "OIDCDiscovery")?) {
        ([], Some(address), None) => Ok(KeySource::Published(address)),
        ([], None, Some(address)) => {
            Ok(KeySource::Published(Address { is_discovery: true, ..address }))
        }
        ([_, ..], None, None) => {
            let keys: Option<_> = configured.iter().map(|text| keys::from_pem(text)).collect();
            keys.map(KeySource::Configured).ok_or(ConfigError::Key)
        }
        _ => Err(ConfigError::Sources),
    }
}

fn address(fields: &mut Fields<'_>, prefix: &'static str) -> Result<Option<Address>, ConfigError> {
    let url = fields.string(&format!("{prefix}URL"))?;
    let authorities = fields.string(&format!("{prefix}CACert"))?;
    if url.is_empty() {
        return if authorities.is_empty() {
            Ok(None)
        } else {
            Err(ConfigError::UnusedAuthority(prefix))
        };
    }
    if !Url::parse(&url).is_ok_and(|url| matches!(url.scheme(), "http" | "https")) {
        return Err(ConfigError::Url(prefix));
    }
    let certificates = Certificate::from_pem_bundle(authorities.as_bytes()).unwrap_or_default();
    if certificates.is_empty() && !authorities.is_empty() {
        return Err(ConfigError::Authority(prefix));
    }
    Ok(Some(Address { url, is_discovery: false, authorities }))
}

fn algorithms(names: Vec<String>) -> Result<Vec<Algorithm>, ConfigError> {
    if names.is_empty() {
        return Ok(ALGORITHMS.to_vec());
    }
    let supported = |name: String| {
        let algorithm = name.parse::<Algorithm>().ok();
        algorithm
            .filter(|algorithm| ALGORITHMS.contains(algorithm))
            .ok_or(ConfigError::Algorithm(name))
    };
    names.into_iter().map(supported).collect()
}

/// As in Consul, a single text is a list too.
fn texts(fields: &mut Fields<'_>, name: &str) -> Result<Vec<String>, GoError> {
    let text = |item: &Value| {
        item.as_str().map(str::to_owned).ok_or_else(|| mismatch(item, name, "string"))
    };
    items(fields.take(name)).iter().map(text).collect()
}

/// The items of a list, or a single value as the only item.
pub(super) fn items(value: Option<&Value>) -> &[Value] {
    match value {
        None => &[],
        Some(Value::Array(items)) => items,
        Some(single) => std::slice::from_ref(single),
    }
}

fn mappings(
    fields: &mut Fields<'_>,
    name: &'static str,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let mappings = fields.string_map(name)?;
    let mut seen = BTreeSet::new();
    match mappings.values().find(|target| !seen.insert((*target).clone())) {
        Some(target) => Err(ConfigError::Mapping(name, target.clone())),
        None => Ok(mappings),
    }
}

/// As in Consul, 0 means the default, and a negative time means none.
fn leeway(fields: &mut Fields<'_>, name: &str, default: i64) -> Result<i64, GoError> {
    let nanos = fields.duration_nanos(name)?;
    Ok(if nanos == 0 { default } else { nanos.max(0) / 1_000_000_000 })
}
