//! `GET /v1/agent/monitor`: streams the log. Source: Consul HTTP API, "Stream Logs".
//!
//! Each client chooses its own log level. That level filters the client's lines only, and the level
//! of the program's own log does not limit it. Lines that nobody receives are not formatted.

use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use base::lifecycle::Shutdown;
use base::limits::{MONITOR_LINES_MAX, MONITORS_MAX};
use base::telemetry::{LogFormat, LogSubscription, MonitorLimits, log_level};
use futures::stream;
use http_server::quota::Reserved;

use super::call::{Call, ContentType, Outcome, Output};
use super::error::{Advice, Failure};

/// The first piece of the stream. It is empty, but makes the server send the headers of the answer
/// before there is a log line.
const NOTHING: Bytes = Bytes::new();

/// `GET /v1/agent/monitor?loglevel=…&logjson`: streams until the client hangs up or this node
/// stops.
pub(super) fn monitor(call: &Call) -> Outcome {
    let word = call.params.get("loglevel").filter(|word| !word.is_empty()).unwrap_or("INFO");
    let level = log_level(word)
        .ok_or_else(|| Failure::bad(format!("Bad request: Unknown log level: {word}")))?;
    let form = if call.params.has("logjson") { LogFormat::Json } else { LogFormat::Text };
    let limits = MonitorLimits { subscribers: MONITORS_MAX, lines: MONITOR_LINES_MAX };
    let full = |why: String| Failure {
        advice: Advice::RetryAfter(1),
        ..Failure::new(StatusCode::TOO_MANY_REQUESTS, why)
    };
    let permit = call.quota.stream_now();
    let permit = permit.ok_or_else(|| full("too many streams of this address".to_owned()))?;
    let lines = call.backends.monitor.subscribe(level, form, limits);
    let lines = lines.map_err(|why| full(why.to_string()))?;
    let begin = LogStream { lines, stopping: call.backends.stopping.clone(), _permit: permit };
    let pieces = stream::unfold(begin, next);
    let first = stream::iter([Ok(NOTHING)]);
    let stream = futures::StreamExt::chain(first, pieces);
    let kind = ContentType::Other("text/plain; charset=utf-8");
    Ok(Output { kind, stream: Some(Body::from_stream(stream)), ..Output::empty() })
}

/// The state of a stream of log lines.
struct LogStream {
    lines: LogSubscription,
    stopping: Shutdown,
    _permit: Reserved,
}

/// Returns the next log line, or `None` at the shutdown signal.
async fn next(
    mut streamed: LogStream,
) -> Option<(Result<Bytes, std::convert::Infallible>, LogStream)> {
    // Both futures may be dropped: a line that was not returned stays in the buffer.
    let line = tokio::select! {
        line = streamed.lines.next() => line,
        () = streamed.stopping.wait() => return None,
    };
    Some((Ok(line.into()), streamed))
}
