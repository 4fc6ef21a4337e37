//! Describes how other hosts reach this one, and keeps the detours to them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};

use base::atomic_file::AtomicFile;
use base::model::MemberList;
use base::reach::{Detours, Reach, tunnel_address};
use config::{Config, find_address_towards, has_address};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use uuid::Uuid;

use super::NodeError;

/// The detours of the last run. A host may need them to find any member.
const FILE: &str = "detours.json";

/// Returns the advertised address of this host, and its description.
pub(super) fn describe(config: &Config, id: Uuid) -> Result<(IpAddr, Reach), NodeError> {
    let advertised = config.advertise.lan.or_else(|| local_address(config)).ok_or_else(|| {
        let why = "cannot find an address at which other nodes reach this one, because this host has \
            no default route: set advertise_addr or bind_addr";
        NodeError::Config(why.to_owned())
    })?;
    let site = config.site.id.clone();
    let has_networks = config.docker.register && config.docker.networks;
    let is_own = advertised == config.bind_addr || has_address(advertised);
    if site.is_none() && (!has_networks || advertised.is_ipv4() && is_own) {
        return Ok((advertised, Reach::at(advertised)));
    }
    let local = local_address(config).unwrap_or(advertised);
    let tunnel = tunnel_address(id);
    if config.site.is_outbound_only {
        return Ok((
            tunnel.into(),
            Reach { local, site, public: Vec::new(), tunnel: Some(tunnel) },
        ));
    }
    let mut public = vec![advertised];
    public.extend(second_address(config, advertised));
    let needs_tunnel = advertised.is_ipv6() || advertised != local;
    Ok((advertised, Reach { local, site, public, tunnel: needs_tunnel.then_some(tunnel) }))
}

/// `bind_addr`, or else the address of the default route.
fn local_address(config: &Config) -> Option<IpAddr> {
    let anywhere: IpAddr = match config.bind_addr {
        bound if !bound.is_unspecified() => return Some(bound),
        IpAddr::V4(_) => Ipv4Addr::new(192, 0, 2, 1).into(), // RFC 5737
        IpAddr::V6(_) => Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1).into(), // RFC 3849
    };
    find_address_towards(anywhere).ok().filter(|address| !address.is_unspecified())
}

/// The public address of the other family. Only a host with a site listens there.
fn second_address(config: &Config, first: IpAddr) -> Option<IpAddr> {
    let tag = if first.is_ipv4() { "lan_ipv6" } else { "lan_ipv4" };
    config.site.id.as_ref().and(config.advertise.by_family.get(tag).copied())
}

/// Where the ports between agents listen.
pub(super) fn listen_address(config: &Config, reach: &Reach) -> IpAddr {
    match reach.site {
        None => config.bind_addr,
        Some(_) if reach.has_ipv6() => Ipv6Addr::UNSPECIFIED.into(),
        Some(_) => Ipv4Addr::UNSPECIFIED.into(),
    }
}

/// Reads the detours of the last run. Gossip brings them again if the file is lost.
pub(super) fn load_detours(own: &Reach, data_dir: &Path) -> Detours {
    let text = std::fs::read(data_dir.join(FILE)).unwrap_or_default();
    let mut saved: BTreeMap<_, _> = serde_json::from_slice(&text).unwrap_or_default();
    // With a new public address, this host would find itself at the former one, and take that for a clone.
    saved.retain(|_, way| *way != own.local);
    let detours = Detours::of(own);
    detours.replace(&saved);
    detours
}

/// Keeps the detours equal to what the members say about themselves.
pub(super) async fn follow_members(
    own: Reach,
    detours: Detours,
    data_dir: PathBuf,
    mut members: watch::Receiver<MemberList>,
) {
    while members.changed().await.is_ok() {
        let all = members.borrow_and_update().clone();
        let planned = Detours::plan(&own, &all);
        if all.len() > 1 && detours.replace(&planned) {
            let file = data_dir.join(FILE);
            let save = move || AtomicFile::new(&file).write(serde_json::json!(planned).to_string());
            if let Ok(Err(error)) = spawn_blocking(save).await {
                tracing::warn!(%error, "cannot save the addresses at which this host reaches others");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_public_address_does_not_lead_to_this_host() {
        let folder = tempfile::tempdir().unwrap();
        let saved = r#"{"198.18.0.1": "10.0.0.1", "198.18.0.2": "10.0.0.2"}"#;
        std::fs::write(folder.path().join(FILE), saved).unwrap();
        let detours = load_detours(&Reach::at([10, 0, 0, 1].into()), folder.path());
        let ways = ["198.18.0.1:1", "198.18.0.2:1"]
            .map(|at| detours.apply(at.parse().unwrap()).to_string());
        assert_eq!(ways, ["198.18.0.1:1", "10.0.0.2:1"]);
    }
}
