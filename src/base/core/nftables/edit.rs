//! Changes parts of a table in one transaction, at a cost that does not depend on the table's size.
//!
//! The numbers of messages and attributes are those of `linux/netfilter/nf_tables.h`.

use std::ffi::{CStr, CString};
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use netlink_bindings::nftables::PushExprListAttrs;

use super::rule::{Family, IPV4, Step, encode};
use super::table::Hook;
use crate::netlink::{CREATE, Connection, bytes_at, find, nest, put, request};

const NFTABLES: u16 = 10;
const BEGIN: u16 = 16;
const END: u16 = 17;
const NEW_TABLE: u16 = 0;
const DELETE_TABLE: u16 = 2;
const NEW_CHAIN: u16 = 3;
const DELETE_CHAIN: u16 = 5;
const NEW_RULE: u16 = 6;
const NEW_SET: u16 = 9;
const NEW_ELEMENTS: u16 = 12;
const DELETE_ELEMENTS: u16 = 14;
const GET_GENERATION: u16 = 16;
/// What the content of each request begins with: the family `inet`.
const INET: [u8; 4] = [1, 0, 0, 0];
const IS_MAP: u32 = 8;
const HAS_TIMEOUTS: u32 = 16;
const JUMP: i32 = -3;
/// How many elements one request has. Its list can have 64 KiB, and an element takes up to 100 bytes.
const ELEMENTS_MAX: usize = 600;

/// The type of a map's values, or of a part of its keys.
#[derive(Clone, Copy, Debug)]
pub enum Shape {
    /// An address.
    Address(Family),
    /// A number with four bytes, in the host's order.
    Number,
    /// The chain in which a packet goes on.
    Chain,
}

impl Shape {
    /// The number of the type in `nft`, and its length.
    fn describe(self) -> (u32, u32) {
        match self {
            Self::Address(family) if family.words() == 1 => (7, 4),
            Self::Address(_) => (8, 16),
            Self::Number => (19, 4),
            Self::Chain => (0xffff_ff00, 0),
        }
    }
}

/// The value of an element.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Datum {
    /// The element is one of a set.
    Nothing,
    /// An address or a number.
    Bytes(Vec<u8>),
    /// The packet goes on in this chain, and returns if that decides nothing.
    Chain(CString),
}

/// An element of a set or a map.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Element {
    /// The name of the set or the map.
    pub set: &'static CStr,
    /// All parts of the key.
    pub key: Vec<u8>,
    /// Its value.
    pub value: Datum,
}

/// Changes of one table. The kernel carries out all of them or none.
#[derive(Debug)]
pub struct Edit {
    table: &'static CStr,
    messages: Vec<u8>,
    sets: u32,
}

impl Edit {
    /// Begins without changes.
    pub fn new(table: &'static CStr) -> Self {
        Self { table, messages: Vec::new(), sets: 0 }
    }

    /// The first attribute of each request names the table.
    fn add(&mut self, kind: u16, flags: u16, fill: impl FnOnce(&mut Vec<u8>)) {
        self.messages.extend(request(NFTABLES << 8 | kind, flags, |message| {
            message.extend(INET);
            put(message, 1, self.table.to_bytes_with_nul());
            fill(message);
        }));
    }

    /// Creates the table, unless it exists.
    pub fn add_table(&mut self) {
        self.add(NEW_TABLE, CREATE, |_| {});
    }

    /// Removes the table, if it exists.
    pub fn remove_table(&mut self) {
        self.add_table();
        self.add(DELETE_TABLE, 0, |_| {});
    }

    /// Adds a set, or with a `value` a map.
    pub fn add_set(&mut self, name: &CStr, key: &[Shape], value: Option<Shape>) {
        let parts = key.iter().map(|part| part.describe());
        let (kind, length) = parts.fold((0, 0), |all, part| (all.0 << 6 | part.0, all.1 + part.1));
        self.sets += 1;
        let mut numbers = vec![(4, kind), (5, length), (10, self.sets)];
        if let Some((kind, length)) = value.map(Shape::describe) {
            numbers.extend([(3, IS_MAP), (6, kind), (7, length)]);
        }
        self.add_set_with(name, &numbers);
    }

    /// Adds a set of addresses that expire.
    pub(super) fn add_timed_set(&mut self, name: &CStr) {
        let (kind, length) = Shape::Address(IPV4).describe();
        self.sets += 1;
        self.add_set_with(name, &[(3, HAS_TIMEOUTS), (4, kind), (5, length), (10, self.sets)]);
    }

    /// Empties such a set, and gives it one address for this time.
    pub(super) fn replace_timed(&mut self, set: &CStr, key: Ipv4Addr, time: Duration) {
        self.add(DELETE_ELEMENTS, 0, |message| put(message, 2, set.to_bytes_with_nul()));
        // The kernel takes 0 for no timeout.
        let Ok(millis @ 1..) = u64::try_from(time.as_millis()) else { return };
        self.add(NEW_ELEMENTS, CREATE, |message| {
            put(message, 2, set.to_bytes_with_nul());
            nest(message, 3, |list| {
                nest(list, 1, |element| {
                    nest(element, 1, |to| put(to, 1, &key.octets()));
                    put(element, 4, &millis.to_be_bytes());
                });
            });
        });
    }

    fn add_set_with(&mut self, name: &CStr, numbers: &[(u16, u32)]) {
        self.add(NEW_SET, CREATE, |message| {
            put(message, 2, name.to_bytes_with_nul());
            for (attribute, number) in numbers {
                put(message, *attribute, &number.to_be_bytes());
            }
        });
    }

    /// Adds a chain with its rules.
    pub fn add_chain(&mut self, name: &CStr, hook: Option<Hook>, rules: &[Vec<Step<'_>>]) {
        self.add(NEW_CHAIN, CREATE, |message| {
            put(message, 3, name.to_bytes_with_nul());
            if let Some((kind, number, priority)) = hook.map(Hook::describe) {
                put(message, 7, kind.to_bytes_with_nul());
                nest(message, 4, |hook| {
                    put(hook, 1, &number.to_be_bytes());
                    put(hook, 2, &priority.to_be_bytes());
                });
            }
        });
        for steps in rules {
            let encoded = encode(PushExprListAttrs::new(Vec::new()), steps).end_nested();
            self.add(NEW_RULE, CREATE, |message| {
                put(message, 2, name.to_bytes_with_nul());
                nest(message, 4, |list| list.extend(encoded));
            });
        }
    }

    /// Removes a chain to which nothing leads any more.
    pub fn remove_chain(&mut self, name: &CStr) {
        self.add(DELETE_CHAIN, 0, |message| put(message, 3, name.to_bytes_with_nul()));
    }

    /// Adds elements. Those of one set should follow each other.
    pub fn add_elements(&mut self, elements: &[&Element]) {
        self.change_elements(NEW_ELEMENTS, CREATE, elements);
    }

    /// Removes elements that exist.
    pub fn remove_elements(&mut self, elements: &[&Element]) {
        self.change_elements(DELETE_ELEMENTS, 0, elements);
    }

    fn change_elements(&mut self, kind: u16, flags: u16, elements: &[&Element]) {
        let by_set = elements.chunk_by(|one, other| one.set == other.set);
        for some in by_set.flat_map(|of_set| of_set.chunks(ELEMENTS_MAX)) {
            let mut list = Vec::new();
            for element in some {
                nest(&mut list, 1, |to| put_element(to, element, kind == NEW_ELEMENTS));
            }
            self.add(kind, flags, |message| {
                put(message, 2, some[0].set.to_bytes_with_nul());
                nest(message, 3, |to| to.extend(list));
            });
        }
    }

    /// Sends the changes.
    ///
    /// # Errors
    ///
    /// That of the kernel. Nothing has changed then.
    pub fn commit(self, kernel: &mut Connection) -> io::Result<()> {
        let [high, low] = NFTABLES.to_be_bytes();
        let limit = |kind| request(kind, 0, |message| message.extend([0, 0, high, low]));
        kernel.exchange(&[limit(BEGIN), self.messages, limit(END)].concat(), |_| {})
    }
}

fn put_element(to: &mut Vec<u8>, element: &Element, with_value: bool) {
    nest(to, 1, |key| put(key, 1, &element.key));
    match &element.value {
        Datum::Bytes(bytes) if with_value => nest(to, 2, |value| put(value, 1, bytes)),
        Datum::Chain(name) if with_value => nest(to, 2, |value| {
            nest(value, 2, |verdict| {
                put(verdict, 1, &JUMP.to_be_bytes());
                put(verdict, 2, name.to_bytes_with_nul());
            });
        }),
        _ => {}
    }
}

/// The number of transactions that all programs have made in the namespace of `kernel`.
///
/// # Errors
///
/// That of the kernel.
pub fn generation(kernel: &mut Connection) -> io::Result<u32> {
    let mut found = None;
    let question = request(NFTABLES << 8 | GET_GENERATION, 0, |message| message.extend(INET));
    kernel.exchange(&question, |answer| {
        found = answer.get(INET.len()..).and_then(|it| bytes_at(find(it, &[1])?, 0));
    })?;
    found.map(u32::from_be_bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
}
