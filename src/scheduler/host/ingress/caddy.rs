//! Caddy's configuration. It works from Caddy 2.6 on.
//!
//! It finds routes, challenges and certificates by the names of the files that `folder` describes. A part
//! of a request becomes a part of such a name only after a regular expression has accepted it. What happens
//! to a request once its route is found is in `rules`.
//!
//! A running Caddy gets a change of this configuration only if `REVISION` in `setup` is raised.
//!
//! Caddy 2.6 can't retry a request with a body at a second replica, and uses one connection for all gRPC requests to a service.

use std::collections::BTreeSet;

use engines::proxy::{CLUSTER_HEADER, PROBE_ANSWER, PROBE_PATH, SETUP_HEADER};
use fleet_types::ingress::SEGMENTS_MAX;
use serde_json::{Value, json};

use super::folder::{CLUSTER, NEEDS_RULE};
use super::json::{FOUND, always, answer, capture, equals, file, not, redirect, status, when};
use super::rules;
use super::setup::Setup;

/// Where the container has the folder.
pub(super) const MOUNT: &str = "/portolan";
/// The server from which Caddy gets its own certificates. Only this container reaches its loopback.
const KEYS: &str = "127.0.0.1:2020";
/// The limit of Go's HTTP server, which Caddy had up to 2.11.4.
const HEADER_BYTES_MAX: u32 = 1 << 20;
/// The headers in which proxies and CDNs name the visitor, as patterns that ignore case. Each has at most one hyphen.
const ADDRESS_HEADERS: [&str; 13] = [
    "*Forwarded*",
    "*Real-IP",
    "*Client-IP",
    "*ClientIP",
    "*Connecting-IP*",
    "*External-Address",
    "*Originating-IP",
    "*Pseudo-IPv4",
    "*Remote-Addr",
    "*Remote-IP",
    "*SocketIP",
    "*User-IP",
    "*Viewer-Address",
];
const HOST: &str = "{http.request.host}";
/// Its group is what follows the first label.
const HOST_PATTERN: &str = r"^[a-z0-9-]+((?:\.[a-z0-9-]+)*)$";
/// The folder of the request's host name, or else of its wildcard.
pub(super) const SITE: &str = "{http.vars.site}";
/// The parts of the file's name, once a route is found.
pub(super) const PATH: &str = "{http.regexp.route.1}";
const SCHEME: &str = "{http.regexp.route.2}";
pub(super) const TARGET: &str = "{http.regexp.route.3}";
pub(super) const PORT: &str = "{http.regexp.route.4}";
pub(super) const MARK: &str = "{http.regexp.route.5}";

pub(super) fn configuration(setup: &Setup) -> Value {
    let mut needs_https = equals(SCHEME, "https");
    if !setup.trusted.is_empty() {
        // A proxy that has ended TLS would pass the redirect on, and the visitor would come back for ever.
        needs_https["not"] = json!([was_https(setup)]);
    }
    let to_https = when(&needs_https, &[redirect(&format!("https://{HOST}"))]);
    let http = public_server(setup, ":80", &["h1", "h2", "h2c"], Some(to_https));
    let mut https = public_server(setup, ":443", &["h1", "h2"], None);
    https["tls_connection_policies"] = json!([{}]);
    json!({
        "admin": { "disabled": true, "config": { "persist": false } },
        "logging": { "logs": logs() },
        "apps": {
            "tls": { "automation": { "policies": [{
                "get_certificate": [{ "via": "http", "url": format!("http://{KEYS}/") }],
                // Caddy orders nothing. Without an issuer, it would assume the public ones.
                "issuers": [{ "module": "acme", "ca": "https://127.0.0.1:1/" }],
                "disable_ocsp_stapling": true,
            }] } },
            "http": {
                "grace_period": "3s",
                "servers": {
                    "http": http,
                    "https": https,
                    "keys": server(KEYS, &["h1"], vec![lower_case_name(), keys()]),
                },
            },
        },
    })
}

/// Matches a request that a trusted proxy has received with TLS. A chain of proxies lists the visitor's scheme first.
pub(super) fn was_https(setup: &Setup) -> Value {
    json!({
        "remote_ip": { "ranges": setup.trusted },
        "header": { "X-Forwarded-Proto": ["https", "https,*", "wss"] },
    })
}

/// Many services believe these headers. Caddy itself replaces only `X-Forwarded-For`, `-Proto` and `-Host`, which it sets later.
fn remove_forged_headers(setup: &Setup) -> Value {
    // PHP and CGI read `X_Real_IP` as `X-Real-IP`, and an older Caddy passes such names on.
    let spellings = ADDRESS_HEADERS.map(|name| ["-", "_", "."].map(|sign| name.replace('-', sign)));
    let names: BTreeSet<_> = spellings.into_iter().flatten().collect();
    let remove = always(&json!({ "handler": "headers", "request": { "delete": names } }));

    if setup.trusted.is_empty() {
        return remove;
    }
    when(&not(&json!({ "remote_ip": { "ranges": setup.trusted } })), &[remove])
}

fn server(listen: &str, protocols: &[&str], mut routes: Vec<Value>) -> Value {
    routes.push(status(404));
    json!({
        "listen": [listen],
        "protocols": protocols,
        "automatic_https": { "disable": true },
        "read_header_timeout": "1m",
        "routes": routes,
    })
}

/// `first` may answer in place of a route.
fn public_server(setup: &Setup, listen: &str, protocols: &[&str], first: Option<Value>) -> Value {
    let handlers: Vec<_> =
        first.into_iter().chain([remove_forged_headers(setup)]).chain(rules::all(setup)).collect();
    let routes = vec![probe(setup), lower_case(), of_site(&[challenge(), route(&handlers)])];
    let mut server = server(listen, protocols, routes);
    if setup.has_access_log {
        server["logs"] = json!({});
    }
    if setup.has_strict_defaults {
        // Large cookies and quiet gRPC streams work without the ingress, and with an earlier Caddy. A negative time means no limit.
        server["max_header_bytes"] = HEADER_BYTES_MAX.into();
        server["read_idle_timeout"] = "-1s".into();
        server["write_idle_timeout"] = "-1s".into();
    }
    if setup.is_recent && !setup.trusted.is_empty() {
        server["trusted_proxies"] = json!({ "source": "static", "ranges": setup.trusted });
        // This reads `X-Forwarded-For` from the right. The visitor may have written its left part.
        server["trusted_proxies_strict"] = 1.into();
    }
    server
}

/// Requests go to the standard output, and all else to the standard error. Headers and queries are left out,
/// because they carry tokens.
fn logs() -> Value {
    let encoder = json!({ "format": "filter", "wrap": { "format": "json" }, "fields": {
        "request>headers": { "filter": "delete" },
        "request>tls": { "filter": "delete" },
        "request>uri": { "filter": "regexp", "regexp": r"\?.*" },
        "resp_headers": { "filter": "delete" },
    } });
    let access = "http.log.access";
    json!({
        // Anybody can cause the messages of TLS, with an unknown name or token.
        "default": { "encoder": encoder, "exclude": ["tls.handshake", "tls.issuance", access] },
        "access": { "encoder": encoder, "include": [access], "writer": { "output": "stdout" } },
    })
}

fn probe(setup: &Setup) -> Value {
    // Caddy 2.8 has renamed this variable.
    let unlogged = always(&json!({ "handler": "vars", "log_skip": true, "skip_log": true }));
    let headers = json!({ SETUP_HEADER: [setup.id()], "Cache-Control": ["no-store"] });
    let anonymous = json!({ "body": PROBE_ANSWER, "headers": headers });

    // The cluster is no part of the setup, so that an upgrade needs no reload. Caddy names it from its next start on.
    let mut named = anonymous.clone();
    named["headers"][CLUSTER_HEADER] = json!(["{http.regexp.cluster.1}"]);
    let name = when(&capture("cluster", FOUND, "=([0-9a-f]+)$"), &[answer(named)]);
    let name = when(&file(&format!("{MOUNT}/{CLUSTER}"), &["/=*"]), &[name]);
    when(&json!({ "path": [PROBE_PATH] }), &[unlogged, name, answer(anonymous)])
}

/// Matches the first of these files that the request's site has.
fn site_file(patterns: &[String]) -> Value {
    file(&format!("{MOUNT}/hosts/{SITE}"), patterns)
}

fn of_site(routes: &[Value]) -> Value {
    let choose = |site: &str| always(&json!({ "handler": "vars", "site": site }));
    let is_known = file(&format!("{MOUNT}/hosts"), &[format!("/{HOST}/")]);
    let site = [choose(HOST), when(&not(&is_known), &[choose("_{http.regexp.host.1}")])];
    when(&capture("host", HOST, HOST_PATTERN), &[&site, routes].concat())
}

/// Host names have no case, but the names of files do.
fn lower_case() -> Value {
    let letters = ('A'..='Z')
        .map(|letter| json!({ "search": letter, "replace": letter.to_ascii_lowercase() }));
    let request = json!({ "replace": { "Host": letters.collect::<Vec<_>>() } });
    json!({
        "match": [capture("capitals", HOST, "[A-Z]")],
        "handle": [{ "handler": "headers", "request": request }],
    })
}

/// The same for the name in a handshake.
fn lower_case_name() -> Value {
    let letters =
        ('A'..='Z').map(|letter| json!({ "find": letter, "replace": letter.to_ascii_lowercase() }));
    json!({ "handle": [{ "handler": "rewrite", "uri_substring": letters.collect::<Vec<_>>() }] })
}

fn challenge() -> Value {
    let pattern = r"^/\.well-known/acme-challenge/([A-Za-z0-9_-]+)$";
    let respond = when(
        &capture("account", FOUND, "=([A-Za-z0-9_-]+)$"),
        &[answer(json!({ "body": "{http.regexp.token.1}.{http.regexp.account.1}" }))],
    );
    let token = json!({ "path_regexp": { "name": "token", "pattern": pattern } });
    when(&token, &[when(&site_file(&["/=*".to_owned()]), &[respond])])
}

/// Finds the route with the longest path, and passes the request to `handlers`.
fn route(handlers: &[Value]) -> Value {
    let segments =
        (0..SEGMENTS_MAX).fold(String::new(), |rest, _| format!("(?:(/[A-Za-z0-9._~-]+){rest})?"));
    let path =
        json!({ "path_regexp": { "name": "path", "pattern": format!("^{segments}(?:/|$)") } });
    let mut patterns = vec!["/@*".to_owned()];
    for count in 1..=SEGMENTS_MAX {
        patterns.insert(0, patterns[0].replace("/@", &format!("{{http.regexp.path.{count}}}/@")));
    }
    let parts = format!("^(.*/)@!?(https?),([^,]+),([0-9]+)({NEEDS_RULE})?$");
    when(&path, &[when(&site_file(&patterns), &[when(&capture("route", FOUND, &parts), handlers)])])
}

fn keys() -> Value {
    let root = format!("{MOUNT}/keys");
    let send = json!({
        "match": [file(&root, &["/{http.regexp.name.0}", "/_{http.regexp.name.1}"])],
        "handle": [
            { "handler": "rewrite", "uri": format!("{FOUND}?") },
            { "handler": "file_server", "root": root },
        ],
    });
    when(&capture("name", "{http.request.uri.query.server_name}", HOST_PATTERN), &[send])
}
