//! Refuses the parameters of later versions of Consul that ask for data of another place. Ignoring one would answer
//! with local records, or change them.

use axum::http::HeaderMap;

use crate::error::Failure;
use crate::params::Params;

const NO_PARTITIONS: &str = "Partitions are a Consul Enterprise feature";
const PARTITION_HEADER: &str = "X-Consul-Partition";

/// A parameter that is refused.
struct Unserved {
    name: &'static str,
    /// The values that mean the local data.
    accepted: &'static [&'static str],
    reason: &'static str,
}

const UNSERVED: [Unserved; 3] = [
    Unserved { name: "peer", accepted: &[""], reason: "Cluster peering is not supported" },
    Unserved { name: "partition", accepted: &["", "default"], reason: NO_PARTITIONS },
    Unserved {
        name: "sameness-group",
        accepted: &[""],
        reason: "Sameness groups are not supported",
    },
];

/// Fails if a request names a peer, a partition or a sameness group.
pub(crate) fn refuse_unserved(headers: &HeaderMap, params: &Params) -> Result<(), Failure> {
    let refusal = |what: &str, name: &str, reason: &str| {
        Err(Failure::bad(format!("Bad request: Invalid {what}: \"{name}\" - {reason}")))
    };
    if headers.get(PARTITION_HEADER).is_some_and(|value| !value.is_empty() && value != "default") {
        return refusal("header", PARTITION_HEADER, NO_PARTITIONS);
    }
    for Unserved { name, accepted, reason } in UNSERVED {
        if params.all(name).any(|value| !accepted.contains(&value)) {
            return refusal("query parameter", name, reason);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_local_place_is_accepted() {
        for (query, header, is_accepted) in [
            ("peer=&partition=default&sameness-group", "default", true),
            ("peer=default", "", false),
            ("peer=&peer=other", "", false),
            ("partition=team", "", false),
            ("sameness-group=all", "", false),
            ("", "team", false),
        ] {
            let headers = [(PARTITION_HEADER.parse().unwrap(), header.parse().unwrap())];
            let params = Params::parse(Some(query)).unwrap();
            let result = refuse_unserved(&headers.into_iter().collect(), &params);
            assert_eq!(result.is_ok(), is_accepted, "{query} {header}");
        }
    }
}
