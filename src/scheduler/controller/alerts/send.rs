//! Sends one message to a webhook.

use std::error::Error;
use std::time::Duration;

use base::time;
use ingress::internet;
use reqwest::redirect::Policy;
use reqwest::{StatusCode, Url};

use super::find::one_line;
use super::forms::{Request, request};
use super::records::{Form, Message, Webhook};

/// How long a webhook may take to answer.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Maximum length of the cause of a failure, in bytes.
const CAUSE_BYTES_MAX: usize = 200;

/// Why a webhook has not taken a message. The text has no part of the URL, and nothing of the answer's
/// body, which may quote the URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SendError {
    #[error("it can't be reached: {0}")]
    Unreachable(String),
    #[error("it does not answer within {ANSWER_MAX:?}")]
    Silent,
    #[error("it answers {0}, and redirects are not followed")]
    Redirected(StatusCode),
    /// `pause` is what it asks for with `Retry-After`.
    #[error("it answers {status}")]
    Refused { status: StatusCode, pause: Option<Duration> },
}

pub(super) async fn send(webhook: &Webhook, message: &Message) -> Result<(), SendError> {
    let failed = |error| failure(error, &webhook.url);
    // Messages are rare, and a connection that was kept for long may be dead.
    let builder = internet::client(Vec::new()).await.redirect(Policy::none()).timeout(ANSWER_MAX);
    let client = builder.build().map_err(failed)?;
    let (mut message, mut now) = (message.clone(), time::wall_seconds());
    if webhook.form == Form::Alertmanager {
        // It decides by its own clock whether an alert is over. Each answer has its time, even a refusal.
        let answer = client.head(&webhook.url).send().await.map_err(failed)?;
        let theirs = internet::clock(&answer).unwrap_or(now);
        move_times(&mut message, now, theirs);
        now = theirs;
    }
    let Request { headers, body } = request(webhook, &message, now);
    let post = client.post(&webhook.url).header("idempotency-key", &message.id).body(body);
    let post = headers.into_iter().fold(post, |post, (name, value)| post.header(name, value));
    let answer = post.send().await.map_err(failed)?;
    match answer.status() {
        status if status.is_success() => Ok(()),
        status if status.is_redirection() => Err(SendError::Redirected(status)),
        status => Err(SendError::Refused { status, pause: internet::retry_after(&answer) }),
    }
}

fn failure(error: reqwest::Error, url: &str) -> SendError {
    if error.is_timeout() {
        return SendError::Silent;
    }
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn Error), |&cause| cause.source());
    let mut cause = causes.last().map_or_default(ToString::to_string);
    // An error of TLS names the host.
    if let Some(host) = Url::parse(url).ok().as_ref().and_then(Url::host_str) {
        cause = cause.replace(host, "HOST");
    }
    SendError::Unreachable(one_line(&cause, CAUSE_BYTES_MAX))
}

/// Moves the times of a message from our clock to theirs. None is in their future then.
fn move_times(message: &mut Message, ours: u64, theirs: u64) {
    let moved = |time: u64| theirs.saturating_sub(ours.saturating_sub(time));
    for alert in &mut message.alerts {
        alert.until = alert.until.map(|until| moved(until.max(alert.since)));
        alert.since = moved(alert.since);
    }
}
