//! One agent with only HTTPS and encrypted DNS, and clients with right and wrong certificates.

use std::net::SocketAddr;
use std::sync::Arc;

use ::tls::{Expect, Settings, client_config};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::files::{Authority, LIMIT, over_https, run, until_logged};
use crate::harness::{Agent, Http, Role, command, free_address, skip, until};

const NAME: &str = "server.dc1.consul";

struct Setup {
    agent: Agent,
    ca: Authority,
    /// The flags with which a client verifies the agent.
    trust: String,
    /// Those, and the flags of its own certificate.
    login: String,
}

#[tokio::test]
async fn an_agent_with_only_https_serves_clients_and_names_each_failure() {
    let ca = Authority::new("ours");
    ca.issue("cli", "cli.dc1.consul", 100);
    let (at, own, seen) = (free_address(), ca.issue("own", NAME, 100), ca.path("seen"));
    let options = format!(
        r#"{} {own} verify_incoming_https = true enable_agent_tls_for_checks = true
        server_name = "{NAME}" ports {{ http = -1 https = 8501 dns_tls = 8853 dns_https = 8443 }}
        watches = [{{ type = "key" key = "a" args = ["sh", "-c", "cat > {seen}"] }}]
        service {{ name = "web" port = 80 }}
        check {{ name = "own" http = "https://{at}:8501/v1/status/leader" interval = "1s" }}"#,
        ca.option()
    );
    let mut agent = Agent::new("n1", at, &Role::Dev, &[&options]);
    agent.start();
    let trust = format!("-ca-file={} -tls-server-name={NAME}", ca.path("ca.pem"));
    let setup = Setup { agent, login: format!("{trust} {}", ca.login("cli")), ca, trust };
    setup.until_printed("kv put", "a b", "Success").await;
    let probe = || async { std::fs::read_to_string(&seen).ok().filter(|it| it.contains("Yg==")) };
    until("the watch reports the value", LIMIT, probe).await;
    setup.until_printed("watch", "-type=checks -state=passing", "\"own\"").await;
    setup.failures_have_a_cause().await;
    setup.a_waiting_read_holds_up_no_other_stream().await;
    setup.a_refusal_over_http2_keeps_its_status();
    setup.files_of_openssl_are_accepted().await;
    setup.dig_gets_records();
    setup.certificates_follow_their_files().await;
}

impl Setup {
    async fn until_printed(&self, name: &str, rest: &str, text: &str) {
        let rest = format!("{} {rest}", self.login);
        let probe =
            || async { over_https(&self.agent, name, &rest).await.1.contains(text).then_some(()) };
        until(&format!("{name} prints {text}"), LIMIT, probe).await;
    }

    async fn failures_have_a_cause(&self) {
        let (Self { agent, ca, trust, login }, other) = (self, Authority::new("other"));
        other.issue("cli", "cli.dc1.consul", 100);
        ca.issue("old", "cli.dc1.consul", -1);
        for (flags, printed, logged) in [
            (trust.clone(), "requires a client certificate", "has sent no certificate"),
            (format!("{trust} {}", ca.login("old")), "has expired", "certificate has expired at"),
            (
                format!("{trust} {}", other.login("cli")),
                "unknown authority",
                "client's certificate is signed by an unknown",
            ),
            (
                format!("{login} -ca-file={}", other.path("ca.pem")),
                "unknown authority",
                "server's certificate is signed by an unknown",
            ),
            (
                format!("{login} -tls-server-name=a.b"),
                "valid for server.dc1.consul, not for the name a.b",
                "wrong name",
            ),
            (
                format!("{login} -client-key={}", ca.path("old.key")),
                "does not match",
                "serving HTTPS",
            ),
        ] {
            for _ in 0..2 {
                let (code, out) = over_https(agent, "kv get", &format!("{flags} a")).await;
                assert!(code == 1 && out.contains(printed), "{flags}: {out}");
            }
            until_logged(agent, logged).await;
            assert_eq!(agent.logged(logged).len(), 1, "{logged}");
        }
        let http = Http::new(SocketAddr::from((agent.address(), 8501)));
        let reply = http.raw(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
        assert!(reply.starts_with("HTTP/1.0 400 ") && reply.ends_with("to an HTTPS server.\n"));
        // The hello of TLS 1.1, with one cipher suite and without extensions.
        let hello = [&[22, 3, 1, 0, 45, 1, 0, 0, 41, 3, 2][..], &[7; 32], &[0, 0, 2, 0, 47, 1, 0]];
        let alert = http.raw(&hello.concat()).await.unwrap();
        assert!(alert.as_bytes().ends_with(&[2, 70]), "not protocol_version: {alert:?}");
        until_logged(agent, "protocol version is too old").await;
    }

    fn a_refusal_over_http2_keeps_its_status(&self) {
        let [certificate, key, body] =
            ["cli.pem", "cli.key", "body"].map(|name| self.ca.path(name));
        std::fs::write(&body, vec![b'a'; 2 << 20]).unwrap();
        for expect in ["Expect:", "Expect: 100-continue"] {
            let mut curl = std::process::Command::new("curl");
            curl.args([
                "-sk",
                "--noproxy",
                "*",
                "-o",
                "/dev/null",
                "-w",
                "%{http_version} %{http_code} %{exitcode}",
                "-H",
                expect,
            ]);
            curl.args(["--cert", &certificate, "--key", &key, "-T", &body]);
            let output = curl
                .arg(format!("https://{}:8501/v1/status/leader", self.agent.address()))
                .output()
                .unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), "2 405 0", "{expect}");
        }
    }

    async fn a_waiting_read_holds_up_no_other_stream(&self) {
        let file = |name| Some(self.ca.path(name).into());
        let (ca_file, cert_file, key_file) = (file("ca.pem"), file("cli.pem"), file("cli.key"));
        let settings = Settings { ca_file, cert_file, key_file, ..Settings::default() };
        let mut config = client_config(&settings, &[], Expect::DialledName).unwrap();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let connector = TlsConnector::from(Arc::new(config));
        let connect = || async {
            let stream = TcpStream::connect((self.agent.address(), 8501)).await.unwrap();
            connector.connect(NAME.try_into().unwrap(), stream).await.unwrap()
        };
        let opened = hyper::client::conn::http2::handshake(
            TokioExecutor::new(),
            TokioIo::new(connect().await),
        );
        let (sender, connection) = opened.await.unwrap();
        let send = |method: &str, path: &str| {
            let request =
                hyper::Request::builder().method(method).uri(format!("https://a/v1/{path}"));
            sender.clone().send_request(request.body(Empty::<Bytes>::new()).unwrap())
        };
        let requests = async {
            let index = send("GET", "kv/b").await.unwrap().headers()["x-consul-index"].clone();
            let waiting = send("GET", &format!("kv/b?index={}", index.to_str().unwrap()));
            assert_eq!(send("PUT", "kv/b").await.unwrap().status(), 200);
            waiting.await.unwrap().into_body().collect().await.unwrap().to_bytes()
        };
        tokio::select! {
            body = requests => assert!(String::from_utf8_lossy(&body).contains("\"Key\"")),
            ended = connection => panic!("{ended:?}"),
        }
        let kind = connect().await.get_ref().1.handshake_kind();
        assert_eq!(kind, Some(rustls::HandshakeKind::Resumed));
    }

    /// A key in PKCS #1, and a certificate without extensions, which OpenSSL before 3.2 gives version 1.
    /// `req -x509` marks its certificate as an authority.
    async fn files_of_openssl_are_accepted(&self) {
        let other = Authority::new("ours");
        for (ca, code) in [(&self.ca, 0), (&other, 1)] {
            for line in [
                "genrsa -traditional -out rsa.key 2048",
                "req -new -key rsa.key -subj /CN=a -out rsa.csr",
                "x509 -req -in rsa.csr -CA ca.pem -CAkey ca.key -set_serial 2 -out rsa.pem",
                "req -x509 -key rsa.key -subj /CN=b -CA ca.pem -CAkey ca.key -out marked.pem",
                "pkey -in rsa.key -out marked.key",
            ] {
                let Some((true, _)) = run("openssl", &ca.path(""), line) else {
                    return skip("the files of OpenSSL", "OpenSSL 3 is not installed");
                };
            }
            for name in ["rsa", "marked"] {
                let flags = format!("{} {} a", self.trust, ca.login(name));
                let printed = over_https(&self.agent, "kv get", &flags).await;
                assert_eq!(printed.0, code, "{name}: {printed:?}");
            }
        }
    }

    fn dig_gets_records(&self) {
        for transport in ["-p 8853 +tls", "-p 8443 +https", "-p 8443 +https-get"] {
            let line = format!(
                "@{} {transport} +tls-ca=ca.pem +tls-hostname={NAME} +tls-certfile=cli.pem \
                 +tls-keyfile=cli.key +short web.service.consul SRV",
                self.agent.address()
            );
            let Some((_, out)) = run("dig", &self.ca.path(""), &line) else {
                return skip("DNS over TLS", "dig is not installed");
            };
            assert_eq!(out.trim(), "1 1 80 n1.node.dc1.consul.", "{transport}");
        }
        assert_eq!(self.agent.logged("web.service"), [""; 0]);
    }

    async fn certificates_follow_their_files(&self) {
        std::fs::copy(self.ca.path("cli.key"), self.ca.path("own.key")).unwrap();
        let (code, out) = over_https(&self.agent, "reload", &self.login).await;
        assert!(code == 1 && out.contains("does not match the certificate"), "{out}");
        self.until_printed("status", "", "the previous certificates stay in use").await;
        self.ca.issue("own", NAME, -1);
        self.until_printed("kv get", "a", "the server's certificate has expired at").await;
        let address = format!("-http-addr=https://{}:8501", self.agent.address());
        let line = format!("status {address} {}", self.ca.login("cli"));
        let words: Vec<_> = line.split(' ').collect();
        let probe = || async {
            let (_, out) = command(&words, &[("CONSUL_HTTP_SSL_VERIFY", "false")]).await;
            out.contains("own.pem has expired at").then_some(())
        };
        until("status warns", LIMIT, probe).await;
    }
}

#[tokio::test]
async fn options_that_contradict_each_other_stop_the_start() {
    let ca = Authority::new("ours");
    let (own, trust) = (ca.issue("own", NAME, 1), ca.option());
    for (options, why) in [
        (format!("{own} verify_incoming = true"), "VerifyIncoming set, and no CA certificate"),
        (format!("{trust} verify_incoming = true"), "VerifyIncoming set, and no Cert/Key pair"),
        ("verify_server_hostname = true".to_owned(), "VerifyOutgoing set, and no CA certificate"),
        (own.replace("own.key", "ca.key"), "does not match the certificate"),
        (trust.replace("ca.pem", "ca.key"), "has no valid certificate"),
    ] {
        let mut agent = Agent::new("n1", free_address(), &Role::Dev, &[&options]);
        agent.start();
        assert!(!agent.wait_for_exit().await.success());
        assert!(agent.log().contains(why), "{options}");
    }
}
