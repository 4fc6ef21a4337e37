//! How stored types grow. Read this before you add a field or a variant.
//!
//! The tables, snapshots, backups, the Raft log and the messages between servers have the types of [`model`](super) in
//! the positional encoding of [`codec`](crate::codec). It has no names, so a plain new field, or another order of
//! fields or variants, would make existing data unreadable. Each crate that encodes types pins their bytes in a file
//! `formats.pins`, and a test fails if they change.
//!
//! # A new field of a Consul record
//!
//! 1. Add a [`Feature`](super::Feature) in `src/base/versions/lib.rs`, with `SERVER_VERSION`. Raise that first if a
//!    release already has it.
//! 2. Add the field to the record, and mark it as [`Added`](crate::codec::Added). The default of its type means unset.
//!
//!    ```text
//!    /// The team that owns it. Empty if it has none.
//!    #[serde(default, with = "crate::codec::Added::<{ super::Feature::Owners.version() }>")]
//!    pub owner: String,
//!    ```
//! 3. Read it from the request. For a service, also add its key to `SERVICE_KEYS` in `src/cluster/config/definitions.rs`, so
//!    that configuration files may have it.
//! 4. Show it in each form of the answer; a service has three. Leave it out while it is unset, because clients compare hashes.
//!
//! Then run the test in this file with `UPDATE_GOLDENFILES=1`, which adds a line to `src/base/core/formats.pins`.
//!
//! | record | step 2, in this folder | step 3 | step 4, in `src/protocols/http/api` |
//! |---|---|---|---|
//! | a service | `Service` in `catalog.rs` | `common_fields` in `src/discovery/definitions/service.rs` | `wire/catalog.rs` |
//! | a session | `SessionSpec` in `session.rs` | `spec` in `src/protocols/http/api/session.rs` | `wire/session.rs` |
//!
//! The other records grow in the same way, but have several decoders. For a node or a check, also extend the
//! comparison in `src/discovery/agent/sync.rs`. `?filter=` finds a field only through `src/protocols/http/api/filter`.
//! A field that Consul has too is imported by `src/store/snapshot/consul`, and may be in a list of ignored ones so far.
//!
//! The store, the gate and the agent's files need no change:
//!
//! - Old data is read with the field unset. While it is unset, a record keeps its old bytes, so an upgrade can be
//!   rolled back.
//! - A row, a command or a reply in which it is set begins with the feature's version instead of 1. The leader refuses
//!   such a command until all servers have that version. An agent accepts such a registration, and syncs it afterwards.
//! - A release without the field refuses these bytes, and never misreads them. That includes an agent that isn't
//!   upgraded yet and reads the record. So set the field only if the client has asked for it.
//!
//! The records are public items of the library, and a new field breaks a caller that lists all fields. Name it in the
//! changelog. Outside of its decoder, build a record with `..Service::default()` or `..SessionSpec::new(id, node)`.
//!
//! Don't hide a new value in an existing field. [`Check::session_name`](super::Check::session_name) does that, and
//! stays only because it is released: older servers accept such a value without understanding it, and each reader of
//! the field has to know the exception.
//!
//! # Other changes
//!
//! - A new variant goes to the end of its enum, and is sent only when its `Feature` is supported.
//!   [`Command::needs`](super::Command::needs) names the feature of a command.
//! - A new type that is encoded by itself goes into the test of its crate that uses `Pins`. Types inside of a pinned
//!   one are found without that, and `tests/tidy` reports a type that has no pin.
//! - The gate doesn't look into the operations of etcd and ZooKeeper, or into the messages of `raft` and gossip. A new
//!   operation also raises [`Machine::VERSION`](crate::space::Machine::VERSION).
//! - The records of the scheduler, the network and the tokens are JSON, so a new field only needs a default. The samples
//!   of hosts are the exception: they are positional.

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};
    use support::pins::Pins;

    use crate::codec::{self, CodecError};
    use crate::model::{
        Autopilot, Command, DataFindings, Envelope, Event, Feature, Member, Query, Read,
        ReadOptions, Server, ServerConditions, ServerHealth, ServiceAddress, Unavailable,
        Verification, Written,
    };
    use crate::space::Progress;

    #[test]
    fn encoded_types_keep_their_bytes() {
        Pins::default()
            .with::<Envelope>()
            .with::<Command>()
            .with::<Written>()
            .with::<Query>()
            .with::<ReadOptions>()
            .with::<Read>()
            .with::<Unavailable>()
            .with::<Autopilot>()
            .with::<Progress>()
            .with::<Server>()
            .with::<ServerHealth>()
            .with::<ServerConditions>()
            .with::<DataFindings>()
            .with::<Verification>()
            .with::<Member>()
            .with::<Event>()
            .check("formats.pins");
    }

    /// [`ServiceAddress`] after the steps above.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct GrownAddress {
        address: String,
        #[serde(default, with = "crate::codec::Added::<{ Feature::Standby.version() }>")]
        zone: String,
        port: u16,
    }

    fn released() -> ServiceAddress {
        ServiceAddress { address: "10.0.0.1".to_owned(), port: 80 }
    }

    fn grown(zone: &str) -> GrownAddress {
        GrownAddress { address: "10.0.0.1".to_owned(), zone: zone.to_owned(), port: 80 }
    }

    #[test]
    fn a_record_whose_new_field_is_unset_has_the_released_bytes() {
        let bytes = codec::encode(&[released(), released()]);

        assert_eq!(codec::encode(&[grown(""), grown("")]), bytes);
        assert_eq!(codec::decode::<[GrownAddress; 2]>(&bytes).unwrap(), [grown(""), grown("")]);
    }

    #[test]
    fn a_record_whose_new_field_is_set_needs_the_version_of_its_feature() {
        let records = [grown(""), grown("east")];
        let bytes = codec::encode(&records);

        assert_eq!(u32::from(bytes[0]), Feature::Standby.version());
        assert_eq!(codec::decode::<[GrownAddress; 2]>(&bytes).unwrap(), records);
        assert!(matches!(
            codec::decode::<[ServiceAddress; 2]>(&bytes),
            Err(CodecError::Version(_))
        ));
    }

    /// Agents keep their services and checks as JSON.
    #[test]
    fn a_new_field_is_an_ordinary_one_in_json() {
        let old = serde_json::to_string(&released()).unwrap();
        assert_eq!(serde_json::from_str::<GrownAddress>(&old).unwrap(), grown(""));

        let new = serde_json::to_string(&grown("east")).unwrap();
        assert_eq!(serde_json::from_str::<GrownAddress>(&new).unwrap(), grown("east"));
        assert_eq!(serde_json::from_str::<ServiceAddress>(&new).unwrap(), released());
    }
}
