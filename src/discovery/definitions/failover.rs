//! `Failover.Targets`, the form in which later versions of Consul list the datacenters of a prepared query.
//!
//! The stored format of a query has no field for targets, and a query can't have both forms. So targets are
//! stored as its datacenters, behind a mark. No datacenter can have the mark as its name, so a failover skips it.

use base::model::Failover;

const MARK: &str = "<targets>";

/// The failover to these targets.
pub fn failover_to_targets(mut datacenters: Vec<String>) -> Failover {
    datacenters.insert(0, MARK.to_owned());
    Failover { nearest: 0, datacenters: Some(datacenters) }
}

/// The datacenters of a failover that was defined with targets.
pub fn targets_of_failover(failover: &Failover) -> Option<&[String]> {
    let (first, targets) = failover.datacenters.as_ref()?.split_first()?;
    (first == MARK && failover.nearest == 0).then_some(targets)
}
