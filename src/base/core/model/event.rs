//! User events, which gossip carries to all agents that match their filters.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::limits::{EVENT_BYTES_MAX, EVENT_HEAD_BYTES, EVENT_NAME_TIMES};

/// A user event. Source: Consul HTTP API, "Event".
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// A random id, chosen by the agent that fires the event.
    pub id: Uuid,
    /// Its name.
    pub name: String,
    /// Its payload, which may be empty.
    pub payload: Bytes,
    /// A regular expression. Only nodes with a matching name receive the event. Empty for all
    /// nodes.
    pub node_filter: String,
    /// A regular expression. Only agents with a service of a matching name or id receive the event.
    /// Empty for all agents.
    pub service_filter: String,
    /// A regular expression. A service that matches `service_filter` must also have a matching tag.
    /// Empty if tags do not matter.
    pub tag_filter: String,
    /// The Lamport time. It is higher than the Lamport time of every event that the sender had
    /// received. 0 until the event is fired.
    pub ltime: u64,
}

impl Event {
    /// Whether the event is small enough to be sent: at most [`EVENT_BYTES_MAX`], including its
    /// encoding.
    pub fn fits(&self) -> bool {
        let filters = [&self.node_filter, &self.service_filter, &self.tag_filter];
        let filters = filters.into_iter().filter(|filter| !filter.is_empty());
        let filters: usize = filters.map(|filter| filter.len() + 4).sum();
        let name = self.name.len() * EVENT_NAME_TIMES;
        EVENT_HEAD_BYTES + name + filters + self.payload.len() <= EVENT_BYTES_MAX
    }

    /// The index that clients use to notice a newer event: both halves of its id, combined with
    /// XOR. A newer event may have a lower index.
    pub fn index(&self) -> u64 {
        let (high, low) = self.id.as_u64_pair();
        high ^ low
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_limit_is_that_of_consul() {
        let fits = |name: usize, payload: usize, filters: [&str; 3]| {
            let [node_filter, service_filter, tag_filter] = filters.map(str::to_owned);
            let payload = Bytes::from(vec![b'x'; payload]);
            let name = "e".repeat(name);
            Event { name, payload, node_filter, service_filter, tag_filter, ..Event::default() }
                .fits()
        };
        for (name, filters, most) in [
            (1, ["", "", ""], 414),
            (10, ["", "", ""], 396),
            (1, ["n", "", ""], 409),
            (1, ["nnnnn", "", ""], 405),
            (1, ["n", "s", "t"], 399),
        ] {
            assert!(
                fits(name, most, filters) && !fits(name, most + 1, filters),
                "{name} {filters:?}"
            );
        }
    }

    #[test]
    fn the_index_is_that_of_consul() {
        let id = Uuid::parse_str("debcf8db-b9c7-43f7-9236-4edeaebd93e9").unwrap();
        assert_eq!(Event { id, ..Event::default() }.index(), 5_515_420_826_653_610_014);
    }
}
