//! Tests of the rules that apply to every route: methods, paths, query parameters and headers.

use crate::harness::{Agent, is_consul};

use super::table::Expected::{Any, Empty, Is, Json, Starts};
use super::table::{Row, get, other, put, run_table};

const BOTH: &str = "Cannot specify ?stale with ?consistent, conflicting semantics.";

const ROWS: &[Row] = &[
    get("an unknown path", "/v1/nope").returns(404, Any).consul_returns(404, Empty),
    other("an unsupported method", "POST", "/v1/kv/a")
        .returns(405, Is("method POST not allowed"))
        .returns_headers(&[("allow", "OPTIONS,GET,PUT,DELETE")]),
    other("HEAD is not treated as GET", "HEAD", "/v1/kv/a").returns(405, Empty),
    other("OPTIONS names the methods", "OPTIONS", "/v1/kv/a")
        .returns(200, Empty)
        .returns_headers(&[("allow", "OPTIONS,GET,PUT,DELETE")]),
    other("OPTIONS of a read-only route", "OPTIONS", "/v1/catalog/nodes")
        .returns(200, Empty)
        .returns_headers(&[("allow", "OPTIONS,GET")]),
    other("PUT on a read-only route", "PUT", "/v1/catalog/nodes")
        .returns(405, Is("method PUT not allowed")),
    other("GET on a write-only route", "GET", "/v1/catalog/register")
        .returns(405, Is("method GET not allowed")),
    get("two slashes become one", "/v1/kv/a//c")
        .returns(301, Any)
        .returns_headers(&[("location", "/v1/kv/a/c")]),
    get("/v1/kv redirects to /v1/kv/", "/v1/kv")
        .returns(301, Any)
        .returns_headers(&[("location", "/v1/kv/")]),
    get("a dot segment is removed", "/v1/./kv/b").returns(404, Any),
    get("an unprintable character in the path", "/v1/kv/a%01b").returns(400, Empty),
    get("a malformed query", "/v1/kv/a?%zz").returns(500, Empty),
    get("another datacenter", "/v1/kv/a?dc=dc9").returns(500, Is("No path to datacenter")),
    get("our own datacenter", "/v1/catalog/nodes?dc=dc1").returns(200, Any),
    get("two consistency modes for a key", "/v1/kv/a?stale&consistent").returns(400, Is(BOTH)),
    get("two consistency modes for a service", "/v1/health/service/a?stale&consistent")
        .returns(400, Is(BOTH)),
    get("an invalid index", "/v1/kv/a?index=abc").returns(400, Is("Invalid index")),
    get("an index below zero", "/v1/catalog/nodes?index=-1").returns(400, Is("Invalid index")),
    get("a wait without a unit", "/v1/kv/a?wait=10").returns(400, Is("Invalid wait time")),
    get("an invalid wait time", "/v1/health/state/any?wait=abc")
        .returns(400, Is("Invalid wait time")),
    get("an invalid max_stale", "/v1/catalog/nodes?max_stale=xx")
        .returns(400, Is("Invalid max_stale value \"xx\"")),
    get("a malformed filter", "/v1/catalog/nodes?filter=zz%3D")
        .returns(500, Any)
        .consul_returns(500, Starts("Failed to create boolean expression evaluator: ")),
    get("a wait without an index answers at once", "/v1/kv/absent?wait=5s").returns(404, Empty),
    put("a write", "/v1/kv/c/1", "x").returns(200, Json("true")),
    get("pretty JSON ends with a newline", "/v1/kv/c/1?keys&pretty")
        .returns(200, Is("[\n    \"c/1\"\n]\n")),
    get("errors are plain text", "/v1/kv/a?index=abc").returns(400, Any).returns_headers(&[
        ("content-type", "text/plain; charset=utf-8"),
        ("vary", "Accept-Encoding"),
    ]),
    get("answers are JSON", "/v1/kv/c/1").returns(200, Any).returns_headers(&[
        ("content-type", "application/json"),
        ("vary", "Accept-Encoding"),
        ("x-consul-index", "*"),
        ("x-consul-knownleader", "true"),
        ("x-consul-lastcontact", "0"),
        ("x-consul-effective-consistency", "-"),
    ]),
    get("the catalog reports the effective consistency", "/v1/catalog/nodes")
        .returns(200, Any)
        .returns_headers(&[("x-consul-effective-consistency", "leader")]),
    get("effective consistency of a consistent read", "/v1/catalog/nodes?consistent")
        .returns(200, Any)
        .returns_headers(&[("x-consul-effective-consistency", "consistent")]),
    get("effective consistency of a stale read", "/v1/health/service/consul?stale")
        .returns(200, Any)
        .returns_headers(&[("x-consul-effective-consistency", "stale")]),
    get("a missing key has an index too", "/v1/kv/absent")
        .returns(404, Empty)
        .returns_headers(&[("x-consul-index", "*"), ("x-consul-knownleader", "true")]),
    get("errors of the catalog carry the headers", "/v1/catalog/nodes?dc=dc9")
        .returns(500, Is("No path to datacenter"))
        .returns_headers(&[("x-consul-index", "*")]),
    get("a token is accepted while there is no access control", "/v1/kv/c/1?token=any")
        .returns(200, Any),
    get("a token in a header", "/v1/kv/c/1")
        .with_headers(&[("x-consul-token", "any")])
        .returns(200, Any),
];

#[tokio::test]
async fn common_rules() {
    run_table(ROWS).await;
}

#[tokio::test]
async fn gzip_decompresses_to_the_same_bytes() {
    use std::io::Read;

    let agent = Agent::dev().await;
    let http = agent.http();
    http.put_ok("/v1/kv/packed", &"sea ".repeat(500)).await;
    let plain = http.get("/v1/kv/packed").await;
    let headers = [("accept-encoding", "gzip")];
    let packed =
        http.send("GET", "/v1/kv/packed", &headers, "").await.expect("the server responds");
    assert_eq!(packed.header("content-encoding"), Some("gzip"));
    assert!(packed.body.len() < plain.body.len(), "compression did not reduce the size");
    let mut unpacked = Vec::new();
    let mut reader = flate2::read::GzDecoder::new(packed.body.as_slice());
    reader.read_to_end(&mut unpacked).expect("gzip");
    assert_eq!(unpacked, plain.body);
}

/// The size limit of a value applies to the bytes received, also without `Content-Length`.
#[tokio::test]
async fn the_size_limit_applies_to_a_chunked_body() {
    let agent = Agent::dev().await;
    let http = agent.http();
    let value = "x".repeat(524_289);
    let head = "PUT /v1/kv/big HTTP/1.1\r\nHost: a\r\nConnection: close\r\n";
    let request = format!("{head}Transfer-Encoding: chunked\r\n\r\n80001\r\n{value}\r\n0\r\n\r\n");
    let answer = http.raw(request.as_bytes()).await;
    if is_consul() {
        return;
    }
    // The server may close the connection while we are still sending. Then there is no response to
    // read.
    if let Ok(answer) = answer {
        assert!(answer.starts_with("HTTP/1.1 413"), "{answer}");
    }
    assert_eq!(http.get("/v1/kv/big").await.status, 404);
}
