//! What `cluster create` and `cluster join` do about the encryption of the containers' traffic.

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;
use cli_base::console::Console;
use cli_fleet::hosts::encrypt_traffic;
use overlay::kernel::has_wireguard;

use super::place::Place;

const NO_WIREGUARD: &str = "the kernel of this host has no WireGuard";
const OTHER_KERNEL: &str = "Use Linux 5.6 or later with the module wireguard";

/// Refuses an explicit `--traffic` that can't be honoured, before anything is written.
pub(super) fn check_choice(choice: Option<bool>, place: &Place) -> Result<()> {
    match choice {
        Some(true) if place.no_start => {
            bail!(
                "--traffic needs a running agent. Run \"portolan secure --traffic\" after its start"
            )
        }
        Some(true) if !has_wireguard() => {
            bail!(
                "The traffic can't be encrypted: {NO_WIREGUARD}. {OTHER_KERNEL}, or leave --traffic out"
            )
        }
        _ => Ok(()),
    }
}

/// Turns the encryption of a new cluster on if it can and may, says so, and returns whether it is on.
pub(super) async fn begin(
    choice: Option<bool>,
    place: &Place,
    console: &mut Console<'_>,
) -> Result<bool> {
    let why_not = if !has_wireguard() {
        NO_WIREGUARD
    } else if choice == Some(false) {
        "\"portolan secure --traffic\" changes that"
    } else if place.no_start {
        "run \"portolan secure --traffic\" when the agent has started"
    } else {
        let encrypted = encrypt_traffic(&place.target.open_local()?).await;
        encrypted.context("The cluster runs, but \"portolan secure --traffic\" has failed")?;
        console
            .print("The traffic between hosts is encrypted with WireGuard, on UDP port 4790.")?;
        return Ok(true);
    };
    console.print(format_args!("The traffic between hosts is not encrypted: {why_not}."))?;
    Ok(false)
}

/// Whether this host would take part in networks, and can't encrypt.
fn lacks_wireguard(place: &Place) -> Result<bool> {
    let docker = place.load()?.docker;
    Ok(docker.register && docker.networks && !has_wireguard())
}

/// Refuses a host that can't work in a cluster with encryption.
pub(super) fn check_before_join(place: &Place) -> Result<()> {
    if lacks_wireguard(place)? {
        bail!(
            "This host can't join: the cluster encrypts its traffic, and {NO_WIREGUARD}. {OTHER_KERNEL}. \
             Or run \"portolan secure --traffic=false\" on a server, and use the new join line"
        );
    }
    Ok(())
}

/// The same for a host whose join line is from before the encryption.
pub(super) async fn check_after_join(place: &Place, api: &Api) -> Result<()> {
    if lacks_wireguard(place)?
        && api.get_json("internal/network-encryption", &[]).await.unwrap_or(false)
    {
        bail!(
            "No container can use the networks here: the cluster encrypts its traffic, and {NO_WIREGUARD}. \
             {OTHER_KERNEL}. Or run \"portolan node rm\" or \"portolan secure --traffic=false\" on a server"
        );
    }
    Ok(())
}
