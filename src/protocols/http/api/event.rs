//! `/v1/event`: sends user events to all members, and lists the latest events that this agent has
//! received.
//! Source: Consul HTTP API, "Event".

use std::sync::Arc;

use acl::{Level, Resource};
use axum::http::HeaderValue;
use base::limits::{BODY_BYTES_MAX, EVENT_BYTES_MAX, WAIT_JITTER_PART};
use base::model::Event;
use base::time;
use bytes::Bytes;
use client::Secret;
use gossip::ForeignRequest;
use uuid::Uuid;

use super::call::{Call, Discovery, INDEX, Outcome};
use super::error::Failure;
use super::wire::EventJson;

/// Consul checks the size of an event before and after encoding it. The encoding adds this many
/// bytes.
const ENCODING_BYTES: usize = 30;

/// `PUT /v1/event/fire/<name>`: answers with the event. The logical time in the answer is 0,
/// because the event gets its logical time only when it is sent.
pub(super) async fn fire(mut call: Call) -> Outcome {
    let name = call.required("Missing name")?.to_owned();
    call.require(Resource::Event, &name, Level::Write)?;
    let text = |name| call.params.get(name).unwrap_or_default().to_owned();
    let event = Event {
        id: Uuid::new_v4(),
        name,
        node_filter: text("node"),
        service_filter: text("service"),
        tag_filter: text("tag"),
        payload: Bytes::new(),
        ltime: 0,
    };
    let event = Event { payload: call.body(BODY_BYTES_MAX, "limits").await?, ..event };
    if let Err(error) = call.backends.agent.check_event(&event) {
        return Err(Failure::internal(error.to_string()));
    }
    if !event.fits() {
        return Err(Failure::internal(too_long(event)));
    }
    let output = call.json(&EventJson::of(&event));
    if call.is_remote() {
        let request = Secret(ForeignRequest::Fire(event).encode());
        call.client().call_gossip(call.datacenter(), request).await?;
    } else {
        call.backends.gossip.fire(event);
    }
    Ok(output)
}

/// Consul's error for an event that is too long. One text is for the size before encoding, and the
/// other text is for the size after encoding.
fn too_long(event: Event) -> String {
    let rest = event.payload.len().saturating_sub(ENCODING_BYTES);
    let unencoded = Event { payload: event.payload.slice(..rest), ..event };
    let max = EVENT_BYTES_MAX;
    let why = if unencoded.fits() {
        format!("encoded user event exceeds configured limit of {max} bytes after encoding")
    } else {
        format!("user event exceeds configured limit of {max} bytes before encoding")
    };
    format!("1 error occurred:\n\t* error broadcasting event to segment \"\": {why}\n\n")
}

/// `GET /v1/event/list`: with `index`, waits until there is a newer event.
///
/// The index is computed from the id of the newest event. The index of a newer event can be
/// smaller, so indexes are only compared for equality.
pub(super) async fn list(mut call: Call) -> Outcome {
    let plan = call.read_plan(Discovery::No)?;
    let name = call.params.get("name").unwrap_or_default().to_owned();
    // Subscribe before reading the events, so that no event is lost in between.
    let mut count = call.backends.agent.event_count();
    let wait = plan.options.wait.unwrap_or(call.options.wait_default);
    let until = time::now() + wait + time::jitter(wait, WAIT_JITTER_PART, time::random());
    let mut stopping = call.backends.stopping.clone();
    let mut is_over = false;
    loop {
        let mut events = call.backends.agent.events();
        events.retain(|event| name.is_empty() || event.name == name);
        events.retain(|event| call.sees(|it| it.allows(Resource::Event, &event.name, Level::Read)));
        let index = events.last().map_or(1, |event| event.index().max(1));
        if is_over || plan.options.after.is_none_or(|after| after.0 != index) {
            return Ok(shown(&call, &events, index));
        }
        is_over = tokio::select! {
            changed = count.changed() => changed.is_err(),
            () = tokio::time::sleep_until(until) => true,
            () = stopping.wait() => true,
        };
        call.refresh_rights().await?;
    }
}

/// Builds the answer with these events and this index.
fn shown(call: &Call, events: &[Arc<Event>], index: u64) -> super::call::Output {
    let shapes: Vec<_> = events.iter().map(|event| EventJson::of(event)).collect();
    let mut output = call.json(&shapes);
    output.headers.push((INDEX, HeaderValue::from(index)));
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_that_are_too_long_have_consuls_texts() {
        let error = |bytes: usize| {
            let payload = Bytes::from(vec![b'x'; bytes]);
            let event = Event { name: "e".into(), payload, ..Event::default() };
            if event.fits() { String::new() } else { too_long(event) }
        };
        assert_eq!(error(414), "");
        assert!(
            error(415).contains(": encoded user event exceeds configured limit of 512 bytes after")
        );
        assert!(error(600).contains(": user event exceeds configured limit of 512 bytes before"));
    }
}
