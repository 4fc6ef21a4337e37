//! Receives the announced starts of a host and the events of its Engine, and passes them to the containers as notes.

use std::pin::pin;
use std::time::Duration;

use bollard::models::EventMessage;
use bollard::query_parameters::EventsOptions;
use engines::starts::{Announcement, Start, Subscription};
use fleet_types::labels;
use futures::StreamExt as _;
use jiff::Timestamp;
use tokio::time::sleep;

use super::container::{Exit, Note};
use super::session::{Preparing, RETRY_PAUSE, Session};

/// The pause after a host has refused a subscription, as one of an earlier release does each time.
const REFUSAL_PAUSE: Duration = Duration::from_secs(10);

/// How many announcements of a host are answered at the same time.
const ATTACHING_MAX: usize = 32;

/// The events of containers that the followers need.
const EVENTS: [&str; 4] = ["start", "kill", "die", "destroy"];

/// Never returns. A host that can't be reached is tried again, and the followers of its containers warn of it.
pub(super) async fn watch_host(session: &Session<'_>, host: &str, preparing: Preparing) {
    let events = Box::pin(watch_events(session, host, preparing.clone()));
    tokio::join!(events, Box::pin(watch_starts(session, host, preparing)));
}

async fn watch_starts(session: &Session<'_>, host: &str, preparing: Preparing) {
    let mut preparing = Some(preparing);
    let mut pause = REFUSAL_PAUSE;
    loop {
        if let Ok(subscription) = Subscription::open(&session.fleet, host, &session.interest).await
        {
            session.note_clock(host, subscription.began);
            preparing = None;
            pause = RETRY_PAUSE;
            answer_starts(session, host, subscription).await;
        }
        drop(preparing.take());
        sleep(pause).await;
    }
}

async fn answer_starts(session: &Session<'_>, host: &str, subscription: Subscription) {
    let (announcements, mut answerer) = subscription.split();
    let attaching = announcements.map(|Announcement { number, start }| async move {
        Box::pin(attach_before(session, host, start)).await;
        number
    });
    let mut attached = pin!(attaching.buffer_unordered(ATTACHING_MAX));
    while let Some(number) = attached.next().await {
        if answerer.answer(number).await.is_err() {
            return;
        }
    }
}

/// If this fails or comes too late, the follower reads the log.
async fn attach_before(session: &Session<'_>, host: &str, start: Start) {
    let container = session.container(host, &start.id, &start.name);
    if let Ok(engine) = session.engine(host).await
        && let Ok((attachment, state)) = container.attach(&session.fleet, &engine).await
        && state.started_at == Some(start.started_at)
    {
        container.track.send_modify(|track| track.add(Note::Attached(attachment)));
    }
}

async fn watch_events(session: &Session<'_>, host: &str, preparing: Preparing) {
    let project = format!("{}={}", labels::COMPOSE_PROJECT, session.interest.project);
    let filters = [
        ("type".to_owned(), vec!["container".to_owned()]),
        ("label".to_owned(), vec![project]),
        ("event".to_owned(), EVENTS.map(str::to_owned).into()),
    ];
    let mut preparing = Some(preparing);
    let mut last = None;
    loop {
        let engine = session.engine(host).await;
        drop(preparing.take());
        if let Ok(engine) = engine {
            // The Engine repeats the events since then, of which it keeps a few hundred.
            let since = last.map(|time: Timestamp| {
                format!("{}.{:09}", time.as_second(), time.subsec_nanosecond())
            });
            let options =
                EventsOptions { since, until: None, filters: Some(filters.clone().into()) };
            let repeated_until = last;
            let mut events = pin!(engine.events(Some(options)));
            while let Some(Ok(event)) = events.next().await {
                let time = Timestamp::from_nanosecond(event.time_nano.unwrap_or(0).into()).ok();
                if time > repeated_until {
                    last = last.max(time);
                    note_event(session, host, event, time.unwrap_or_default());
                }
            }
        }
        last = last.or(session.clock(host));
        sleep(RETRY_PAUSE).await;
    }
}

fn note_event(session: &Session<'_>, host: &str, event: EventMessage, time: Timestamp) {
    let actor = event.actor.unwrap_or_default();
    let attributes = actor.attributes.unwrap_or_default();
    let is_shown = labels::compose_service(&attributes)
        .is_some_and(|(_, service)| session.interest.services.contains(service));
    if !is_shown {
        return;
    }
    let Some(id) = actor.id else { return };
    let Some(name) = attributes.get(labels::INSTANCE) else { return };

    // The filter of events doesn't reach the Engine with a token for single projects.
    let action = event.action.unwrap_or_default();
    if !EVENTS.contains(&action.as_str()) {
        return;
    }

    let code = attributes.get("exitCode").and_then(|code| code.parse().ok()).unwrap_or_default();
    session.container(host, &id, name).track.send_modify(|track| match action.as_str() {
        "start" => {
            track.was_signalled = false;
            track.add(Note::Started);
        }
        "kill" => track.was_signalled = true,
        "die" => {
            let was_stopped = track.was_signalled;
            track.add(Note::Exited(Exit { time, code, was_stopped, is_inferred: false }));
        }
        _ => track.is_removed = true,
    });
}
