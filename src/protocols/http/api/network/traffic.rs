//! The encryption of the containers' traffic. Consul has no such endpoints.

use access::Stage;
use access::manage::ManageError;
use base::model::{Member, MemberStatus};
use overlay::{ENCRYPTING_FORMAT, networks_format};

use super::networks::failure;
use crate::call::{Call, Outcome};
use crate::error::Failure;

/// `GET /v1/internal/network-encryption`. With `?or-declined`, the answer is also true if an administrator has declined it.
/// `?or-needless` adds a cluster whose hosts have no networks.
pub(crate) async fn is_encrypted(call: Call) -> Outcome {
    let networks = &call.backends.networks;
    let answer = if call.params.has("or-declined") {
        networks.has_traffic_setting().await
    } else if call.params.has("or-needless") {
        networks.awaits_traffic_setting().await.map(|awaits| !awaits)
    } else {
        networks.is_encrypted().await
    };
    Ok(call.json(&answer.map_err(failure)?))
}

/// `PUT /v1/internal/secure-traffic` goes one stage towards the encryption, and `DELETE` one away from it. With `?undecided`,
/// the last stage doesn't count as a choice.
pub(crate) async fn switch_traffic(call: Call, to_on: bool) -> Outcome {
    if to_on {
        // Otherwise any member could replace the keys of the others.
        if call.common.guards.fleet()?.nodes().await.stage != Stage::Secure {
            return Err(ManageError::NotSecure.into());
        }
        if let Some(old) = call.backends.gossip.members().iter().find(|member| is_too_old(member)) {
            return Err(Failure::bad(format!("{} runs an older version; upgrade it", old.name)));
        }
    }

    let networks = &call.backends.networks;
    let switch = networks.switch_traffic(to_on).await.map_err(failure)?;
    if switch.is_done && call.params.has("undecided") {
        networks.forget_traffic_setting().await.map_err(failure)?;
    }
    Ok(call.json(&switch))
}

/// A member that has failed may come back.
fn is_too_old(member: &Member) -> bool {
    member.status != MemberStatus::Left && networks_format(member) < ENCRYPTING_FORMAT
}
