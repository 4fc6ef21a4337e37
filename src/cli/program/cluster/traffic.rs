//! What `cluster create` and `cluster join` do about the encryption of the containers' traffic.

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;
use cli_base::console::Console;
use cli_fleet::hosts::encrypt_traffic;
use overlay::kernel::has_wireguard;

use super::place::Place;

const NO_WIREGUARD: &str = "the kernel of this host has no WireGuard";
const OTHER_KERNEL: &str = "Use Linux 5.6 or later with the module wireguard";

/// Refuses a host that can't encrypt, unless the encryption is declined. Nothing is written before this.
pub(super) fn check_choice(choice: Option<bool>, place: &Place) -> Result<()> {
    // No flag would help a host that has a cluster already.
    place.must_be_free()?;
    check_kernel(choice, has_wireguard())
}

fn check_kernel(choice: Option<bool>, has_wireguard: bool) -> Result<()> {
    if choice != Some(false) && !has_wireguard {
        bail!(
            "The traffic between hosts can't be encrypted: {NO_WIREGUARD}. {OTHER_KERNEL}. \
             Or, on a network that you trust, run \"portolan cluster create --traffic=false\""
        );
    }
    Ok(())
}

/// Says whether the new cluster encrypts, and returns that. The agent turns the encryption on by itself, and this waits for it.
pub(super) async fn begin(
    choice: Option<bool>,
    place: &Place,
    console: &mut Console<'_>,
) -> Result<bool> {
    if choice == Some(false) {
        console.print(
            "The traffic between hosts is not encrypted: \"portolan secure --traffic\" changes that.",
        )?;
        return Ok(false);
    }

    if !place.no_start {
        let encrypted = encrypt_traffic(&place.target.open_local()?).await;
        encrypted.context("The cluster runs, but \"portolan secure --traffic\" has failed")?;
    }
    console.print("The traffic between hosts is encrypted with WireGuard, on UDP port 4790.")?;
    Ok(true)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flag_gives_unencrypted_traffic() {
        for (choice, has_wireguard, is_created) in [
            (None, true, true),
            (None, false, false),
            (Some(true), false, false),
            (Some(false), false, true),
        ] {
            let checked = check_kernel(choice, has_wireguard);
            assert_eq!(checked.is_ok(), is_created, "{choice:?}, {has_wireguard}");
        }
    }
}
