//! The part of Caddy's configuration that handles a request whose route is found.
//!
//! Each request gets its own connection to a replica. If that connection can't be opened within 0.75 s, Caddy tries again for 8 s, and
//! then answers with status 502.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fleet_types::ingress::{Headers, RouteOptions, ServiceTls, Users, digest};
use serde_json::{Map, Value, json};

use super::caddy::{MARK, MOUNT, PATH, PORT, SITE, TARGET, was_https};
use super::folder::{NEEDS_RULE, authorities_file};
use super::json::{FOUND, always, capture, equals, file, literal, not, redirect, status, when};
use super::login;
use super::setup::{Rule, Setup};

/// The types of content that are compressed. Streams of events are not among them.
const COMPRESSED: [&str; 13] = [
    "application/atom+xml*",
    "application/javascript*",
    "application/json*",
    "application/rss+xml*",
    "application/wasm*",
    "application/xml*",
    "image/svg+xml*",
    "text/css*",
    "text/csv*",
    "text/html*",
    "text/javascript*",
    "text/plain*",
    "text/xml*",
];

/// The rules of the routes with options, and then the way of all others.
pub(super) fn all(setup: &Setup) -> Vec<Value> {
    let mut routes = Vec::new();
    let mut protected_paths = BTreeMap::<_, Vec<_>>::new();
    for rule in setup.rules.iter().filter(|rule| rule.options.is_protected()) {
        protected_paths.entry(&rule.site).or_default().push(format!("{}/", rule.path));
        if !rule.path.is_empty() {
            routes.push(refuse_other_spellings(rule));
        }
    }
    routes.extend(protected_paths.iter().map(|(site, paths)| refuse_dot_segments(site, paths)));
    routes.extend(protected_paths.keys().filter_map(|site| hide_stray_passwords(setup, site)));

    for (site, names) in &setup.identity_headers {
        routes.push(login::remove_forged_identity(site, names));
    }
    routes.extend(setup.rules.iter().map(|rule| {
        let of_path = when(&equals(PATH, &format!("{}/", rule.path)), &steps(setup, rule));
        when(&equals(SITE, &rule.site), &[of_path])
    }));
    routes.push(when(&equals(MARK, NEEDS_RULE), &[status(503)]));
    routes.extend(setup.compresses.then(compress));
    routes.extend(by_protocol(&proxy(setup, &Headers::new())));
    routes
}

/// A service may read `/ADMIN` or `/admin;x` as a part of `/admin`. A route with a shorter path
/// must not bring these to it.
fn refuse_other_spellings(Rule { site, path, .. }: &Rule) -> Value {
    let shorter: Vec<_> = path.match_indices('/').filter_map(|(at, _)| path.get(..=at)).collect();
    let segments = path.replace('.', r"\.").replace('/', r"(?:[/\\]|;[^/]*)+");
    let pattern = format!(r"(?i)^{segments}(?:$|[/;\\])");
    let refuse = when(&capture("spelling", "{http.request.uri.path}", &pattern), &[status(400)]);
    when(&equals(SITE, site), &[when(&json!({ "vars": { PATH: shorter } }), &[refuse])])
}

/// A service may take `/open/..;/admin` or `/admin/../open` for a part of `/admin`, and Caddy doesn't.
fn refuse_dot_segments(site: &str, protected_paths: &[String]) -> Value {
    let refuse =
        |pattern| when(&capture("dots", "{http.request.uri.path}", pattern), &[status(400)]);
    let is_open = not(&json!({ "vars": { PATH: protected_paths } }));
    let routes =
        [refuse(r"/\.\.?[;\\]|\\\.\.?(?:$|[/;\\])"), when(&is_open, &[refuse(r"/\.\.?(?:$|/)")])];
    when(&equals(SITE, site), &routes)
}

/// The last step answers each request.
fn steps(setup: &Setup, rule: &Rule) -> Vec<Value> {
    let RouteOptions { allow, headers, request_headers, .. } = &rule.options;
    if setup.is_too_old_for(rule) || rule.options.users.is_some() && rule.users.is_none() {
        return vec![status(503)];
    }
    let mut steps = Vec::new();
    if !headers.is_empty() {
        // This is for Caddy's own errors. The headers of a service are changed further down.
        steps.push(always(&json!({ "handler": "headers", "response": changes(headers) })));
    }
    if !allow.is_empty() {
        let matcher = if setup.is_recent { "client_ip" } else { "remote_ip" };
        steps.push(when(&not(&json!({ matcher: { "ranges": allow } })), &[status(403)]));
    }
    if let Some(users) = &rule.users {
        steps.extend([forget_unknown_user(users), authenticate(users)]);
        steps.extend(hide_password());
    }
    if let Some(service) = &rule.options.forward_auth {
        steps.extend(login::steps(setup, rule, service, proxy(setup, &Headers::new())));
    }
    if rule.options.strips_path {
        steps.push(strip(&rule.path));
    }
    steps.extend(rule.options.compress.unwrap_or(setup.compresses).then(compress));
    if !headers.is_empty() {
        let mut response = changes(headers);
        response["deferred"] = true.into();
        steps.push(always(&json!({ "handler": "headers", "response": response })));
    }
    let mut proxy = proxy(setup, request_headers);
    if let Some(tls) = &rule.options.service_tls {
        use_tls(&mut proxy, tls);
    }
    steps.extend(rule.options.is_sticky.then(|| stick(rule, &proxy)));
    match &rule.options.redirect {
        Some(url) => {
            let plain =
                url.strip_prefix("http:").filter(|_| !rule.has_tls && !setup.trusted.is_empty());
            let keep_tls =
                |rest| when(&was_https(setup), &[redirect(&literal(&format!("https:{rest}")))]);
            steps.extend(plain.map(keep_tls));
            steps.push(redirect(&literal(url)));
        }
        None => steps.extend(by_protocol(&proxy)),
    }
    steps
}

/// Takes the route's path out of a request. The header lets the service build its links.
fn strip(path: &str) -> Value {
    json!({ "handle": [
        { "handler": "rewrite", "strip_path_prefix": path },
        { "handler": "headers", "request": { "set": { "X-Forwarded-Prefix": [path] } } },
    ] })
}

fn use_tls(proxy: &mut Value, tls: &ServiceTls) {
    let mut settings = json!({
        "server_name": tls.server_name,
        "insecure_skip_verify": tls.skips_verification,
        "handshake_timeout": "10s",
    });
    if let Some(trusted) = &tls.authorities {
        // Caddy skips a certificate in a file that it can't read. One in its configuration would keep it from starting.
        settings["root_ca_pem_files"] = json!([format!("{MOUNT}/{}", authorities_file(trusted))]);
    }
    proxy["transport"]["tls"] = settings;

    // With TLS, Caddy 2.11 would send the service's address as the host name.
    let set = &mut proxy["headers"]["request"]["set"];
    if set.as_object().is_none_or(|all| all.keys().all(|name| !name.eq_ignore_ascii_case("host"))) {
        set["Host"] = json!(["{http.request.hostport}"]);
    }
}

/// For an unknown user, Caddy compares with a hash that takes a second of processor time. So anybody could stall
/// an entry host. A request without credentials is refused at once.
fn forget_unknown_user(users: &Users) -> Value {
    when(&not(&names_user(users.0.keys())), &[remove_credentials()])
}

/// A browser also sends a password to paths that haven't asked for it. So the routes of a site without `basic_auth` lose the
/// credentials that name one of the site's users. `None` if it has no users.
fn hide_stray_passwords(setup: &Setup, site: &str) -> Option<Value> {
    let (mut paths, mut names) = (Vec::new(), BTreeSet::new());
    for rule in setup.rules.iter().filter(|rule| rule.site == site) {
        if let Some(users) = &rule.users {
            paths.push(format!("{}/", rule.path));
            names.extend(users.0.keys());
        }
    }
    if names.is_empty() {
        return None;
    }

    let remove = when(&names_user(names.into_iter()), &[remove_credentials()]);
    let has_no_users = not(&json!({ "vars": { PATH: paths } }));
    Some(when(&equals(SITE, site), &[when(&has_no_users, &[remove])]))
}

fn remove_credentials() -> Value {
    always(&json!({ "handler": "headers", "request": { "delete": ["Authorization"] } }))
}

/// Matches a request whose credentials have one of these names, with any password.
fn names_user<'a>(names: impl Iterator<Item = &'a String>) -> Value {
    let beginnings = names.map(|name| {
        // The last character of `NAME:` in base64 may have up to four bits of the password.
        let encode =
            |bits: u8| BASE64_STANDARD.encode([name.as_bytes(), &[b':', bits << 4]].concat());
        let fixed = ((name.len() + 1) * 8 - 1) / 6;
        let last: String = (0..16).filter_map(|bits| encode(bits).chars().nth(fixed)).collect();
        format!(r"\Q{:.fixed$}\E[{last}]", encode(0))
    });
    let pattern = format!("^(?i:basic) (?:{})", beginnings.collect::<Vec<_>>().join("|"));
    // This placeholder begins with the first of several such headers, which is the one that counts.
    capture("user", "{http.request.header.Authorization}", &pattern)
}

fn authenticate(users: &Users) -> Value {
    let accounts = users.0.iter().map(|(name, hash)| json!({ "username": name, "password": hash }));
    let basic = json!({ "accounts": accounts.collect::<Value>(), "hash_cache": {} });
    always(&json!({ "handler": "authentication", "providers": { "http_basic": basic } }))
}

/// A service could log the password, or use it at another route with the same users. It gets only the user's name.
fn hide_password() -> [Value; 2] {
    let request = json!({ "set": { (super::setup::USER_HEADER): ["{http.auth.user.id}"] } });
    [remove_credentials(), always(&json!({ "handler": "headers", "request": request }))]
}

fn changes(headers: &Headers) -> Value {
    let (mut set, mut delete) = (Map::new(), Vec::new());
    for (name, value) in headers {
        match value {
            Some(value) => drop(set.insert(name.clone(), json!([literal(value)]))),
            None => delete.push(name),
        }
    }
    json!({ "set": set, "delete": delete })
}

/// Streams go around the encoder, which holds the headers back until the body begins.
fn compress() -> Value {
    let others = [
        ("Accept", "*text/event-stream*"),
        ("Content-Type", "application/grpc*"),
        ("Upgrade", "*"),
        ("Range", "*"),
    ];
    json!({
        "match": [{ "not": others.map(|(name, value)| json!({ "header": { name: [value] } })) }],
        "handle": [{
            "handler": "encode",
            "encodings": { "gzip": {}, "zstd": {} },
            "prefer": ["zstd", "gzip"],
            "match": { "headers": { "Content-Type": COMPRESSED } },
        }],
    })
}

/// Leads a request to the copy that its cookie names, or else to a random one. Without any, the next step
/// gets it. Caddy's own policy for cookies would need a reload for each new copy.
fn stick(Rule { site, path, has_tls, .. }: &Rule, to_service: &Value) -> Value {
    let mut to_copy = to_service.clone();
    to_copy["upstreams"][0]["dial"] = format!("tcp4/{{http.regexp.copy.2}}:{PORT}").into();
    // Caddy keeps the request's body for another attempt only if it may make one itself.
    to_copy["load_balancing"]["try_duration"] = "1ms".into();
    let is_unsent = capture("error", "{http.error}", "dial tcp4 ");
    let send = always(&json!({
        "handler": "subroute",
        "routes": by_protocol(&to_copy),
        "errors": { "routes": [when(&is_unsent, &by_protocol(to_service)), status(502)] },
    }));
    let with_copy = |pattern: &str, routes: &[Value]| {
        let parts = capture("copy", FOUND, "@!([0-9a-f]+),([0-9.]+),");
        when(&file(&format!("{MOUNT}/copies/{site}{path}"), &[pattern]), &[when(&parts, routes)])
    };
    let name = format!("portolan_{:.8}", digest(path));
    let pattern = format!("(?:^|[; ]){name}=([0-9a-f]+)");
    let has_cookie =
        json!({ "header_regexp": { "Cookie": { "name": "cookie", "pattern": pattern } } });
    let secure = if *has_tls { "; Secure" } else { "" };
    let cookie = format!("{name}={{http.regexp.copy.1}}; Path=/; HttpOnly; SameSite=Lax{secure}");
    let remember =
        json!({ "handler": "headers", "response": { "add": { "Set-Cookie": [cookie] } } });
    let known = with_copy("/@!{http.regexp.cookie.1},*", std::slice::from_ref(&send));
    let random = with_copy("/@!*-{http.regexp.share.0}*", &[always(&remember), send]);
    when(&capture("share", "{http.request.uuid}", "^.."), &[when(&has_cookie, &[known]), random])
}

/// Sends gRPC over HTTP/2, and all else over HTTP/1.1.
fn by_protocol(proxy: &Value) -> [Value; 2] {
    let mut grpc = proxy.clone();
    let has_tls = proxy["transport"].get("tls").is_some();
    grpc["transport"]["versions"] = json!([if has_tls { "2" } else { "h2c" }]);
    let is_grpc = json!({ "Content-Type": { "pattern": "^application/grpc($|[+;])" } });
    [json!({ "match": [{ "header_regexp": is_grpc }], "handle": [grpc] }), always(proxy)]
}

/// Each request gets a connection of its own. So the kernel chooses a copy for each request and each retry,
/// and no idle connection leads to a copy that has left or to a host that is dead.
fn proxy(setup: &Setup, headers: &Headers) -> Value {
    let mut proxy = json!({
        "handler": "reverse_proxy",
        "upstreams": [{ "dial": format!("tcp4/{TARGET}:{PORT}") }],
        "transport": {
            "protocol": "http",
            "versions": ["1.1"],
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
    });
    if !headers.is_empty() {
        proxy["headers"] = json!({ "request": changes(headers) });
    }
    if setup.is_recent {
        // A reload would end all WebSockets at once.
        proxy["stream_close_delay"] = "24h".into();
    } else {
        proxy["trusted_proxies"] = json!(setup.trusted);
    }
    proxy
}
