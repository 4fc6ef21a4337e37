//! Caddy's configuration, which is the same for all routes. It works from Caddy 2.6 on.
//!
//! It finds routes, challenges and certificates by the names of the files that `folder` describes. A part
//! of a request becomes a part of such a name only after a regular expression has accepted it.

use engines::proxy::{PROBE_ANSWER, PROBE_PATH};
use model::ingress::SEGMENTS_MAX;
use serde_json::{Value, json};

/// Where the container has the folder.
pub(super) const MOUNT: &str = "/portolan";
/// The server from which Caddy gets its own certificates. Only this container reaches its loopback.
const KEYS: &str = "127.0.0.1:2020";
const HOST: &str = "{http.request.host}";
const HOST_PATTERN: &str = r"^[a-z0-9-]+(\.[a-z0-9-]+)*$";
const FOUND: &str = "{http.matchers.file.relative}";

pub(super) fn configuration() -> Value {
    let server = |listen: &str, protocols: &[&str], mut routes: Vec<Value>| {
        routes.push(json!({ "handle": [{ "handler": "static_response", "status_code": 404 }] }));
        json!({
            "listen": [listen],
            "protocols": protocols,
            "automatic_https": { "disable": true },
            "read_header_timeout": "1m",
            "routes": routes,
        })
    };
    let probe = answer(&json!({ "path": [PROBE_PATH] }), &json!({ "body": PROBE_ANSWER }));
    let redirect = answer(
        &json!({ "vars": { "{http.regexp.route.1}": ["https"] } }),
        &json!({
            "status_code": 308,
            "headers": { "Location": [format!("https://{HOST}{{http.request.uri}}")] },
        }),
    );
    let plain = vec![probe, lower_case(), of_host(&[challenge(), route(Some(redirect))])];
    let mut https = server(":443", &["h1", "h2"], vec![lower_case(), of_host(&[route(None)])]);
    https["tls_connection_policies"] = json!([{}]);
    json!({
        "admin": { "disabled": true, "config": { "persist": false } },
        // Anybody can cause these messages, with an unknown name or token.
        "logging": { "logs": { "default": { "exclude": ["tls.handshake", "tls.issuance"] } } },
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
                    "http": server(":80", &["h1", "h2", "h2c"], plain),
                    "https": https,
                    "keys": server(KEYS, &["h1"], vec![lower_case_name(), keys()]),
                },
            },
        },
    })
}

/// Matchers of one set run in any order, so one that needs the result of another is nested.
fn when(matcher: &Value, routes: &[Value]) -> Value {
    json!({ "match": [matcher], "handle": [{ "handler": "subroute", "routes": routes }] })
}

fn answer(matcher: &Value, response: &Value) -> Value {
    let mut handler = response.clone();
    handler["handler"] = "static_response".into();
    json!({ "match": [matcher], "handle": [handler] })
}

/// Matches a placeholder, and calls the groups `http.regexp.NAME.1` and so on.
fn capture(name: &str, placeholder: &str, pattern: &str) -> Value {
    json!({ "vars_regexp": { placeholder: { "name": name, "pattern": pattern } } })
}

/// Matches the first of these files that the request's host has.
fn file(patterns: &[String]) -> Value {
    json!({ "file": { "root": format!("{MOUNT}/hosts/{HOST}"), "try_files": patterns } })
}

fn of_host(routes: &[Value]) -> Value {
    when(&capture("host", HOST, HOST_PATTERN), routes)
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
    let respond = answer(
        &capture("account", FOUND, "=([A-Za-z0-9_-]+)$"),
        &json!({ "body": "{http.regexp.token.1}.{http.regexp.account.1}" }),
    );
    let token = json!({ "path_regexp": { "name": "token", "pattern": pattern } });
    when(&token, &[when(&file(&["/=*".to_owned()]), &[respond])])
}

/// Finds the route with the longest path. `first` may answer in place of the service.
fn route(first: Option<Value>) -> Value {
    let segments =
        (0..SEGMENTS_MAX).fold(String::new(), |rest, _| format!("(?:(/[A-Za-z0-9._~-]+){rest})?"));
    let path =
        json!({ "path_regexp": { "name": "path", "pattern": format!("^{segments}(?:/|$)") } });
    let mut patterns = vec!["/@*".to_owned()];
    for count in 1..=SEGMENTS_MAX {
        patterns.insert(0, patterns[0].replace("/@", &format!("{{http.regexp.path.{count}}}/@")));
    }
    let is_grpc = json!({ "Content-Type": { "pattern": "^application/grpc($|[+;])" } });
    let grpc = json!({ "match": [{ "header_regexp": is_grpc }], "handle": [proxy("h2c")] });
    let handlers: Vec<_> =
        first.into_iter().chain([grpc, json!({ "handle": [proxy("1.1")] })]).collect();
    let parts = capture("route", FOUND, "@!?(https?),([^,]+),([0-9]+)$");
    when(&path, &[when(&file(&patterns), &[when(&parts, &handlers)])])
}

/// Each request gets a connection of its own. So the kernel chooses a copy for each request and each retry,
/// and no idle connection leads to a copy that has left or to a host that is dead.
fn proxy(version: &str) -> Value {
    json!({
        "handler": "reverse_proxy",
        "upstreams": [{ "dial": "tcp4/{http.regexp.route.2}:{http.regexp.route.3}" }],
        "transport": {
            "protocol": "http",
            "versions": [version],
            "compression": false,
            "dial_timeout": "750ms",
            "keep_alive": { "enabled": false, "probe_interval": "5s" },
        },
        // No request has this method. Caddy would repeat a GET that makes a copy crash at all the others.
        "load_balancing": {
            "try_duration": "8s",
            "try_interval": "100ms",
            "retry_match": [{ "method": ["NEVER"] }],
        },
    })
}

fn keys() -> Value {
    json!({
        "match": [capture("name", "{http.request.uri.query.server_name}", HOST_PATTERN)],
        "handle": [
            { "handler": "rewrite", "uri": "/{http.regexp.name.0}?" },
            { "handler": "file_server", "root": format!("{MOUNT}/keys") },
        ],
    })
}
