//! Whether a cluster is well, and if not, what is wrong. `portolan status` and the web interface both show this.
//!
//! [`Report::read`] asks one agent through a [`Source`], and [`Report::problems`] finds the problems in
//! its answers. Each has a [`Cause`], and only that type makes sentences.

mod agent_texts;
mod answers;
mod cause;
mod damage;
mod datacenters;
mod etcd;
mod facts;
mod identity;
mod openness;
mod problems;
mod report;
mod servers;
mod zookeeper;

pub use cause::Cause;
pub use datacenters::{DatacenterState, DatacenterView, DnsProblem, LinkProblem};
pub use identity::{IdentityProblem, OwnIdentity};
pub use problems::{Problem, Subject, Urgency};
pub use report::{Report, Source};
pub use servers::ServerProblem;
