//! Notices that the configuration leads to another address, because those of the host have changed.
//!
//! All modules know the address from their start. So the node stops, and the service manager starts it
//! again. A node without a service manager goes on.

use std::future::pending;
use std::net::IpAddr;
use std::time::Duration;

use config::{Config, has_address, outward_addresses};
use tokio::time::sleep;

use super::systemd;

/// How often the addresses of the host are read.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// Waits until a node that starts with `args` would use another address than `bound`, and returns it.
pub(super) async fn wait_for_new_address(bound: IpAddr, args: &[String]) -> IpAddr {
    if bound.is_unspecified() || bound.is_loopback() || !systemd::is_watched() {
        return pending().await;
    }
    let mut before = Vec::new();
    loop {
        let now = outward_addresses();
        // An address that was there before comes from an edited file, and waits for a restart.
        let is_due =
            |new: IpAddr| now.contains(&new) && (!before.contains(&new) || !has_address(bound));
        if (now != before || !has_address(bound))
            && let Ok(Config { bind_addr: new, .. }) = Config::load(args)
            && new != bound
            && is_due(new)
        {
            return new;
        }
        before = now;
        sleep(LOOK_INTERVAL).await;
    }
}
