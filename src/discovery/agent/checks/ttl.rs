//! A TTL check gets its status from a client. It becomes critical if the client does not renew it
//! in time.

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::super::results::ResultChange;
use super::super::state::LocalState;

/// The output of an expired check. Source: the observed behaviour of Consul.
const EXPIRED: &str = "TTL expired";

/// Makes the check critical whenever `due` passes without a renewal. Returns when the check is
/// removed.
pub(super) async fn watch(
    state: &LocalState,
    (id, run): (&str, u64),
    mut due: watch::Receiver<Instant>,
) {
    loop {
        let moment = *due.borrow_and_update();
        match timeout_at(moment, due.changed()).await {
            Ok(Ok(())) => continue,
            Ok(Err(_gone)) => return,
            Err(_elapsed) => {}
        }
        if state.expire((id, run)) == ResultChange::Status {
            state.store_result(id).await;
        }
        if due.changed().await.is_err() {
            return;
        }
    }
}

/// The output of an expired check. It contains `last`, the output before the check expired.
pub(in super::super) fn expired(last: &str) -> String {
    if last.is_empty() {
        EXPIRED.to_owned()
    } else if last.starts_with(EXPIRED) {
        last.to_owned()
    } else {
        format!("{EXPIRED} (last output before timeout follows): {last}")
    }
}

/// The output that a client has sent, truncated to `max` bytes. Source: the observed behaviour of
/// Consul.
pub(in super::super) fn truncated(output: String, max: usize) -> String {
    if output.len() <= max {
        return output;
    }
    let kept = output.floor_char_boundary(max);
    let (head, _) = output.split_at(kept);
    format!("{head} ... (captured {kept} of {} bytes)", output.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outputs_have_the_words_of_consul() {
        assert_eq!(expired(""), "TTL expired");
        assert_eq!(expired("fine"), "TTL expired (last output before timeout follows): fine");
        assert_eq!(expired(&expired("fine")), expired("fine"));
        assert_eq!(truncated("abc".to_owned(), 3), "abc");
        assert_eq!(truncated("abcde".to_owned(), 3), "abc ... (captured 3 of 5 bytes)");
        assert_eq!(truncated("aé".to_owned(), 2), "a ... (captured 1 of 3 bytes)");
    }
}
