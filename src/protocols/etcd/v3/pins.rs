//! Pins the bytes of the operations, their replies and the rows. The row of a version is a message of etcd's protocol.

use etcd_proto::mvccpb::KeyValue;
use prost::Message as _;
use support::pins::Pins;

use crate::auth::{Header, Permission, Token, User};
use crate::{Lease, Operation, Reply, State};

#[test]
fn encoded_types_keep_their_bytes() {
    // A version repeats the revision of its position, which is -299 in a sample.
    let pair = KeyValue { key: "k".into(), mod_revision: -299, ..KeyValue::default() };

    Pins::without(&["portolan_base"])
        .bytes_in("Serialized", pair.encode_to_vec())
        .with::<Operation>()
        .with::<Reply>()
        .with::<Lease>()
        .with::<State>()
        .with::<Header>()
        .with::<User>()
        .with::<Vec<Permission>>()
        .with::<Token>()
        .check("formats.pins");
}
