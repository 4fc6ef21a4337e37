//! The keys for authentication and TLS.

use members::zookeeper::QuorumTls;
use tls::{CipherSuites, Version};
use zookeeper_api::{
    AuthOptions, ClientAuth, JaasError, KeyStore, SaslUsers, StoreFormat, Tls, TlsOptions,
};

use super::error::ConfigError;
use super::properties::read_text;
use super::values::Values;

const JAAS_FILE: &str = "java.security.auth.login.config";
/// The schemes that are built in, as the names of ZooKeeper's classes have them.
const PROVIDERS: [&str; 4] = ["SASL", "X509", "Digest", "IP"];

pub(super) fn auth(values: &Values) -> Result<AuthOptions, ConfigError> {
    let classes = PROVIDERS
        .map(|name| format!("org.apache.zookeeper.server.auth.{name}AuthenticationProvider"));
    for key in values.keys_of("authProvider.*") {
        values.choice(key, &classes.each_ref().map(|class| (class.as_str(), ())))?;
    }
    let text = |key: &str| values.text(key).map(str::to_owned);
    let options = AuthOptions {
        super_digest: text("DigestAuthenticationProvider.superDigest"),
        x509_super_user: text("X509AuthenticationProvider.superUser"),
        sasl_users: sasl_users(values)?,
        sasl_super_users: values.keys_of("superUser superUser.*").filter_map(text).collect(),
        required_schemes: required_schemes(values)?,
        allow_failed_sasl: values.is_on("allowSaslFailedClients")?,
        skip_acl: values.turns_off("skipACL", "yes")?,
    };
    options.validate().map_err(|error| values.invalid("authentication", error))?;
    Ok(options)
}

fn sasl_users(values: &Values) -> Result<SaslUsers, ConfigError> {
    if let Some(text) = &values.extras.logins {
        return SaslUsers::from_jaas(text, "Server")
            .map_err(|error| values.invalid("ZOO_SERVER_USERS", error));
    }
    let Some(location) = values.text(JAAS_FILE) else { return Ok(SaslUsers::default()) };
    // Java also takes a URL, and a second `=` for "only this file".
    let text = read_text(location.trim_start_matches('=').trim_start_matches("file:").as_ref())?;
    match SaslUsers::from_jaas(&text, values.text("sasl.serverconfig").unwrap_or_default()) {
        Err(missing @ JaasError::NoSection(_)) => {
            tracing::warn!("{location}: {missing}, so no client can log in with SASL");
            Ok(SaslUsers::default())
        }
        users => users.map_err(|error| values.invalid(JAAS_FILE, error)),
    }
}

fn required_schemes(values: &Values) -> Result<Vec<String>, ConfigError> {
    if values.is_on("sessionRequireClientSASLAuth")? {
        return Ok(vec!["sasl".to_owned()]);
    }
    match (values.is_on("enforce.auth.enabled")?, values.list("enforce.auth.schemes")) {
        (false, _) => Ok(Vec::new()),
        (true, schemes) if schemes.is_empty() => {
            Err(ConfigError::Missing("enforce.auth.schemes".to_owned()))
        }
        (true, schemes) => Ok(schemes),
    }
}

pub(super) fn client_tls(values: &Values, allows_plain: bool) -> Result<Tls, ConfigError> {
    Tls::new(TlsOptions { allows_plain, ..tls_options(values, "ssl")? })
        .map_err(|error| ConfigError::Tls("ssl", error))
}

pub(super) fn quorum_tls(values: &Values) -> Result<QuorumTls, ConfigError> {
    let options = tls_options(values, "ssl.quorum")?;
    if options.trust_store.is_none() {
        return Err(ConfigError::Missing("ssl.quorum.trustStore.location".to_owned()));
    }
    Ok(QuorumTls {
        needs_certificate: matches!(options.client_auth, ClientAuth::Need),
        checks_names: values.is_on("ssl.quorum.hostnameVerification")?,
        looks_up_names: values.is_on("ssl.quorum.allowReverseDnsLookup")?,
        credentials: options
            .credentials("quorum")
            .map_err(|error| ConfigError::Tls("ssl.quorum", error))?,
    })
}

fn tls_options(values: &Values, prefix: &str) -> Result<TlsOptions, ConfigError> {
    let choices =
        [("need", ClientAuth::Need), ("want", ClientAuth::Want), ("none", ClientAuth::None)];
    let options = TlsOptions {
        settings: protocol(values, prefix)?,
        key_store: store(values, &format!("{prefix}.keyStore"))?,
        trust_store: store(values, &format!("{prefix}.trustStore"))?,
        client_auth: values.choice(&format!("{prefix}.clientAuth"), &choices)?,
        allows_plain: false,
    };
    match options {
        TlsOptions { key_store: None, .. } => {
            Err(ConfigError::Missing(format!("{prefix}.keyStore.location")))
        }
        TlsOptions { trust_store: None, client_auth: ClientAuth::Need, .. } => {
            Err(ConfigError::Missing(format!("{prefix}.trustStore.location")))
        }
        _ => Ok(options),
    }
}

fn store(values: &Values, prefix: &str) -> Result<Option<KeyStore>, ConfigError> {
    let key = |name: &str| format!("{prefix}.{name}");
    let Some(path) = values.path(&key("location")) else { return Ok(None) };
    let password = match values.path(&key("passwordPath")) {
        Some(file) => read_text(&file)?.trim_end_matches('\n').to_owned(),
        None => values.text(&key("password")).unwrap_or_default().to_owned(),
    };
    let format = values.text(&key("type")).map(|name| {
        StoreFormat::named(name)
            .ok_or_else(|| values.invalid(&key("type"), "expected JKS, PKCS12 or PEM"))
    });
    Ok(Some(KeyStore { path, password, format: format.transpose()? }))
}

/// The versions and the suites.
fn protocol(values: &Values, prefix: &str) -> Result<tls::Settings, ConfigError> {
    let mut settings = tls::Settings::default();
    let keys = [format!("{prefix}.enabledProtocols"), format!("{prefix}.protocol")];
    if let Some(key) = keys.iter().find(|key| values.text(key).is_some()) {
        let has =
            |version: &str| values.list(key).iter().any(|name| name == version || name == "TLS");
        match (has("TLSv1.2"), has("TLSv1.3")) {
            (true, true) => {}
            (true, false) => settings.max_version = Some(Version::Tls12),
            (false, true) => settings.min_version = Version::Tls13,
            (false, false) => return Err(values.invalid(key, "expected TLSv1.2 or TLSv1.3")),
        }
    }
    let key = format!("{prefix}.ciphersuites");
    if values.text(&key).is_some() {
        // The suites of TLS 1.3 are always offered, and those with DHE never.
        let mut names = values.list(&key);
        let is_tls13 =
            |name: &String| name.starts_with("TLS_AES_") || name.starts_with("TLS_CHACHA20_");
        let has_tls13 = names.iter().any(is_tls13);
        names.retain(|name| !is_tls13(name) && !name.starts_with("TLS_DHE_"));
        let suites = CipherSuites::named(&names.join(","))
            .map_err(|unknown| values.invalid(&key, unknown.to_string()))?;
        // The server would start, and then refuse every client that has the same list.
        if !has_tls13 && suites.obsolete.len() == names.len() {
            let reason = "none of these suites is offered; add one with ECDHE and GCM, such as \
                TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
            return Err(values.invalid(&key, reason));
        }
        settings.cipher_suites = Some(suites);
    }
    Ok(settings)
}
