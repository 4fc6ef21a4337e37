//! User events: the filters that decide which agents an event is for, and the last events for this
//! agent.

use std::collections::VecDeque;
use std::sync::Arc;

use base::limits::EVENTS_KEPT_MAX;
use base::model::{Event, Service, compile_go_regex};
use parking_lot::Mutex;
use regex::Regex;
use tokio::sync::watch;
use uuid::Uuid;

/// Maximum size of one compiled pattern in memory, in bytes. Patterns are untrusted input.
const PATTERN_BYTES_MAX: usize = 256 * 1024;

/// The name of the event that is fired after a restore.
const RESTORED: &str = "portolan:restored";
/// The name of the event that is fired when a cluster becomes secure.
const SECURED: &str = "portolan:secured";
/// A node filter that matches no name, so that agents of older versions drop the event.
const NO_NODE: &str = "x^";

/// The event to fire after a backup has replaced the catalog. It makes every agent compare its
/// registrations with the catalog soon, because the backup lacks the registrations that were made
/// after the backup was taken. No agent shows this event to its users.
pub fn restore_event() -> Event {
    let (name, node_filter) = (RESTORED.to_owned(), NO_NODE.to_owned());
    Event { id: Uuid::new_v4(), name, node_filter, ..Event::default() }
}

/// The event to fire when a cluster becomes secure. It makes every agent ask for its certificate.
pub fn secure_event() -> Event {
    Event { name: SECURED.to_owned(), ..restore_event() }
}

/// Whether [`secure_event`] has created this event.
pub fn is_secure_event(event: &Event) -> bool {
    event.name == SECURED && event.node_filter == NO_NODE
}

/// Whether [`restore_event`] has created this event.
pub(super) fn is_of_restore(event: &Event) -> bool {
    event.name == RESTORED && event.node_filter == NO_NODE
}

/// Why an event cannot be fired. The messages are the same as in Consul, except for the details
/// about a pattern.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EventError {
    /// A filter is not a valid pattern. The fields are the name of the filter and the reason.
    #[error("Invalid {0} filter: error parsing regexp: {1}")]
    Pattern(&'static str, String),
    /// There is a tag filter without a service filter.
    #[error("Cannot provide tag filter without service filter")]
    TagWithoutService,
}

/// The compiled filters of an event.
struct Filters {
    node: Option<Regex>,
    service: Option<Regex>,
    tag: Option<Regex>,
}

/// Validates the filters of an event.
pub(super) fn check(event: &Event) -> Result<(), EventError> {
    if event.service_filter.is_empty() && !event.tag_filter.is_empty() {
        return Err(EventError::TagWithoutService);
    }
    Filters::of(event).map(drop)
}

impl Filters {
    /// Compiles the filters of an event.
    fn of(event: &Event) -> Result<Self, EventError> {
        Ok(Self {
            node: pattern("node", &event.node_filter)?,
            service: pattern("service", &event.service_filter)?,
            tag: pattern("tag", &event.tag_filter)?,
        })
    }

    /// Whether the event is for a node with this name and these services.
    fn admit<'a>(&self, node: &str, mut services: impl Iterator<Item = &'a Arc<Service>>) -> bool {
        let fits = |pattern: &Option<Regex>, text: &str| {
            pattern.as_ref().is_none_or(|pattern| pattern.is_match(text))
        };
        let serves = |service: &Arc<Service>| {
            let named = fits(&self.service, &service.name) || fits(&self.service, &service.id);
            named && (self.tag.is_none() || service.tags.iter().any(|tag| fits(&self.tag, tag)))
        };
        fits(&self.node, node) && (self.service.is_none() || services.any(serves))
    }
}

/// Compiles a filter. `which` is its name for the error message. An empty filter gives `None`.
fn pattern(which: &'static str, text: &str) -> Result<Option<Regex>, EventError> {
    if text.is_empty() {
        return Ok(None);
    }
    let invalid = |why| EventError::Pattern(which, format!("{why}: `{text}`"));
    compile_go_regex(text, PATTERN_BYTES_MAX).map(Some).map_err(invalid)
}

/// The last events for this agent.
#[derive(Debug, Default)]
pub(super) struct Events {
    kept: Mutex<VecDeque<Arc<Event>>>,
    /// The number of events so far. It grows after an event was added.
    count: watch::Sender<u64>,
}

impl Events {
    /// Keeps an event if its filters match this agent.
    pub(super) fn receive<'a>(
        &self,
        event: Event,
        node: &str,
        services: impl Iterator<Item = &'a Arc<Service>>,
    ) {
        match Filters::of(&event) {
            Ok(filters) if filters.admit(node, services) => {}
            Ok(_) => return,
            Err(error) => {
                tracing::warn!(event = event.name, %error, "dropped an event: invalid filter");
                return;
            }
        }
        tracing::debug!(event = event.name, id = %event.id, "new event");
        let mut kept = self.kept.lock();
        if kept.len() == EVENTS_KEPT_MAX {
            kept.pop_front();
        }
        kept.push_back(Arc::new(event));
        drop(kept);
        self.count.send_modify(|count| *count += 1);
    }

    /// The events, the oldest first.
    pub(super) fn all(&self) -> Vec<Arc<Event>> {
        self.kept.lock().iter().map(Arc::clone).collect()
    }

    /// A counter that changes with each event.
    pub(super) fn count(&self) -> watch::Receiver<u64> {
        self.count.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(filters: [&str; 3]) -> Event {
        let [node_filter, service_filter, tag_filter] = filters.map(str::to_owned);
        Event { node_filter, service_filter, tag_filter, ..Event::default() }
    }

    #[test]
    fn an_event_is_for_agents_that_match_all_filters() {
        let web = Service { id: "w1".into(), name: "web".into(), ..Service::default() };
        let tags = vec!["blue".into()];
        let db = Service { id: "db".into(), name: "db".into(), tags, ..Service::default() };
        let services = [Arc::new(web), Arc::new(db)];
        for (filters, want) in [
            (["", "", ""], true),
            (["^n", "", ""], true),
            (["^m", "", ""], false),
            (["", "web", ""], true),
            (["", "^w1$", ""], true),
            (["", "x", ""], false),
            (["", "web", "blue"], false),
            (["", "web|db", "^bl"], true),
            (["n2", "db", "blue"], false),
        ] {
            let events = Events::default();
            events.receive(event(filters), "n1", services.iter());
            assert_eq!(events.all().len() == 1, want, "{filters:?}");
        }
    }

    #[test]
    fn patterns_are_validated_before_they_are_sent() {
        assert_eq!(check(&event(["", "", "a"])), Err(EventError::TagWithoutService));
        let text = check(&event(["(", "", ""])).unwrap_err().to_string();
        assert_eq!(text, "Invalid node filter: error parsing regexp: missing closing ): `(`");
        let text = check(&event(["", "a", "["])).unwrap_err().to_string();
        assert!(text.starts_with("Invalid tag filter: error parsing regexp: "), "{text}");
        assert!(check(&event(["", "(a{1000}){1000}", ""])).is_err(), "a pattern has a bound");
        assert_eq!(check(&event(["a", "b", "c"])), Ok(()));
    }

    /// An agent of an older version does not know this event and applies its filters.
    #[test]
    fn agents_of_older_versions_drop_the_event_of_a_restore() {
        let (events, event) = (Events::default(), restore_event());
        assert!(is_of_restore(&event) && event.fits());
        assert_eq!(check(&event), Ok(()));
        for node in ["", "x", "x^", "a\nx"] {
            events.receive(event.clone(), node, [].iter());
        }
        assert!(events.all().is_empty());
    }

    #[test]
    fn only_the_last_events_are_kept() {
        let events = Events::default();
        let count = events.count();
        for ltime in 0..=EVENTS_KEPT_MAX as u64 {
            events.receive(Event { ltime, ..Event::default() }, "n1", [].iter());
        }
        assert!(count.has_changed().unwrap());
        let kept = events.all();
        assert_eq!((kept.len(), kept[0].ltime), (EVENTS_KEPT_MAX, 1));
    }
}
