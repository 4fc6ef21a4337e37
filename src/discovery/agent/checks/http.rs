//! An HTTP check sends a request. The status code of the response determines the status of the
//! check.

use std::sync::Arc;
use std::time::Duration;

use base::model::CheckStatus;
use base::proxy::Proxies;
use base::time;
use http_crate::StatusCode;
use hyper::ext::ReasonPhrase;
use tokio::time::{Instant, timeout_at};

use super::super::bounds;
use super::super::disk::CheckResult;
use super::super::spec::CheckSpec;
use super::http_exchange::{HttpAnswer, exchange};
use super::http_request::HttpRequest;
use super::tail::Tail;
use super::tls::Tls;

/// The HTTP client for checks. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct HttpClient {
    tls: Tls,
    proxies: Arc<Proxies>,
}

impl HttpClient {
    /// Creates the client.
    pub(super) fn new(tls: Tls, proxies: Proxies) -> Self {
        Self { tls, proxies: Arc::new(proxies) }
    }

    /// Sends the request once, within `time_limit`, and keeps the last `output_max` bytes of the
    /// body.
    ///
    /// 2xx is passing, 429 is a warning, everything else is critical. The status code counts even
    /// if the body is incomplete. Source: Consul, "HTTP checks".
    pub(super) async fn run(
        &self,
        spec: &CheckSpec,
        time_limit: Duration,
        output_max: usize,
    ) -> CheckResult {
        let definition = &spec.check.definition;
        let url = &definition.http;
        let method = if definition.method.is_empty() { "GET" } else { definition.method.as_str() };
        let deadline = time::now() + time_limit;
        let failed = |why: String| {
            let output = format!("{} \"{url}\": {why}", capitalised(method));
            CheckResult { status: CheckStatus::Critical, output }
        };
        match timeout_at(deadline, self.ask(method, spec)).await {
            Ok(Ok(mut answer)) => {
                let status = status_text(&answer);
                let body = tail(&mut answer, deadline, output_max).await;
                let output = format!("HTTP {method} {url}: {status} Output: {body}");
                CheckResult { status: status_of(answer.response.status()), output }
            }
            Ok(Err(why)) => failed(why),
            Err(_elapsed) => failed(
                "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
                    .to_owned(),
            ),
        }
    }

    /// Sends the request of a check, follows redirects, and returns the last response before its
    /// body is read.
    async fn ask(&self, method: &str, spec: &CheckSpec) -> Result<HttpAnswer, String> {
        let mut request = HttpRequest::new(method, &spec.check.definition)?;
        for _ in 0..bounds::CHECK_REQUESTS_MAX {
            let answer = exchange(&request, spec, &self.tls, &self.proxies).await?;
            if spec.how.disable_redirects {
                return Ok(answer);
            }
            let response = &answer.response;
            match request.redirected(response.status(), response.headers())? {
                Some(next) if spec.how.is_direct && !next.has_target_of(&request) => {
                    return Err(format!(
                        "redirected to {}, but the check of a container stays at its address and \
                         port: choose a path that answers itself",
                        next.url.origin().ascii_serialization()
                    ));
                }
                Some(next) => request = next,
                None => return Ok(answer),
            }
        }
        Err(format!("stopped after {} redirects", bounds::CHECK_REQUESTS_MAX))
    }
}

fn status_of(status: StatusCode) -> CheckStatus {
    match status {
        status if status.is_success() => CheckStatus::Passing,
        StatusCode::TOO_MANY_REQUESTS => CheckStatus::Warning,
        _ => CheckStatus::Critical,
    }
}

/// The status code and the reason, as the server has sent them.
fn status_text(answer: &HttpAnswer) -> String {
    let (status, extensions) = (answer.response.status(), answer.response.extensions());
    let reason = match extensions.get::<ReasonPhrase>() {
        Some(sent) => String::from_utf8_lossy(sent.as_bytes()),
        None => status.canonical_reason().unwrap_or_default().into(),
    };
    format!("{} {reason}", status.as_u16()).trim_end().to_owned()
}

/// The last `max` bytes of a body, as far as it arrives before `deadline`.
async fn tail(answer: &mut HttpAnswer, deadline: Instant, max: usize) -> String {
    let mut tail = Tail::new(max);
    while tail.seen() < bounds::CHECK_BODY_BYTES_MAX as u64 {
        let Ok(Some(chunk)) = timeout_at(deadline, answer.chunk()).await else { break };
        tail.push(&chunk);
    }
    tail.text()
}

/// Changes `GET` to `Get`.
fn capitalised(method: &str) -> String {
    let mut signs = method.chars();
    signs.next().into_iter().chain(signs.as_str().to_ascii_lowercase().chars()).collect()
}

#[cfg(test)]
mod tests {
    use base::lifecycle::Tasks;
    use base::model::CheckDefinition;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio::sync::oneshot;

    use super::super::super::spec::CheckRun;
    use super::*;

    /// Answers every request with `answer`, and returns the first request.
    async fn server(tasks: &Tasks, answer: String) -> (String, oneshot::Receiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, request) = oneshot::channel();
        let mut sender = Some(sender);
        tasks.spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut asked = vec![0; 4096];
                let count = stream.read(&mut asked).await.unwrap();
                asked.truncate(count);
                if let Some(sender) = sender.take() {
                    sender.send(String::from_utf8(asked).unwrap()).unwrap_or_default();
                }
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        (format!("http://{address}/up"), request)
    }

    fn answer(status: &str, body: &str) -> String {
        format!(
            "HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        )
    }

    async fn ask(definition: &CheckDefinition) -> CheckResult {
        ask_as(definition, CheckRun::default()).await
    }

    async fn ask_as(definition: &CheckDefinition, how: CheckRun) -> CheckResult {
        clients().run(&spec(definition, how), Duration::from_secs(5), 8).await
    }

    fn clients() -> HttpClient {
        HttpClient::new(Tls::new().unwrap(), Proxies::default())
    }

    fn spec(definition: &CheckDefinition, how: CheckRun) -> CheckSpec {
        let mut spec = CheckSpec { how, ..CheckSpec::default() };
        spec.check.definition = definition.clone();
        spec
    }

    #[tokio::test]
    async fn the_status_code_decides() {
        let tasks = Tasks::new();
        for (status, expected) in [
            ("200 OK", CheckStatus::Passing),
            ("204 No Content", CheckStatus::Passing),
            ("429 Too Many Requests", CheckStatus::Warning),
            ("404 Not Found", CheckStatus::Critical),
            ("503 Service Unavailable", CheckStatus::Critical),
        ] {
            let body = if status.starts_with("204") { "" } else { "0123456789" };
            let (http, _request) = server(&tasks, answer(status, body)).await;
            let result =
                ask(&CheckDefinition { http: http.clone(), ..CheckDefinition::default() }).await;
            assert_eq!(result.status, expected, "{status}");
            let tail = if body.is_empty() { "" } else { "23456789" };
            assert_eq!(result.output, format!("HTTP GET {http}: {status} Output: {tail}"));
        }
    }

    /// Go's client and browsers accept these responses too.
    #[tokio::test]
    async fn a_malformed_response_counts_as_in_go() {
        let tasks = Tasks::new();
        let many = "X-A: b\r\n".repeat(150);
        for (head, output) in [
            ("200 OK\r\nX-A: b\r\n  folded\r\nContent-Length: 2\r\n", "200 OK Output: up"),
            ("200 OK\r\nContent-Length : 2\r\n", "200 OK Output: up"),
            ("200 OK\r\nX(1): a\r\nContent-Length: 2\r\n", "200 OK Output: up"),
            ("200 OK\r\nX-A: \u{e9}\r\nno colon\r\nContent-Length: 2\r\n", "200 OK Output: up"),
            (&format!("200 OK\r\n{many}Content-Length: 2\r\n"), "200 OK Output: up"),
            (&format!("200 OK\r\nX-A: {}\r\n", "a".repeat(100_000)), "200 OK Output: up"),
            ("200\r\n", "200 Output: up"),
            ("200 Fine\r\n", "200 Fine Output: up"),
            ("200 OK\nContent-Length: 2\n", "200 OK Output: up"),
            ("103 Early Hints\r\nLink: a\r\n\r\nHTTP/1.1 200 OK\r\n", "200 OK Output: up"),
            ("200 OK\r\nContent-Length: 9\r\n", "200 OK Output: up"),
            ("200 OK\r\nTransfer-Encoding: chunked\r\n", "200 OK Output: "),
        ] {
            let (http, _request) = server(&tasks, format!("HTTP/1.1 {head}\r\nup")).await;
            let definition = CheckDefinition { http: http.clone(), ..CheckDefinition::default() };
            let result = ask(&definition).await;
            assert_eq!(result.status, CheckStatus::Passing, "{}", result.output);
            assert_eq!(result.output, format!("HTTP GET {http}: {output}"));
        }
    }

    #[tokio::test]
    async fn mistakes_in_the_status_line_and_the_length_count_as_in_go() {
        let tasks = Tasks::new();
        for head in [
            "HTTP/1.1  200 OK",
            "HTTP/2.0 200 OK",
            "HTTP/1.1 200 OK\r\nContent-Length:",
            "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked",
        ] {
            let (http, _request) = server(&tasks, format!("{head}\r\n\r\nup")).await;
            let result = ask(&CheckDefinition { http, ..CheckDefinition::default() }).await;
            assert!(result.output.ends_with(": 200 OK Output: up"), "{head}: {}", result.output);
        }
    }

    #[tokio::test]
    async fn a_url_may_name_only_a_port() {
        let tasks = Tasks::new();
        let (http, _request) = server(&tasks, answer("200 OK", "up")).await;
        let http = http.replace("127.0.0.1", "");
        let result =
            ask(&CheckDefinition { http: http.clone(), ..CheckDefinition::default() }).await;
        assert_eq!(result.output, format!("HTTP GET {http}: 200 OK Output: up"));
    }

    #[tokio::test]
    async fn the_proxy_of_the_environment_is_used() {
        let tasks = Tasks::new();
        for (url, sent, output) in [
            (
                "http://web.example:81/up?x",
                "GET http://web.example:81/up?x HTTP/1.1\r\nHost: web.example:81\r\n",
                "HTTP GET http://web.example:81/up?x: 403 Forbidden Output: ",
            ),
            (
                "https://web.example/up",
                "CONNECT web.example:443 HTTP/1.1\r\nHost: web.example:443\r\n",
                "Get \"https://web.example/up\": Forbidden",
            ),
        ] {
            let (proxy, request) = server(&tasks, answer("403 Forbidden", "")).await;
            let proxy = proxy.replace("http://", "http://u:p@");
            let proxies = Proxies::new(|name| (name != "NO_PROXY").then(|| proxy.clone()));
            let client = HttpClient::new(Tls::new().unwrap(), proxies);
            let definition = CheckDefinition { http: url.to_owned(), ..CheckDefinition::default() };
            let spec = spec(&definition, CheckRun::default());
            assert_eq!(client.run(&spec, Duration::from_secs(5), 8).await.output, output);
            let request = request.await.unwrap();
            assert!(request.starts_with(sent), "{request}");
            assert!(request.contains("\r\nProxy-Authorization: Basic dTpw\r\n"), "{request}");
        }
    }

    #[tokio::test]
    async fn the_check_of_a_container_uses_no_proxy() {
        let (target, request) = server(&Tasks::new(), answer("200 OK", "")).await;
        let target = target.replace("127.0.0.1", "web.example");
        drop(request);
        let proxies =
            Proxies::new(|name| (name != "NO_PROXY").then(|| "http://127.0.0.1:1".into()));
        let client = HttpClient::new(Tls::new().unwrap(), proxies);
        let definition = CheckDefinition { http: target, ..CheckDefinition::default() };
        for (is_direct, why) in [(false, "proxyconnect tcp"), (true, "lookup web.example")] {
            let spec = spec(&definition, CheckRun { is_direct, ..CheckRun::default() });
            let output = client.run(&spec, Duration::from_secs(5), 8).await.output;
            assert!(output.contains(why), "{output}");
        }
    }

    #[tokio::test]
    async fn a_tunnel_begins_with_a_tls_handshake() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = format!("http://{}", listener.local_addr().unwrap());
        let proxies = Proxies::new(|name| (name == "HTTPS_PROXY").then(|| proxy.clone()));
        let client = HttpClient::new(Tls::new().unwrap(), proxies);
        let http = "https://web.example/up".to_owned();
        let spec = spec(&CheckDefinition { http, ..Default::default() }, CheckRun::default());
        let first_byte = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").await.unwrap();
            stream.read_u8().await.unwrap()
        };
        let (result, first_byte) =
            tokio::join!(client.run(&spec, Duration::from_secs(5), 8), first_byte);
        assert_eq!((result.status, first_byte), (CheckStatus::Critical, 22)); // a handshake record
    }

    #[tokio::test]
    async fn method_headers_and_body_are_sent() {
        let tasks = Tasks::new();
        let (http, request) = server(&tasks, answer("200 OK", "")).await;
        let header = [("X-One".to_owned(), vec!["1".to_owned(), "2".to_owned()])].into();
        let (method, body) = ("POST".to_owned(), "ahoy".to_owned());
        ask(&CheckDefinition { http, method, header, body, ..CheckDefinition::default() }).await;
        let asked = request.await.unwrap().to_lowercase();
        assert!(asked.starts_with("post /up http/1.1"), "{asked}");
        for part in [
            "x-one: 1",
            "x-one: 2",
            "user-agent: consul health check",
            "connection: close",
            "accept: text/plain",
        ] {
            assert!(asked.contains(part), "{part} in {asked}");
        }
        assert!(asked.ends_with("\r\n\r\nahoy"), "{asked}");
    }

    #[tokio::test]
    async fn redirects_are_followed() {
        let tasks = Tasks::new();
        let (there, _request) = server(&tasks, answer("200 OK", "here")).await;
        let answer = answer("302 Found", "");
        let (status, rest) = answer.split_once("\r\n").unwrap();
        let moved = format!("{status}\r\nLocation: {there}\r\n{rest}");
        let (http, _request) = server(&tasks, moved).await;
        let result =
            ask(&CheckDefinition { http: http.clone(), ..CheckDefinition::default() }).await;
        assert_eq!(result.output, format!("HTTP GET {http}: 200 OK Output: here"));
        let (around, _request) =
            server(&tasks, "HTTP/1.1 301 \r\nLocation: /up\r\nContent-Length: 0\r\n\r\n".into())
                .await;
        let definition = CheckDefinition { http: around, ..CheckDefinition::default() };
        let result = ask(&definition).await;
        assert!(result.output.ends_with(": stopped after 10 redirects"), "{}", result.output);
        let how = CheckRun { disable_redirects: true, ..CheckRun::default() };
        let definition = CheckDefinition { http: http.clone(), ..CheckDefinition::default() };
        let result = ask_as(&definition, how).await;
        assert_eq!(result.status, CheckStatus::Critical);
        assert_eq!(result.output, format!("HTTP GET {http}: 302 Found Output: "));
    }

    /// Before version 2.5.9 of `url`, the origin of such a URL overflowed the stack (RUSTSEC-2026-0592).
    #[tokio::test]
    async fn a_redirect_to_nested_blob_urls_fails_only_the_check() {
        let tasks = Tasks::new();
        let location = format!("{}http://a.test/", "blob:".repeat(12_000));
        let moved = format!("HTTP/1.1 302 Found\r\nLocation: {location}\r\n\r\n");
        let (http, _request) = server(&tasks, moved).await;

        let how = CheckRun { is_direct: true, ..CheckRun::default() };
        let result = ask_as(&CheckDefinition { http, ..CheckDefinition::default() }, how).await;
        assert_eq!(result.status, CheckStatus::Critical);
        assert!(result.output.contains("stays at its address and port"), "{}", result.output);
    }

    #[tokio::test]
    async fn the_tls_server_name_does_not_change_the_host_header() {
        let tasks = Tasks::new();
        let (http, request) = server(&tasks, answer("200 OK", "")).await;
        let tls_server_name = "cert.example".to_owned();
        let how = CheckRun { tls_server_name, ..CheckRun::default() };
        let definition = CheckDefinition { http: http.clone(), ..CheckDefinition::default() };
        assert_eq!(ask_as(&definition, how).await.status, CheckStatus::Passing);
        let host = http.trim_start_matches("http://").trim_end_matches("/up");
        let asked = request.await.unwrap().to_lowercase();
        assert!(asked.contains(&format!("host: {host}\r\n")), "{asked}");
    }

    #[tokio::test]
    async fn a_server_that_does_not_answer_is_critical() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let http = format!("http://{address}/up");
        let definition = CheckDefinition { http: http.clone(), ..CheckDefinition::default() };
        let (clients, spec) = (clients(), spec(&definition, CheckRun::default()));
        let silent = clients.run(&spec, Duration::from_millis(20), 8).await;
        assert_eq!(silent.status, CheckStatus::Critical);
        assert!(silent.output.contains("context deadline exceeded"), "{}", silent.output);
        drop(listener);
        let refused = clients.run(&spec, Duration::from_secs(5), 8).await;
        let says = format!("Get \"{http}\": dial tcp {address}: connect: connection refused");
        assert_eq!((refused.status, refused.output), (CheckStatus::Critical, says));
    }

    #[tokio::test]
    async fn an_invalid_url_or_method_is_critical() {
        for (http, method) in [("not a url", "GET"), ("http://127.0.0.1:1/", "G E T")] {
            let (http, method) = (http.to_owned(), method.to_owned());
            let result = ask(&CheckDefinition { http, method, ..CheckDefinition::default() }).await;
            assert_eq!(result.status, CheckStatus::Critical);
        }
    }
}
