//! Lets the packets of a network namespace pass only while a lease lasts. The kernel ends the lease by itself.
//!
//! The lease is the only element of a set, and has a timeout. Packets on the loopback interface always pass.

use std::ffi::CStr;
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use netlink_bindings::nftables::MetaKeys;

use super::edit::Edit;
use super::rule::Step;
use super::table::{Hook, remove_table};
use crate::netlink::{Connection, Subsystem};

const TABLE: &CStr = c"portolan-lease";
const SET: &CStr = c"lease";
const KEY: Ipv4Addr = Ipv4Addr::UNSPECIFIED;
/// The index of the loopback interface in each namespace.
const LOOPBACK: [u8; 4] = 1_u32.to_ne_bytes();

/// The lease of one network namespace. It stays in the kernel when this value is dropped.
pub struct TrafficLease(Connection);

impl TrafficLease {
    /// Lets the packets of this thread's namespace pass for the time that `remaining` returns, and no longer. `known` is what the last
    /// call has returned for this namespace.
    ///
    /// # Errors
    ///
    /// That of the kernel.
    pub fn renew(known: Option<Self>, remaining: impl Fn() -> Duration) -> io::Result<Self> {
        // A program in the namespace may have removed the table.
        if let Some(Self(mut kernel)) = known {
            let mut edit = Edit::new(TABLE);
            edit.replace_timed(SET, KEY, remaining());
            if edit.commit(&mut kernel).is_ok() {
                return Ok(Self(kernel));
            }
        }

        let mut kernel = Connection::open(Subsystem::Netfilter)?;
        let mut edit = Edit::new(TABLE);
        edit.remove_table();
        edit.add_table();
        edit.add_timed_set(SET);
        for (name, hook, interface) in
            [(c"in", Hook::Prerouting, MetaKeys::Iif), (c"out", Hook::Postrouting, MetaKeys::Oif)]
        {
            let steps = vec![
                Step::Meta(interface),
                Step::Differs(&LOOPBACK),
                Step::Address(KEY),
                Step::IsNotIn(SET),
                Step::Drop,
            ];
            edit.add_chain(name, Some(hook), &[steps]);
        }
        edit.replace_timed(SET, KEY, remaining());
        edit.commit(&mut kernel)?;
        Ok(Self(kernel))
    }

    /// Lets the packets of this thread's namespace pass without a lease.
    ///
    /// # Errors
    ///
    /// That of the kernel.
    pub fn lift() -> io::Result<()> {
        remove_table(TABLE)
    }
}
