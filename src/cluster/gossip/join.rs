//! Joining: contacts the configured addresses until a member answers.

use std::io::{Error, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use base::lifecycle::Shutdown;
use base::model::host_port;
use base::seal::UnsealError;
use base::time;
use futures::StreamExt as _;

use super::call::{CALLS_MAX, JOIN_TIMEOUT, REFUSED, call_within};
use super::error::JoinError;
use super::handle::Inner;
use super::merge::Scope;
use super::{admission, cluster, persist};

/// The time between two warnings that this agent has not joined.
const REMINDER_PERIOD: Duration = Duration::from_mins(1);

/// The outcome of calling each address once.
struct Calls {
    /// How many members answered. This member is among them if it has called itself.
    answered: usize,
    /// The reasons of the calls that failed.
    errors: Vec<String>,
    /// Whether a call has failed because the member has another key, or none.
    is_key_refused: bool,
}

impl Calls {
    fn error(&self) -> Option<String> {
        (!self.errors.is_empty()).then(|| self.errors.join("; "))
    }

    fn into_result(self) -> Result<usize, JoinError> {
        if self.answered == 0 && !self.errors.is_empty() {
            return Err(JoinError { reasons: self.errors });
        }
        Ok(self.answered)
    }
}

/// Joins when the agent starts. The addresses in `join_once` are tried first. If `join_once` has
/// addresses but none of them answers, this member gives up immediately. Source: Consul,
/// "start_join".
pub(super) async fn join_at_start(inner: Arc<Inner>, shutdown: Shutdown) {
    let options = &inner.options;
    if !options.join_once.is_empty()
        && let Err(error) = join(&inner, &options.join_once).await
    {
        tracing::error!(
            error = error.to_string(),
            "no agent of start_join answered; this agent stops"
        );
        inner.join_failure.send_replace(Some(format!("Failed to join: {error}")));
        return;
    }
    join_until_found(inner, shutdown).await;
}

/// Tries to join until this member knows another member, or until it has made the maximum number of
/// attempts.
pub(super) async fn join_until_found(inner: Arc<Inner>, mut shutdown: Shutdown) {
    let options = &inner.options;
    let saved = persist::load_addresses(options.members_file.as_deref());
    let targets: Vec<String> = options.join.iter().chain(&saved).cloned().collect();
    let (mut attempts, mut reminded) = (0, time::now());
    while !targets.is_empty() && inner.is_alone() {
        let calls = call_all(&inner, &targets).await;
        // The saved addresses alone may be those of members that have left for good.
        let error = calls.error().filter(|_| inner.is_alone() && !options.join.is_empty());
        if error.is_some() && reminded.elapsed() >= REMINDER_PERIOD {
            reminded = time::now();
            tracing::warn!(error, "this agent has still not joined the cluster; trying again");
        }
        inner.admission.lock().is_key_refused = calls.is_key_refused;
        inner.admission.lock().join_error = error;
        if let Err(error) = calls.into_result() {
            let error = error.to_string();
            attempts += 1;
            if attempts == options.retry_max && !options.join.is_empty() {
                tracing::error!(
                    error,
                    attempts,
                    "no agent of retry_join answered; this agent stops"
                );
                let why = "max join retry exhausted, exiting";
                inner.join_failure.send_replace(Some(why.to_owned()));
                return;
            }
            if attempts == 1 && !inner.admission.lock().was_refused() {
                tracing::warn!(error, "cannot join the cluster yet; trying again");
            }
        }
        let pause = inner.admission.lock().pause(options.retry);
        // Both waits may be cancelled.
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = shutdown.wait() => return,
        }
    }
    inner.admission.lock().join_error = None;
}

/// Calls each address once and returns how many members answered.
///
/// # Errors
///
/// No member answered or accepted this one, or another living agent has the id of this agent. The
/// text gives the reasons.
pub(super) async fn join(inner: &Arc<Inner>, addresses: &[String]) -> Result<usize, JoinError> {
    call_all(inner, addresses).await.into_result()
}

async fn call_all(inner: &Arc<Inner>, addresses: &[String]) -> Calls {
    let with_port = |address: &String| with_port(address, inner.options.port);
    let targets: Vec<String> = addresses.iter().map(with_port).collect();
    cluster::wait_for_cluster_id(inner).await;
    if inner.is_alone()
        && let Err(why) = admission::check_own_id(inner, &targets).await
    {
        return Calls { answered: 0, errors: vec![why], is_key_refused: false };
    }
    let calls = futures::stream::iter(targets).map(|target| async move {
        let called = call_within(inner, &target, (Scope::Everything, None), JOIN_TIMEOUT).await;
        called.map(drop).map_err(|error| {
            if error.kind() == REFUSED {
                inner.admission.lock().log_refusal(&error.to_string(), time::now());
            }
            (dial_error(&target, &error), is_about_the_key(&error))
        })
    });
    let results: Vec<Result<(), (String, bool)>> = calls.buffered(CALLS_MAX).collect().await;
    let answered = results.iter().filter(|result| result.is_ok()).count();
    let (errors, keys): (Vec<_>, Vec<_>) = results.into_iter().filter_map(Result::err).unzip();
    Calls { answered, errors, is_key_refused: keys.contains(&true) }
}

/// Whether a call has failed in the handshake, in which both sides prove that they have the key.
fn is_about_the_key(error: &Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<UnsealError>());
    matches!(cause, Some(UnsealError::Ended | UnsealError::WrongKey))
}

/// Describes a failed call with the text of Go's dialer, which users of Consul search for.
fn dial_error(target: &str, error: &Error) -> String {
    match error.kind() {
        ErrorKind::ConnectionRefused => format!("dial tcp {target}: connect: connection refused"),
        ErrorKind::TimedOut => format!("dial tcp {target}: i/o timeout"),
        REFUSED if error.raw_os_error().is_none() => format!("{target} refuses: {error}"),
        _ => format!("dial tcp {target}: {error}"),
    }
}

/// Adds the default port to an address that has none.
pub(super) fn with_port(address: &str, port: u16) -> String {
    if let Ok(complete) = address.parse::<SocketAddr>() {
        return complete.to_string();
    }
    let bare_v6 = address.matches(':').count() > 1 && !address.starts_with('[');
    let has_port =
        !bare_v6 && address.rsplit_once(':').is_some_and(|(_, p)| p.parse::<u16>().is_ok());
    if has_port { address.to_owned() } else { host_port(address.trim_matches(['[', ']']), port) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_without_a_port_gets_the_default() {
        for (address, expected) in [
            ("10.0.0.1", "10.0.0.1:8301"),
            ("10.0.0.1:9", "10.0.0.1:9"),
            ("host", "host:8301"),
            ("host:9", "host:9"),
            ("::1", "[::1]:8301"),
            ("[::1]", "[::1]:8301"),
            ("[::1]:9", "[::1]:9"),
        ] {
            assert_eq!(with_port(address, 8301), expected, "{address}");
        }
    }
}
