//! The options that replace a second proxy: `forward_auth` with oauth2-proxy, `strip_path`, and HTTPS to the service.

use super::authority::{self_signed, unpacked};
use super::fleet::Project;
use super::ingress_options::Visits;
use crate::docker_hosts::harness::seconds;
use crate::harness::skip;

const APPLICATION: &str = r#"
services:
  login:
    image: caddy:test
    command: >-
      /oauth2-proxy --http-address=:4180 --reverse-proxy --trusted-ip=192.0.2.7 --set-xauthrequest --htpasswd-file=/run/secrets/staff
      --cookie-secret=0123456789abcdef --cookie-secure=false --client-id=a --client-secret=b --email-domain=*
    volumes: ["$OAUTH2_PROXY:/oauth2-proxy:ro"]
    secrets: [staff]
    expose: [4180]
    x-ingress: {host: app.test, tls: off, path: /oauth2}
  app:
    image: caddy:test
    command: caddy run --config /app.json
    configs: [app.json]
    secrets: [inner.pem, inner.key]
    x-ingress:
      - host: app.test
        tls: off
        port: 81
        path: /private
        forward_auth: {service: login, path: /oauth2/auth, login: /oauth2/sign_in, headers: [x-auth-request-user, X-Auth-Request-Email]}
      - {host: app.test, tls: off, port: 81, path: /private/inner}
      - {host: app.test, tls: off, port: 81, path: /api, strip_path: true}
      - {host: app.test, tls: off, port: 82, path: /trusted, scheme: https, ca_secret: authority}
      - {host: app.test, tls: off, port: 82, path: /any, scheme: https, verify: false}
      - {host: app.test, tls: off, port: 82, path: /unknown, scheme: https}
      - {host: app.test, tls: off, port: 82, path: /misnamed, scheme: https, ca_secret: authority, server_name: other}
configs: {app.json: {file: app.json}}
secrets: {staff: {file: staff}, authority: {file: inner.pem}, inner.pem: {file: inner.pem}, inner.key: {file: inner.key}}
"#;
/// It shows what it has received, on port 82 over TLS.
const MIRROR: &str = r#"{"admin": {"disabled": true}, "apps": {
    "tls": {"certificates": {"load_files": [{"certificate": "/run/secrets/inner.pem", "key": "/run/secrets/inner.key"}]}},
    "http": {"http_port": 81, "servers": {"a": {"listen": [":81", ":82"], "automatic_https": {"disable": true},
    "tls_connection_policies": [{"default_sni": "app", "fallback_sni": "app"}],
    "routes": [{"handle": [{"handler": "static_response", "headers": {
    "User": ["{http.request.header.X-Auth-Request-User}|{http.request.header.X-Auth-Request-Email}{http.request.header.Remote.user}"],
    "Place": ["{http.request.scheme} {http.request.host} {http.request.uri} {http.request.header.X-Forwarded-Prefix}"]}}]}]}}}}}"#;
const FORGED: &str =
    "-H 'X-Auth-Request-User: root' -H 'x-auth-request-email: root@a' -H 'Remote.User: root'";

/// Deploys the project `app`. `staff` has the user `ada` with the password `first`.
pub(super) fn deploy<'a>(visits: &Visits<'a>, staff: &str) -> Option<Project<'a>> {
    let program = unpacked("recipes").ancestors().nth(2)?.join("bin/oauth2-proxy");
    if !program.exists() {
        skip("forward_auth", "there is no oauth2-proxy yet: run 'tests/peers/get --docker'");
        return None;
    }

    let app = Project::new(visits.site.host, "app", APPLICATION);
    app.write("app.json", MIRROR);
    app.write("staff", staff);
    app.write(".env", &format!("OAUTH2_PROXY={}", program.display()));
    app.shell(&format!("{}; compose up -d --wait", self_signed("inner", "DNS:app", 30)));
    Some(app)
}

pub(super) fn only_a_login_gives_an_identity(visits: &Visits<'_>) {
    visits.wait_for_status("app.test/api", 200);
    visits.wait_for_status("app.test/private", 302);
    let sign_in = "302 http://app.test/oauth2/sign_in?rd=";
    let answer = visits.visitor.run(&visits.curl(&format!(
        "-o /dev/null -w '%{{http_code}} %{{redirect_url}}' {FORGED} app.test/private/a"
    )));
    assert_eq!(answer.stdout.replace("%2F", "/"), format!("{sign_in}/private/a"));
    visits.expect_status("app.test/private/inner", 302);
    visits.expect_status("app.test/api/../private", 302);
    visits.expect_status("'app.test/api/..;/private'", 400);
    visits.expect_status("app.test/private/..%2Fapi", 400);
    visits.expect_status("-H 'X-Real-IP: 192.0.2.7' app.test/private", 302);
    visits.expect_status("-H 'Connection: close, x-auth-request-user' app.test/private", 400);

    visits.expect_status("-c JAR -d username=ada -d password=first app.test/oauth2/sign_in", 302);
    visits.expect(
        &format!("-b JAR {FORGED} -d body app.test/private/a"),
        "%{http_code} %header{user}",
        "200 ada|",
    );
    visits.expect("-b JAR app.test/private/inner", "%{http_code} %header{user}", "200 ada|");
    visits.expect(&format!("{FORGED} app.test/api"), "%{http_code} %header{user}", "200 |");
}

pub(super) fn a_path_is_stripped_and_a_service_is_verified(visits: &Visits<'_>) {
    for (path, expected) in [
        ("api", "200 http app.test / /api"),
        ("api/a%2Fb/?c=/api", "200 http app.test /a%2Fb/?c=/api /api"),
        ("trusted", "200 https app.test /trusted"),
        ("any", "200 https app.test /any"),
        ("unknown", "502"),
        ("misnamed", "502"),
    ] {
        visits.expect(&format!("'app.test/{path}'"), "%{http_code} %header{place}", expected);
    }
}

pub(super) fn a_login_service_that_is_away_admits_nobody(visits: &Visits<'_>, app: &Project<'_>) {
    visits.expect_status("-b JAR app.test/private", 200);
    app.shell("compose stop -t 0 login");
    let line = visits.curl("-b JAR -o /dev/null -w '%{http_code}' app.test/private");
    let status = visits.visitor.run(&line).stdout;
    assert!(["502", "503"].contains(&status.as_str()), "{status}");

    app.shell("compose down -t 0 login");
    app.host.wait_for_text("portolan status", "app.test/private admits nobody", seconds(30));
    visits.wait_for_status("-b JAR app.test/private", 503);
}
