//! Writes rules of nftables, the kernel's packet filter, without the program `nft`.
//!
//! `rule` encodes the steps of a rule, and `transaction` sends changes to the kernel. `table` keeps a
//! whole table equal to a description of it, and `edit` changes parts of a large one. All tables are of
//! the family `inet`. A socket belongs to the network namespace of the thread that uses it first.
//! `flows` makes the kernel forget what the rules have decided for a connection. `lease` cuts a namespace off after some time.

mod edit;
mod flows;
mod lease;
mod rule;
mod table;
mod transaction;

pub use edit::{Datum, Edit, Element, Shape, generation};
pub use flows::{Flow, forget_flows};
pub use lease::TrafficLease;
pub use rule::{Family, Field, IPV4, IPV6, Part, Side, Step, encode};
pub use table::{Chain, Hook, Key, Set, Table, TableWriter, has_table, remove_table};
pub use transaction::{commit, commit_on_new_socket, header};
