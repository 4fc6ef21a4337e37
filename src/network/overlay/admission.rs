//! Keeps containers from starting on a host where they would run cut off from their cluster.

use std::sync::atomic::Ordering;

use super::host::Overlay;
use super::kernel::has_wireguard;
use super::traffic::Stage;

/// Whether this host belongs to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// It does, as far as it knows.
    Member,
    /// It is asking a server. Containers wait with their start.
    Asking,
    /// No server has answered since its boot, so it may have been removed. Containers don't start.
    Unconfirmed,
    /// It was removed, and its services may run elsewhere. Containers don't start.
    Removed,
}

/// Whether the Engine's error says that this driver has refused a container, or the one whose network it shares.
pub fn is_refusal(error: &str) -> bool {
    error.contains(netspec::DRIVER) || error.contains("of a non running container")
}

impl Overlay {
    /// Sets the standing, which is [`Standing::Member`] at first.
    pub fn set_standing(&self, standing: Standing) {
        self.inner.standing.send_replace(standing);
    }

    /// While this is set, no container is connected. The caller has to start them afterwards.
    pub fn set_booting(&self, is_booting: bool) {
        self.inner.is_booting.store(is_booting, Ordering::SeqCst);
    }

    /// Returns when a container may be connected. The error is for the container engine.
    pub(super) async fn await_admission(&self) -> Result<(), &'static str> {
        if self.inner.is_booting.load(Ordering::SeqCst) {
            return Err("the host is booting, and the portolan agent starts this container later");
        }

        let mut standing = self.inner.standing.subscribe();
        let known = standing.wait_for(|standing| *standing != Standing::Asking).await;
        let known = known.map_or(Standing::Member, |standing| *standing);
        if known == Standing::Removed {
            Err("this host was removed from its cluster")
        } else if known == Standing::Unconfirmed {
            // With the name of the driver in its error, the container is started later.
            Err("no server has confirmed this host since its boot; \"portolan status\" says why")
        } else if self.stage() >= Stage::Sending && !has_wireguard() {
            Err("the cluster encrypts its traffic, and the kernel of this host has no WireGuard")
        } else {
            Ok(())
        }
    }
}
