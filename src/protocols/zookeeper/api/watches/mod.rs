//! The watches of this server's connections. They are not replicated; a client that reconnects sets them again.
//!
//! The hub follows the tree's recent events, and puts each into the mailboxes whose watches it triggers. A connection
//! advances the hub itself before it answers, and sets a watch while it still holds the tree's lock. So a watch sees
//! exactly the changes after the read that set it.
//!
//! Watches of different kinds on one path are independent, as in ZooKeeper 3.9. In 3.8 the newer one replaces the
//! older one, and the client silently misses events.

mod hub;
mod table;

pub(crate) use hub::Hub;
pub(crate) use table::Kind;
