//! Sends a request to another datacenter.
//!
//! A request that surely was not sent is tried again during a takeover, and so is every read. A write that may
//! have arrived is reported as unknown.
//!
//! A read takes one round trip, or more with `near` and some filters. When a connection has been silent for 1 s, or
//! longer on a slow link, the servers dial again. A request that was already sent waits up to 14 s for the connection
//! to recover. While a link is down, the pause between two attempts grows from 0.25 s to 10 s, and requests fail with
//! `Remote DC has no server currently reachable`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use base::limits::WAIT_JITTER_PART;
use base::model::{Query, Unavailable};
use base::{codec, terminal, time};
use client::{Action, Forwarded, LinkCall, Response};
use tokio::time::{Instant, timeout, timeout_at};

use crate::error::UNREACHABLE;
use crate::limits::{BACKUP_TIME_MAX, REQUEST_TIME_MAX, TEXT_MAX, TRANSFER_TIME_MAX};
use crate::messages::{Call, Failure, LinkMessage, Outcome, ServerMessage, decode_answer};
use crate::routes::Way;
use crate::state::{Inner, Table, Target};

/// The pause before a way that has failed is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Which ways a request may take.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ways {
    Any,
    /// No relay may see or answer it.
    Direct,
}

/// The times of a request.
struct Deadlines {
    /// When a blocking read has waited enough.
    wait: Instant,
    /// When the other datacenter has to have the answer.
    answer: Instant,
    /// When all of it has to be here.
    transfer: Instant,
}

impl Inner {
    pub(crate) async fn forward(
        &self,
        request: Forwarded,
        ways: Ways,
    ) -> Result<Response, Unavailable> {
        // Before the first leader after a start, "no path" could be wrong, and DNS would cache it.
        if self.records().index.is_none() {
            Box::pin(self.refresh()).await?;
        }
        // The copying of tokens begins as soon as the store has the link, which is before the next round.
        if ways == Ways::Direct && self.target(&request.datacenter).is_none() {
            self.update();
        }
        let traffic = self.traffic(&request.datacenter).ok_or(Unavailable::NoPath)?;
        traffic.requests.fetch_add(1, Ordering::Relaxed);
        let answer = match traffic.outbound.admit(request.call.blocks()) {
            Ok(_permit) => self.deliver(request, ways).await,
            Err(full) => Err(full),
        };
        if !matches!(answer, Ok(_) | Err(Unavailable::Denied(_))) {
            traffic.failures.fetch_add(1, Ordering::Relaxed);
        }
        answer
    }

    async fn deliver(&self, mut request: Forwarded, ways: Ways) -> Result<Response, Unavailable> {
        let (name, deadlines) = (&request.datacenter.clone(), self.deadlines(&request.call));
        let failed = |is_safe: bool, what: &str| {
            let text = format!("the datacenter {name} {what}");
            if is_safe { Unavailable::NotApplied(text) } else { Unavailable::Unknown(text) }
        };
        while time::now() < deadlines.answer {
            let way = match self.target(name).ok_or(Unavailable::NoPath)? {
                Target::Up(way) if ways == Ways::Any || way.link == *name => way,
                Target::Up(_) => {
                    return Err(failed(
                        true,
                        "is reached only through another one, but this needs a direct link",
                    ));
                }
                Target::Down => break,
                Target::Reconnecting => {
                    let decided =
                        self.until(|table| table.targets.get(name) != Some(&Target::Reconnecting));
                    drop(timeout_at(deadlines.answer, decided).await);
                    continue;
                }
            };
            let call = attempt(&mut request, &deadlines);
            match timeout_at(deadlines.transfer, self.send(&way, &call)).await {
                Ok(Ok(answer)) => return response(&answer),
                Ok(Err(Failure::Final(error))) => return Err(printable(error)),
                Ok(Err(Failure::Lost)) if !call.is_repeatable => {
                    return Err(failed(false, "did not answer before its link failed"));
                }
                Ok(Err(Failure::Lost)) if time::now() >= deadlines.answer => {
                    return Err(failed(true, "did not answer in time"));
                }
                Ok(Err(Failure::Lost | Failure::NotSent)) => {}
                Err(_elapsed) => return Err(failed(call.is_repeatable, "did not answer in time")),
            }
            drop(timeout(RETRY_PAUSE, self.until(|table| has_moved(table, name, &way))).await);
        }
        Err(Unavailable::NotApplied(UNREACHABLE.to_owned()))
    }

    fn deadlines(&self, call: &LinkCall) -> Deadlines {
        let asked =
            call.read_options().and_then(|options| options.wait).filter(|wait| !wait.is_zero());
        let wait = asked.map_or(self.options.wait_default, |wait| wait.min(self.options.wait_max));
        let wait = if call.blocks() { wait } else { Duration::ZERO };
        let is_backup = matches!(call, LinkCall::Act(Action::Read(Query::Backup, _)));
        let work = if is_backup { BACKUP_TIME_MAX } else { REQUEST_TIME_MAX };
        let end = time::now() + wait;
        let answer = end + wait / WAIT_JITTER_PART + work;
        let may_be_large = call.read_options().is_some() && !is_backup;
        Deadlines {
            wait: end,
            answer,
            transfer: if may_be_large { answer + TRANSFER_TIME_MAX } else { answer },
        }
    }

    /// Sends a call once. A read gives up as soon as there is another way. Otherwise the call waits for as long as its
    /// connection is open, also while the datacenter counts as down, because the line may only stall.
    pub(crate) async fn send(&self, way: &Way, call: &Call) -> Outcome {
        let given_up = self.until(|table| match table.targets.get(&call.target) {
            Some(Target::Up(current)) => call.is_repeatable && current != way,
            Some(Target::Reconnecting | Target::Down) => false,
            None => true,
        });
        let sent = async {
            if way.holder == self.options.node {
                return self.send_held(way, call.clone()).await;
            }
            let holder = self.server(&way.holder).ok_or(Failure::NotSent)?;
            let _permit = self.passed.admit(call.blocks)?;
            let message = ServerMessage::Pass(way.clone(), call.clone());
            decode_answer(
                &self.ask_server(&holder, &message, call.time + TRANSFER_TIME_MAX).await?,
            )?
        };
        tokio::select! {
            biased;
            outcome = sent => outcome,
            () = given_up => Err(Failure::Lost),
        }
    }

    /// Sends a call on a connection of this server.
    pub(crate) async fn send_held(&self, way: &Way, call: Call) -> Outcome {
        let held = self.state.lock().held.iter().find(|held| held.way == *way).cloned();
        let held = held.filter(|held| !held.connection.is_suspect()).ok_or(Failure::NotSent)?;
        let _permit = held.sent.admit(call.blocks)?;
        held.send(&LinkMessage::Call(call)).await
    }
}

/// Whether requests for `name` no longer take this way. During a takeover, it may still recover.
fn has_moved(table: &Table, name: &str, way: &Way) -> bool {
    match table.targets.get(name) {
        Some(Target::Up(current)) => current != way,
        Some(Target::Reconnecting) => false,
        Some(Target::Down) | None => true,
    }
}

/// The request as it is sent now. A blocking read waits only for the rest of its time.
fn attempt(request: &mut Forwarded, deadlines: &Deadlines) -> Call {
    let (now, blocks) = (time::now(), request.call.blocks());
    if let Some(options) = request.call.read_options_mut().filter(|_| blocks) {
        // Zero would mean the default.
        options.wait = Some((deadlines.wait - now).max(Duration::from_millis(1)));
    }
    Call {
        target: request.datacenter.clone(),
        trail: Vec::new(),
        blocks,
        is_repeatable: request.call.is_repeatable(),
        time: deadlines.answer - now,
        body: codec::to_bytes(&(&request.credential, &request.call)),
    }
}

fn response(answer: &[u8]) -> Result<Response, Unavailable> {
    match decode_answer(answer)? {
        // An agent would treat these as coming from its own server, and avoid that.
        Response::Stopping => Err(Unavailable::NotApplied(UNREACHABLE.to_owned())),
        Response::Unavailable(error) => Err(printable(error)),
        response => Ok(response),
    }
}

/// Makes the error of another datacenter safe for logs and terminals.
fn printable(mut error: Unavailable) -> Unavailable {
    if let Unavailable::NotApplied(text)
    | Unavailable::Unknown(text)
    | Unavailable::TooMany(text)
    | Unavailable::Denied(text) = &mut error
    {
        let short: String = text.chars().take(TEXT_MAX).collect();
        *text = terminal::escaped(&short.replace('\n', " "));
    }
    error
}
