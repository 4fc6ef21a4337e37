//! The options of routes, trusted proxies and the access log, as a visitor on another host sees them.

use std::collections::BTreeSet;
use std::path::Path;

use super::authority::{create_image, programs, self_signed};
use super::fleet::{NO_RESOLVER, Project, start_cluster};
use super::ingress_login;
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};
use crate::harness::skip;

const SITE: &str = r#"
services:
  web:
    image: caddy:test
    command: caddy run --config /mirror.json
    configs: [mirror.json]
    scale: 2
    expose: [81]
    x-ingress:
      - {host: a.test, tls: off}
      - {host: a.test, tls: off, path: /admin, basic_auth: staff, headers: {X-Out: staff}}
      - {host: a.test, tls: off, path: /admin/api}
      - {host: a.test, tls: off, path: /admin/health, inherit: false}
      - {host: a.test, tls: off, path: /office, allow: ['${OFFICE:-192.0.2.0/24}']}
      - {host: a.test, tls: off, path: /cart, sticky: true}
      - {host: www.a.test, tls: off, redirect: a.test}
      - {host: '*.a.test', tls: {cert_file: windows.pem, key_file: windows.key}}
      - host: a.test
        tls: off
        path: /headers
        compress: false
        headers: {X-Out: '{env.PATH} \{file./portolan/boot} {"a": {}}', Server: null}
        request_headers: {X-In: '{env.PATH}'}
configs: {mirror.json: {file: mirror.json}}
secrets: {staff: {file: staff}}
"#;
/// It shows in its headers what it has received, and repeats the body.
const MIRROR: &str = r#"{"admin": {"disabled": true}, "apps": {"http": {"servers": {"a": {"listen": [":81"],
    "routes": [{"handle": [{"handler": "static_response", "body": "{http.request.body}", "headers": {
    "Content-Type": ["text/html"], "Copy": ["{system.hostname}"], "Got": ["{http.request.header.X-In}{http.request.header.X-Real-IP}"],
    "User": ["{http.request.header.X-Forwarded-User}|{http.request.header.Authorization}"],
    "Claims": ["{http.request.header.Forwarded}{http.request.header.CF-Connecting-IP}{http.request.header.X_Client_IP}"],
    "Visitor": ["{http.request.header.X-Forwarded-Proto} {http.request.header.X-Forwarded-For}"]}}]}]}}}}}"#;
/// The user `ada` with the passwords `first` and `second`.
const STAFF: [&str; 2] = [
    "ada:$2y$04$AVKCtCYkia7S0H2sX3jDaOkiQfKCiaTfJzboYzL8JnWkq6fRcPzo6",
    "ada:$2y$04$QiFRXBTupoCP2J8jEw7KMezCKJZSofmxWVWyi8ZXwZt8EsiGytcDa",
];
const FORGED: &str = "-H 'X-Real-IP: 192.0.2.7' -H 'Forwarded: for=192.0.2.7' -H 'cf-connecting-ip: 192.0.2.7' \
    -H 'X_Client_IP: 192.0.2.7' -H 'X-Forwarded-User: root'";
const FORWARDED: &str = "-H 'X-Forwarded-For: 192.0.2.7' -H 'X-Forwarded-Proto: https'";

pub(super) struct Visits<'a> {
    pub(super) site: Project<'a>,
    pub(super) visitor: &'a Host,
}

#[test]
fn routes_have_options_and_visitors_keep_their_addresses() {
    let Some(programs) = programs().filter(|folder| folder.join("caddy-old").exists()) else {
        return skip("compose::ingress_options", "Caddy is missing: run 'tests/hosts/engines get'");
    };
    let Some(hosts) = Hosts::boot_with([Engine::V28, Engine::Absent], NO_RESOLVER) else { return };
    let [entry, visitor] = hosts.all();
    start_cluster(&[entry], 1);
    create_image(entry, &programs);
    let site = Project::new(entry, "site", SITE);
    site.write("mirror.json", MIRROR);
    site.write("staff", STAFF[0]);
    site.shell(&format!(
        r"{}; for kind in pem key; do sed 's/$/\r/' own.$kind | iconv -t UTF-16 >windows.$kind; done
          portolan ingress set -probes off -image caddy:test -directory https://127.0.0.1:1/ -root windows.pem
          compose up -d --wait",
        self_signed("own", "'DNS:*.a.test'", 30)
    ));
    let visits = Visits { site, visitor };
    visits.options_hold("first");
    visits.a_cookie_keeps_its_copy();
    visits.behind_a_proxy();
    visits.access_log();
    visits.new_options_hold_when_up_returns();

    let Some(app) = ingress_login::deploy(&visits, STAFF[0]) else { return };
    for is_oldest in [false, true] {
        if is_oldest {
            visits.with_the_oldest_caddy(&programs);
        }
        ingress_login::only_a_login_gives_an_identity(&visits);
        ingress_login::a_path_is_stripped_and_a_service_is_verified(&visits);
    }
    ingress_login::a_login_service_that_is_away_admits_nobody(&visits, &app);
}

impl Visits<'_> {
    pub(super) fn curl(&self, request: &str) -> String {
        let (address, jar) = (self.site.host.address(), self.visitor.file("jar"));
        let request = request.replace("JAR", &jar.display().to_string());
        format!("curl -ksS -m 30 --path-as-is --connect-to ::{address}: {request}")
    }

    /// Checks what curl prints for `format`.
    #[track_caller]
    pub(super) fn expect(&self, request: &str, format: &str, expected: &str) {
        let line = self.curl(&format!("-o /dev/null -w '{format}' {request}"));
        assert_eq!(self.visitor.run(&line).stdout, expected, "{request}");
    }

    #[track_caller]
    pub(super) fn expect_status(&self, request: &str, status: u16) {
        self.expect(request, "%{http_code}", &status.to_string());
    }

    pub(super) fn wait_for_status(&self, request: &str, status: u16) {
        let line = self.curl(&format!("-I {request}"));
        self.visitor.wait_for_text(&line, &format!("HTTP/1.1 {status}"), seconds(90));
    }

    fn options_hold(&self, password: &str) {
        for (request, status) in [
            ("a.test/administrator", 200),
            ("a.test/admin", 401),
            ("A.test//x/../%61dmin/y", 401),
            ("a.test/admin/api/x", 401),
            ("a.test/admin/health", 200),
            ("a.test/admin/health/../x", 401),
            ("a.test/ADMIN", 400),
            ("'a.test/admin;x'", 400),
            ("a.test/admin/../x", 400),
            ("-u eve:first a.test/admin", 401),
            ("-u ada:wrong a.test/admin", 401),
            (&format!("-u ada:{password} a.test/admin/x"), 200),
            (&format!("{FORWARDED} a.test/office"), 403),
            ("https://b.a.test", 200),
            (&format!("{FORWARDED} b.a.test"), 308),
            ("c.b.a.test", 404),
            // Caddy's own limit is 16 KiB since 2.11.5.
            (&format!("-H 'Cookie: a={}' www.a.test", "b".repeat(30_000)), 308),
        ] {
            self.expect_status(request, status);
        }
        self.expect("'www.a.test/x?y'", "%{http_code} %{redirect_url}", "308 http://a.test/x?y");
        self.expect("a.test/admin", "%{http_code} %header{x-out}", "401 staff");
        let own = format!("http {}", self.visitor.address());
        self.expect(&format!("{FORWARDED} a.test"), "%header{visitor}", &own);
        let claims = "%{http_code} %header{user}%header{got}%header{claims}";
        self.expect(&format!("{FORGED} a.test"), claims, "200 |");
        self.expect(&format!("{FORGED} -u ada:{password} a.test/admin/api"), claims, "200 ada|");
        self.expect(&format!("-u ada:{password} a.test"), claims, "200 |");
        self.expect("-u eve:own a.test", claims, "200 |Basic ZXZlOm93bg==");
        let texts = r#"{env.PATH} \{file./portolan/boot} {"a": {}}||{env.PATH}"#;
        self.expect("a.test/headers", "%header{x-out}|%header{server}|%header{got}", texts);
        for (path, encoding) in [("", "gzip"), ("headers", "")] {
            let request =
                format!("-H 'Accept-Encoding: gzip' -d {} a.test/{path}", "a".repeat(999));
            self.expect(&request, "%header{content-encoding}", encoding);
        }
    }

    /// The copies that answer 40 requests.
    fn copies(&self, flags: &str) -> BTreeSet<String> {
        let line = self.curl(&format!(r"-f {flags} -w '%header{{copy}}\n' 'a.test/cart?[1-40]'"));
        self.visitor.run(&line).stdout.lines().map(str::to_owned).collect()
    }

    fn a_cookie_keeps_its_copy(&self) {
        let (entry, folder) =
            (self.site.host, self.site.host.file("agent/ingress/copies/a.test/cart"));
        let count = format!("[ $(ls {} | cut -d, -f2 | uniq | wc -l) = 2 ]", folder.display());
        entry.wait_for_success(&count, seconds(60));
        assert_eq!(self.copies("").len(), 2);
        let chosen = Vec::from_iter(self.copies("-c JAR"));
        assert_eq!(chosen.len(), 1);
        // Without the agent, the files still name the copy that is gone.
        entry.stop_agent();
        let pid =
            entry.run(&format!("docker inspect -f '{{{{.State.Pid}}}}' {}", chosen[0])).stdout;
        let rule = "INPUT -p tcp -j REJECT --reject-with tcp-reset";
        entry.run(&format!("nsenter -n -t {pid} iptables -A {rule}"));
        assert_eq!(self.visitor.run(&self.curl("-f -b JAR -d kept a.test/cart")).stdout, "kept");
        entry.run(&format!("nsenter -n -t {pid} iptables -D {rule}"));
        entry.restart_agent();
        entry.wait_for_success("portolan ingress ls", seconds(60));
    }

    fn behind_a_proxy(&self) {
        let proxy = self.visitor.address();
        self.site.fails("portolan ingress set -trusted-proxies cdn", &["neither an IP address"]);
        self.site.shell(&format!("portolan ingress set -trusted-proxies 2001:db8::/32,{proxy}"));
        self.wait_for_status(&format!("{FORWARDED} a.test/office"), 200);
        self.expect_status("-H 'X-Forwarded-For: 192.0.2.7, 203.0.113.1' a.test/office", 403);
        let seen = format!("https 192.0.2.7, {proxy}");
        self.expect(&format!("{FORWARDED} 'b.a.test/page?token'"), "%header{visitor}", &seen);
        self.expect_status("b.a.test", 308);
        self.expect_status("-H 'X-Forwarded-Proto: https, http' b.a.test", 200);
        self.expect(&format!("{FORWARDED} www.a.test/x"), "%{redirect_url}", "https://a.test/x");
        let claim = self.curl("-f -w '%header{got}' -H 'X-Real-IP: 192.0.2.7' https://b.a.test");
        assert_eq!(self.visitor.run(&claim).stdout, "192.0.2.7");
        assert_eq!(self.site.host.run(&claim).stdout, "", "only the proxy is trusted");
    }

    fn access_log(&self) {
        let (entry, line) = (self.site.host, " h1 192.0.2.7 GET b.a.test/page 200 0B ");
        entry.wait_for_text("portolan ingress logs", line, seconds(30));
        let of_name = entry.run("portolan ingress logs -tail 2 a.test").stdout;
        assert_eq!(of_name.matches(" a.test/office ").count(), 2, "{of_name}");
        let all = entry.run("docker logs portolan-ingress");
        assert!(!all.contains("token") && !all.contains("well-known"), "{all:?}");
        self.site.shell("portolan ingress logs -follow -json &>followed &");
        self.site.wait_for("grep /page followed", seconds(30));
        self.expect_status("a.test/later", 200);
        self.site.wait_for(r#"grep '"url":"a.test/later"' followed"#, seconds(30));
        assert_eq!(self.site.shell("grep -c /page followed").stdout, "1");
    }

    fn new_options_hold_when_up_returns(&self) {
        let started =
            || self.site.shell("docker inspect -f '{{.State.StartedAt}}' $(docker ps -q)").stdout;
        let before = started();
        assert_eq!(self.site.shell("compose up -d --dry-run").stdout, "Nothing would change.");
        let open = "grep -v /admin compose.yaml >open.yaml; compose -f open.yaml up -d --dry-run";
        self.site.fails(open, &["--accept basic_auth"]);
        let plan = self.site.shell(&format!("{open} --accept basic_auth"));
        assert!(
            plan.contains("basic_auth (http://a.test/admin") && plan.contains("x-ingress of web"),
            "{plan:?}"
        );
        self.site.write("staff", STAFF[1]);
        self.site.shell("OFFICE=203.0.113.1 compose up -d --wait");
        self.expect_status("-u ada:first a.test/admin", 401);
        self.expect_status("-u ada:second a.test/admin", 200);
        self.expect_status("-H 'X-Forwarded-For: 203.0.113.1' a.test/office", 200);
        assert_eq!(started(), before);
        let view = self.site.shell("curl -sf --unix-socket /run/portolan/admin.sock localhost/v1/internal/compose/project/site");
        assert!(view.contains("/admin") && !view.contains("$2y$"));
    }

    fn with_the_oldest_caddy(&self, programs: &Path) {
        let entry = self.site.host;
        entry.run(&format!(
            "cd {}; cp {}/caddy-old bin/caddy; cp --parents $(ldd bin/caddy | grep -o '/[^ ]*') .
             tar -c . | docker import - caddy:old
             portolan ingress set -image caddy:old",
            entry.file("image").display(),
            programs.display()
        ));
        entry.wait_for_text("portolan status", "needs Caddy 2.11", seconds(90));
        self.expect_status("a.test/office", 503);
        let seen = format!("https 192.0.2.7, {}", self.visitor.address());
        self.expect(&format!("{FORWARDED} a.test"), "%header{visitor}", &seen);
        entry.run("portolan ingress set -trusted-proxies ''");
        self.wait_for_status("a.test/office", 403);
        self.options_hold("second");
    }
}
