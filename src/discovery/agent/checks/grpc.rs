//! A gRPC check calls the health service of a server.
//!
//! The call is one small message in each direction, so this module encodes the messages itself and
//! uses only the crate `h2`, which the HTTP/2 ping needs anyway. The crate tonic would add
//! generated code, tower and prost. Source: gRPC, "GRPC Health Checking Protocol" and "gRPC over
//! HTTP2".

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::{Either, select};
use h2::RecvStream;
use h2::client::SendRequest;
use http_crate::{HeaderMap, Method, Request, Response, StatusCode, Version, header};
use percent_encoding::percent_decode_str;
use tokio::time::timeout;

use super::super::disk::CheckResult;
use super::super::spec::CheckSpec;
use super::h2::{ConnectError, connect};
use super::lookup::with_host;
use super::tls::Tls;
use super::words::{critical, passing};

/// Maximum number of bytes that are kept of an answer. A status needs two bytes, and the frame
/// before it has five.
const ANSWER_BYTES_MAX: usize = 64;
/// The number of bytes before each message. These bytes say whether the message is compressed, and
/// how long it is.
const FRAME_BYTES: usize = 5;
/// The byte that begins field 1 of a message: one for a number and one for a text. Source: Protocol
/// Buffers, "Encoding".
const FIELD_1_NUMBER: u8 = 0x08;
const FIELD_1_TEXT: u8 = 0x0a;
/// The statuses of the health service, by number.
const STATUSES: [&str; 4] = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];
/// The status codes of a call, by number. Source: gRPC, "Status codes".
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// Calls `host:port/service` within `time_limit`. SERVING is passing, everything else is critical.
///
/// Source: Consul, "gRPC checks".
pub(super) async fn run(spec: &CheckSpec, tls: &Tls, time_limit: Duration) -> CheckResult {
    let target = &spec.how.grpc;
    let late = |_elapsed| Err(ended("DeadlineExceeded", "context deadline exceeded"));
    match timeout(time_limit, ask(spec, tls)).await.unwrap_or_else(late) {
        Ok("SERVING") => passing(format!("gRPC check {target}: success")),
        Ok(status) => critical(format!("gRPC {target} serving status: {status}")),
        Err(why) => critical(why),
    }
}

/// The text of a failed call.
fn ended(code: &str, why: &str) -> String {
    format!("rpc error: code = {code} desc = {why}")
}

/// Connects to the server of a check and returns the status of the service.
async fn ask(spec: &CheckSpec, tls: &Tls) -> Result<&'static str, String> {
    let target = spec.how.grpc.as_str();
    let (address, service) = target.split_once('/').unwrap_or((target, ""));
    let connected = connect(address, spec, tls).await.map_err(|error| {
        let why = match error {
            ConnectError::Dial(why) => format!("Error while dialing {why}"),
            ConnectError::Tls(why) => format!("authentication handshake failed: {why}"),
            ConnectError::Http2(why) => why,
        };
        ended("Unavailable", &format!("connection error: desc = \"transport: {why}\""))
    })?;
    let (sender, connection) = connected;
    let call = std::pin::pin!(call(sender, address, service, spec.how.tls));
    match select(call, connection).await {
        Either::Left((answer, _connection)) => answer,
        // The connection has ended, but the answer may have arrived before.
        Either::Right((_ended, call)) => call.await,
    }
}

/// Calls the health service over an open connection.
async fn call(
    sender: SendRequest<Bytes>,
    address: &str,
    service: &str,
    with_tls: bool,
) -> Result<&'static str, String> {
    let broken = |error: h2::Error| {
        let closed = error.is_io() || error.is_go_away();
        let why = if closed { "connection closed".to_owned() } else { error.to_string() };
        ended("Unavailable", &why)
    };
    let mut sender = sender.ready().await.map_err(broken)?;
    let scheme = if with_tls { "https" } else { "http" };
    let request = Request::builder()
        .method(Method::POST)
        .version(Version::HTTP_2)
        .uri(format!("{scheme}://{}/grpc.health.v1.Health/Check", with_host(address)))
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::TE, "trailers")
        .header(header::USER_AGENT, "Consul Health Check")
        .body(());
    let request = request.map_err(|error| ended("Internal", &error.to_string()))?;
    let (answer, mut body) = sender.send_request(request, false).map_err(broken)?;
    body.send_data(question(service), true).map_err(broken)?;
    let answer = answer.await.map_err(broken)?;
    if answer.status() != StatusCode::OK {
        return Err(not_grpc(&answer));
    }
    if let Some(why) = failure(answer.headers()) {
        return Err(why); // an answer with a status in its headers has no body
    }
    let mut body = answer.into_body();
    let message = message(&mut body).await.map_err(broken)?;
    if let Some(why) = body.trailers().await.map_err(broken)?.as_ref().and_then(failure) {
        return Err(why);
    }
    status(&message).ok_or_else(|| ended("Internal", "the answer is not a health status"))
}

/// The error for an answer that is not gRPC.
fn not_grpc(answer: &Response<RecvStream>) -> String {
    let status = answer.status();
    let code = match status {
        StatusCode::NOT_FOUND => "Unimplemented",
        StatusCode::UNAUTHORIZED => "Unauthenticated",
        StatusCode::FORBIDDEN => "PermissionDenied",
        StatusCode::TOO_MANY_REQUESTS
        | StatusCode::BAD_GATEWAY
        | StatusCode::SERVICE_UNAVAILABLE
        | StatusCode::GATEWAY_TIMEOUT => "Unavailable",
        _ => "Unknown",
    };
    let reason = status.canonical_reason().unwrap_or_default();
    ended(code, &format!("{reason}: HTTP status code {}", status.as_u16()))
}

/// The error in these headers or trailers, if there is one.
fn failure(headers: &HeaderMap) -> Option<String> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let number: usize = text("grpc-status")?.parse().ok()?;
    let code = CODES.get(number).copied().unwrap_or("Unknown");
    // Source: gRPC over HTTP2, "Status-Message".
    let why = percent_decode_str(text("grpc-message").unwrap_or_default()).decode_utf8_lossy();
    (number != 0).then(|| ended(code, &why))
}

/// The request for the health of a service, with its frame.
fn question(service: &str) -> Bytes {
    let mut message = BytesMut::new();
    if !service.is_empty() {
        message.put_u8(FIELD_1_TEXT);
        put_number(&mut message, service.len());
        message.put_slice(service.as_bytes());
    }
    let length = u32::try_from(message.len()).expect("a definition is shorter than 4 GiB");
    let mut framed = BytesMut::with_capacity(FRAME_BYTES + message.len());
    framed.put_u8(0); // not compressed
    framed.put_u32(length);
    framed.extend(message);
    framed.freeze()
}

/// Encodes a number in groups of seven bits, the lowest first.
fn put_number(to: &mut BytesMut, mut number: usize) {
    while number > 0x7f {
        to.put_u8(u8::try_from(number & 0x7f).expect("seven bits") | 0x80);
        number >>= 7;
    }
    to.put_u8(u8::try_from(number).expect("seven bits"));
}

/// The message of the answer without its frame, truncated to [`ANSWER_BYTES_MAX`].
async fn message(body: &mut RecvStream) -> Result<Bytes, h2::Error> {
    let mut all = BytesMut::new();
    while let Some(part) = body.data().await {
        let part = part?;
        body.flow_control().release_capacity(part.len())?;
        let room = ANSWER_BYTES_MAX.saturating_sub(all.len());
        all.put_slice(part.split_at(part.len().min(room)).0);
    }
    Ok(all.split_off(FRAME_BYTES.min(all.len())).freeze())
}

/// The status in a message. An empty message means the first status.
fn status(message: &[u8]) -> Option<&'static str> {
    match message {
        [] => STATUSES.first().copied(),
        [FIELD_1_NUMBER, number, ..] => STATUSES.get(usize::from(*number)).copied(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use base::lifecycle::Tasks;
    use base::model::CheckStatus;
    use tokio::net::TcpListener;

    use super::*;

    /// How a test server answers a call.
    #[derive(Clone, Copy)]
    enum Does {
        Says(u8),
        Fails(&'static str, &'static str),
        Is404,
        Nothing,
    }

    /// A server for one call, which also checks the request.
    async fn server(tasks: &Tasks, asked: &'static [u8], does: Does) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tasks.spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            let mut server = h2::server::handshake(stream).await.unwrap();
            let mut held = Vec::new();
            while let Some(Ok((request, mut respond))) = server.accept().await {
                assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
                let mut body = request.into_body();
                let ask = std::pin::pin!(async move { body.data().await });
                let turn = std::pin::pin!(server.accept());
                let Either::Left((data, _)) = select(ask, turn).await else { return };
                assert_eq!(data.unwrap().unwrap(), asked);
                let answer = Response::builder();
                match does {
                    Does::Nothing => held.push(respond),
                    Does::Is404 => {
                        let answer = answer.status(404).body(()).unwrap();
                        respond.send_response(answer, true).unwrap();
                    }
                    Does::Fails(code, why) => {
                        let answer = answer.header("grpc-status", code);
                        let answer = answer.header("grpc-message", why).body(()).unwrap();
                        respond.send_response(answer, true).unwrap();
                    }
                    Does::Says(status) => {
                        let mut send = respond.send_response(answer.body(()).unwrap(), false);
                        let send = send.as_mut().unwrap();
                        let message = vec![0, 0, 0, 0, 2, FIELD_1_NUMBER, status];
                        send.send_data(message.into(), false).unwrap();
                        let mut trailers = HeaderMap::new();
                        trailers.insert("grpc-status", "0".parse().unwrap());
                        send.send_trailers(trailers).unwrap();
                    }
                }
            }
        });
        address
    }

    async fn check(target: String, time_limit: Duration) -> CheckResult {
        let mut spec = CheckSpec::default();
        spec.how.grpc = target;
        run(&spec, &Tls::new().unwrap(), time_limit).await
    }

    #[tokio::test]
    async fn only_serving_passes() {
        let tasks = Tasks::new();
        let web = b"\0\0\0\0\x05\x0a\x03web".as_slice();
        for (does, output) in [
            (Does::Says(1), "gRPC check {}: success"),
            (Does::Says(2), "gRPC {} serving status: NOT_SERVING"),
            (Does::Says(0), "gRPC {} serving status: UNKNOWN"),
            (
                Does::Fails("5", "unknown%20service"),
                "rpc error: code = NotFound desc = unknown service",
            ),
            (Does::Is404, "rpc error: code = Unimplemented desc = Not Found: HTTP status code 404"),
        ] {
            let target = format!("{}/web", server(&tasks, web, does).await);
            let result = check(target.clone(), Duration::from_secs(20)).await;
            assert_eq!(result.output, output.replace("{}", &target));
            let passes = matches!(does, Does::Says(1));
            assert_eq!(result.status == CheckStatus::Passing, passes, "{}", result.output);
        }
        let address = server(&tasks, web, Does::Says(1)).await;
        let only_port = format!("{}/web", address.trim_start_matches("127.0.0.1"));
        let result = check(only_port.clone(), Duration::from_secs(20)).await;
        assert_eq!(result, passing(format!("gRPC check {only_port}: success")));
    }

    #[tokio::test]
    async fn a_server_that_does_not_answer_is_critical() {
        let tasks = Tasks::new();
        let address = server(&tasks, b"\0\0\0\0\0", Does::Nothing).await;
        let result = check(address, Duration::from_millis(300)).await;
        let late = "rpc error: code = DeadlineExceeded desc = context deadline exceeded";
        assert_eq!(result, critical(late));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let result = check(address.clone(), Duration::from_secs(20)).await;
        let refused = format!(
            "rpc error: code = Unavailable desc = connection error: desc = \"transport: Error \
             while dialing dial tcp {address}: connect: connection refused\""
        );
        assert_eq!(result, critical(refused));
    }

    #[test]
    fn long_names_and_escapes_are_encoded_correctly() {
        let long = "x".repeat(300);
        let framed = question(&long);
        assert_eq!(framed.split_at(8).0, [0, 0, 0, 1, 47, FIELD_1_TEXT, 0xac, 0x02]);
        let headers = [("grpc-status", "5"), ("grpc-message", "100%25 %C3%A9 %zz %")];
        let headers = headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        assert_eq!(
            failure(&headers.into_iter().collect()).unwrap(),
            "rpc error: code = NotFound desc = 100% é %zz %"
        );
        assert_eq!((status(&[]), status(&[FIELD_1_NUMBER, 9])), (Some("UNKNOWN"), None));
    }
}
