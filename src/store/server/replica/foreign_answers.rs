//! Checks the answers of other datacenters (pure).
//!
//! HTTP and DNS rely on the store for an answer of the right kind. Another datacenter could send any.

use base::model::{Answer, Command, Query, Reply, Unavailable};
use base::{codec, terminal};
use client::{Action, LinkCall, Response};

use super::requests::{STOPPING, is_stopping};

/// Maximum length of a foreign error, in characters. A refusal may quote a key.
const ERROR_CHARS_MAX: usize = 2 * base::limits::KEY_BYTES_MAX;

/// Returns the answer if it can belong to `call`. An error keeps its kind.
pub(super) fn checked(
    call: &LinkCall,
    answer: Result<Response, Unavailable>,
) -> Result<Response, Unavailable> {
    let error = match answer {
        Ok(response) if belongs_to(call, &response) => return Ok(response),
        Ok(Response::Unavailable(error)) | Err(error) => error,
        Ok(Response::Stopping) => Unavailable::NotApplied(STOPPING.to_owned()),
        Ok(_) => {
            Unavailable::Unknown("the other datacenter sent a wrong kind of answer".to_owned())
        }
    };
    Err(cleaned(error))
}

/// A foreign error with a text that is safe to show.
pub(super) fn cleaned(mut error: Unavailable) -> Unavailable {
    if let Unavailable::NotApplied(text)
    | Unavailable::Unknown(text)
    | Unavailable::TooMany(text)
    | Unavailable::Denied(text) = &mut error
    {
        *text = if is_stopping(text) {
            // This text would make an agent avoid its own server.
            "a server on the way to the other datacenter is stopping".to_owned()
        } else {
            terminal::escaped(&text.chars().take(ERROR_CHARS_MAX).collect::<String>())
        };
    }
    error
}

fn belongs_to(call: &LinkCall, response: &Response) -> bool {
    let action = match call {
        LinkCall::Act(action) => action,
        LinkCall::Status => return matches!(response, Response::Status(_)),
        LinkCall::Gossip(_) => return matches!(response, Response::Encoded(_)),
    };
    match (action, response) {
        (Action::Read(query, _), Response::Read(read) | Response::Filtered(read)) => {
            answers(query, &read.answer)
        }
        (Action::Write(command), Response::Written(written)) => {
            codec::decode(command).is_ok_and(|command| replies(&command, &written.reply))
        }
        (Action::Renew(_), Response::Renewed(_))
        | (Action::RemoveServer(_) | Action::Transfer(_), Response::Flag(_))
        | (Action::Health, Response::Health(_))
        | (Action::Execute(_), Response::Executed(_))
        | (Action::Ask(..) | Action::Manage(_), Response::Acl(_)) => true,
        _ => false,
    }
}

fn replies(command: &Command, reply: &Reply) -> bool {
    match command {
        _ if matches!(reply, Reply::Refused(_)) => true,
        Command::Txn(_) => matches!(reply, Reply::Txn(_)),
        Command::SessionCreate(_) => matches!(reply, Reply::Session(_)),
        Command::Autopilot { .. } => matches!(reply, Reply::Flag(_)),
        _ => matches!(reply, Reply::Flag(_) | Reply::Done),
    }
}

fn answers(query: &Query, answer: &Answer) -> bool {
    match query {
        Query::Kv(_) | Query::KvTree(_) => matches!(answer, Answer::Kv(_)),
        Query::KvKeys { .. } => matches!(answer, Answer::Names(_)),
        Query::Session(_) | Query::NodeSessions(_) | Query::Sessions => {
            matches!(answer, Answer::Sessions(_))
        }
        Query::Nodes | Query::NodesByAddress(_) => matches!(answer, Answer::Nodes(_)),
        Query::Services => matches!(answer, Answer::ServiceTags(_)),
        Query::CatalogService(_)
        | Query::HealthService(_)
        | Query::InstancesByAddress(_)
        | Query::ConnectService(_) => matches!(answer, Answer::Instances(_)),
        Query::NodeServices(_) => matches!(answer, Answer::NodeServices(_)),
        Query::NodeChecks(_) | Query::ServiceChecks(_) | Query::ChecksInState(_) => {
            matches!(answer, Answer::Checks(_))
        }
        Query::Txn(_) => matches!(answer, Answer::Txn(_)),
        // An administrator who restored the file here would get the other datacenter's tokens or deployments.
        Query::Backup => {
            matches!(answer, Answer::Backup(backup) if !backup.has_keys_under(base::model::RESERVED_PREFIX))
        }
        Query::Prepared(_) | Query::AllPrepared => matches!(answer, Answer::Prepared(_)),
        Query::Resolve(_) => matches!(answer, Answer::Resolved(_)),
        Query::Execute { .. } => matches!(answer, Answer::Executed(_)),
        Query::Coordinates | Query::NodeCoordinates(_) | Query::CoordinatesOf(_) => {
            matches!(answer, Answer::Coordinates(_))
        }
        Query::Autopilot => matches!(answer, Answer::Autopilot(_)),
        Query::KvChanges { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use base::model::{Index, Read, ReadOptions};

    use super::*;

    #[test]
    fn a_foreign_answer_must_fit_its_query_and_cannot_stop_a_local_server() {
        let call = LinkCall::Act(Action::Read(Query::Nodes, ReadOptions::default()));
        let read = |answer| {
            let (answer, last_contact) = (Arc::new(answer), Duration::ZERO);
            Ok(Response::Filtered(Read {
                answer,
                index: Index(1),
                known_leader: true,
                last_contact,
            }))
        };
        let right = checked(&call, read(Answer::Nodes(Vec::new())));
        assert!(matches!(right, Ok(Response::Filtered(_))));
        let wrong = checked(&call, read(Answer::Kv(Vec::new())));
        assert!(matches!(wrong, Err(Unavailable::Unknown(_))));
        let stopping = checked(&call, Ok(Response::Stopping));
        assert!(matches!(stopping, Err(Unavailable::NotApplied(why)) if why != STOPPING));
        let denied = checked(&call, Err(Unavailable::Denied("no\u{1b}".to_owned())));
        assert_eq!(denied.unwrap_err(), Unavailable::Denied("no\\u001b".to_owned()));
    }
}
