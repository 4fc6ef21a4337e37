//! The commands of an administrator for zones.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use base::time;
use fleet_commands::is_name;
use fleet_types::State;
use fleet_types::ingress::{
    CHALLENGE, Provider, Tls, ZONE, Zone, ZoneChange, challenge_of, has_zone_for_challenge,
    is_host, is_site, zone_of,
};
use reqwest::Url;
use tokio::time::timeout;

use super::cloudflare::Cloudflare;
use super::editor::{Data, Editor, ZoneError, without_key};
use crate::error::CommandError;
use crate::server::Server;
use crate::store;

const ZONES_MAX: usize = 200;
/// Maximum number of names that all projects have in one zone.
const GRANTS_MAX: usize = 2000;
/// Maximum length of a key, in bytes. That of a service account at a cloud has a few thousand.
const KEY_BYTES_MAX: usize = 16 * 1024;
/// Maximum length of an address or a path, in bytes.
const PLACE_BYTES_MAX: usize = 1024;
const TTL_MAX: u32 = 3600;
/// Cloudflare takes 1 for "automatic", which is five minutes.
const CLOUDFLARE_TTL_MIN: u32 = 30;
/// How long Cloudflare may take to name the id of a zone.
const SEARCH_MAX: Duration = Duration::from_secs(30);

type Result<T = ()> = std::result::Result<T, CommandError>;

impl Server {
    pub(crate) async fn change_zones(&self, state: &State, change: &ZoneChange) -> Result {
        match change {
            ZoneChange::Add { name, zone } => {
                Box::pin(self.add_zone(state, name, zone.clone())).await
            }
            ZoneChange::Remove(name) => {
                check_removal(state, name)?;
                let zones = store::records::<Zone>(&self.client, ZONE);
                self.client.transact([zones.remove(name)]).await?;
                Ok(())
            }
            ZoneChange::Grant { project, names, is_allowed } => {
                self.grant(state, project, names, *is_allowed).await
            }
        }
    }

    async fn add_zone(&self, state: &State, name: &str, mut zone: Zone) -> Result {
        check_zone(name, &zone).map_err(CommandError::Refused)?;
        if state.backups.settings.is_drill {
            return Err(CommandError::Refused(
                "this cluster is a drill, and changes no zone".into(),
            ));
        }
        let known = &state.ingress.zones;
        if known.len() >= ZONES_MAX && !known.contains_key(name) {
            return Err(CommandError::Refused(format!("a cluster may have {ZONES_MAX} zones")));
        }

        if let Err(error) = try_key(name, &mut zone).await {
            let why = without_key(&error.to_string(), &zone.key.0);
            return Err(CommandError::Refused(format!("{} can't change {name}: {why}", self.name)));
        }

        let replace = |stored: &mut Zone| {
            *stored = Zone { grants: std::mem::take(&mut stored.grants), ..zone.clone() };
            Ok(())
        };
        store::records::<Zone>(&self.client, ZONE).update(name, &[], replace).await
    }

    async fn grant(
        &self,
        state: &State,
        project: &str,
        names: &BTreeSet<String>,
        is_allowed: bool,
    ) -> Result {
        if !is_name(project) {
            return Err(CommandError::Refused(format!("{project:?} is no name of a project")));
        }
        let mut places = Vec::new();
        for name in names {
            let (true, Some((zone, record))) = (is_site(name), zone_of(&state.ingress.zones, name))
            else {
                return Err(CommandError::NotFound(format!(
                    "{name:?} is no host name in one of the zones of \"portolan ingress dns ls\""
                )));
            };
            if !is_allowed && !record.grants.get(project).is_some_and(|all| all.contains(name)) {
                return Err(CommandError::NotFound(format!("{project} was not given {name}")));
            }
            places.push((zone, name));
        }

        let zones = store::records::<Zone>(&self.client, ZONE);
        for (zone, name) in places {
            zones.update(zone, &[], |record| set_grant(record, project, name, is_allowed)).await?;
        }
        Ok(())
    }
}

fn set_grant(zone: &mut Zone, project: &str, name: &str, is_allowed: bool) -> Result {
    if *zone == Zone::default() {
        return Err(CommandError::NotFound("the zone was just removed".into()));
    }

    let names = zone.grants.entry(project.to_owned()).or_default();
    if is_allowed {
        names.insert(name.to_owned());
    } else {
        names.remove(name);
    }
    zone.grants.retain(|_, names| !names.is_empty());

    if zone.grants.values().map(BTreeSet::len).sum::<usize>() > GRANTS_MAX {
        return Err(CommandError::Refused(format!(
            "projects may have {GRANTS_MAX} names of one zone"
        )));
    }
    Ok(())
}

/// Refuses to remove a zone without which a wildcard would get no further certificate.
pub(super) fn check_removal(state: &State, name: &str) -> Result {
    let mut others = state.ingress.zones.clone();
    if others.remove(name).is_none() {
        return Err(CommandError::NotFound(format!(
            "there is no zone {name:?}; \"portolan ingress dns ls\" lists them"
        )));
    }

    for (project, record) in &state.projects {
        let ordered =
            record.routes().map(|(_, route)| route).filter(|route| route.tls == Tls::Acme);
        let mut wildcards = ordered.filter(|route| route.host.starts_with('*'));
        if let Some(route) = wildcards.find(|route| !has_zone_for_challenge(&others, &route.host)) {
            return Err(CommandError::Refused(format!(
                "the certificate of {} of project {project} needs this zone; remove that route first",
                route.host
            )));
        }
    }
    Ok(())
}

pub(super) fn check_zone(name: &str, zone: &Zone) -> std::result::Result<(), String> {
    let is_plain = |text: &str| text.len() <= PLACE_BYTES_MAX && !text.contains(char::is_control);
    let key = &zone.key.0;
    let why = match &zone.provider {
        _ if !is_host(name.strip_prefix(CHALLENGE).unwrap_or(name)) => {
            format!("{name:?} is no name of a zone")
        }
        _ if !(1..=TTL_MAX).contains(&zone.ttl) => {
            format!("--ttl must be between 1 and {TTL_MAX} seconds")
        }
        _ if key.len() > KEY_BYTES_MAX => format!("the key may have {KEY_BYTES_MAX} bytes"),
        Provider::Exec { program } if !program.starts_with('/') || !is_plain(program) => {
            "--program takes the absolute path that the program has on each server".to_owned()
        }
        Provider::Cloudflare { .. } | Provider::Rfc2136 { .. }
            if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_graphic()) =>
        {
            "standard input must have the key, and nothing else".to_owned()
        }
        Provider::Cloudflare { endpoint, .. }
            if !is_plain(endpoint) || !protects_token(endpoint) =>
        {
            "--endpoint takes a URL with https://".to_owned()
        }
        Provider::Cloudflare { .. } if zone.ttl < CLOUDFLARE_TTL_MIN => {
            "Cloudflare needs a --ttl of 60 seconds, or 30 with an enterprise plan".to_owned()
        }
        Provider::Rfc2136 { server, key_name, .. } if !is_plain(server) || !is_plain(key_name) => {
            "--server or --key-name is invalid".to_owned()
        }
        _ => return Ok(()),
    };
    Err(why)
}

fn protects_token(endpoint: &str) -> bool {
    let Ok(url) = Url::parse(endpoint) else { return false };
    let address = url.host_str().and_then(|host| host.parse::<IpAddr>().ok());
    url.scheme() == "https"
        || url.scheme() == "http" && address.is_some_and(|own| own.is_loopback())
}

/// Adds a record, reads it and removes it. A key that can't do that would fail only when a host dies.
pub(super) async fn try_key(name: &str, zone: &mut Zone) -> std::result::Result<(), ZoneError> {
    if let Provider::Cloudflare { endpoint, id } = &mut zone.provider {
        let api = Cloudflare::new(endpoint, "", &zone.key.0).await?;
        let found = timeout(SEARCH_MAX, api.find_zone(name)).await;
        *id = found.or(Err(ZoneError::failed("Cloudflare does not answer")))??;
    }

    // A key that may only answer challenges has the right to this name.
    let place = if name.starts_with(CHALLENGE) { name.to_owned() } else { challenge_of(name) };
    let editor = Editor::open(name, zone).await?;
    let is_alias =
        editor.list(&place).await?.iter().any(|record| matches!(record.data, Data::Alias(_)));
    let place = if is_alias { format!("_portolan.{name}") } else { place };

    let label = format!("portolan-test-{:016x}", time::random());
    try_record(&editor, &place, Data::Text(label.clone())).await?;
    if zone.keeps_addresses {
        try_record(&editor, &format!("{label}.{name}"), Data::Address([192, 0, 2, 1].into()))
            .await?;
    }
    Ok(())
}

async fn try_record(
    editor: &Editor<'_>,
    name: &str,
    data: Data,
) -> std::result::Result<(), ZoneError> {
    let explain = |error| {
        ZoneError::failed(format!("{error}. The test was a record {} of {name}", data.kind()))
    };
    editor.add(name, &data.clone().into()).await.map_err(explain)?;
    let listed = editor.list(name).await?.into_iter().find(|record| record.data == data);
    let missing =
        || ZoneError::failed(format!("a new {} record of {name} is not listed", data.kind()));
    editor.remove(name, &listed.ok_or_else(missing)?).await
}
