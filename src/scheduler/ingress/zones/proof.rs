//! The TXT record of the challenge DNS-01. Source: RFC 8555, section 8.4.

use std::collections::BTreeMap;
use std::time::Duration;

use base::time;
use fleet_types::ingress::{Proof, Zone, challenge_of, zone_of};
use futures::future::{join_all, try_join_all};
use hickory_proto::rr::RecordType;
use tokio::net::lookup_host;
use tokio::time::sleep;

use super::editor::{Data, Editor, ZoneError};
use super::lookup::{PORT, Resolver, is_answer};
use super::wire::{ask, data_of, question};

/// Maximum number of CNAMEs that are followed.
const ALIASES_MAX: usize = 5;
/// Maximum number of name servers that are asked, and of addresses of each.
const SERVERS_MAX: usize = 8;
/// How long a name server may lack the record.
const SPREAD_MAX: Duration = Duration::from_mins(4);
/// The wait for a name server that this host can't ask. The authority may reach it all the same.
const BLIND_WAIT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(500);

type Zones = BTreeMap<String, Zone>;

/// Whether the challenge of a host name is in one of the zones. A CNAME may lead it out of them.
pub(crate) async fn can_prove(zones: &Zones, host: &str) -> Result<bool, ZoneError> {
    Ok(zone_of(zones, &locate_proof(zones, host).await?).is_some())
}

/// The name at which the authority looks for the proof of a host name.
pub(crate) async fn locate_proof(zones: &Zones, host: &str) -> Result<String, ZoneError> {
    let mut name = challenge_of(host);
    for _ in 0..ALIASES_MAX {
        if zone_of(zones, &name).is_none() {
            return Ok(name);
        }
        let records = editor(zones, &name).await?.list(&name).await?;
        let target = records.into_iter().find_map(|record| match record.data {
            Data::Alias(target) => Some(target),
            _ => None,
        });
        let Some(target) = target else { return Ok(name) };
        name = target;
    }
    Err(ZoneError::failed(format!("the CNAMEs of the challenge of {host} lead in a circle")))
}

/// Adds the record, and waits until all name servers of its zone have it.
pub(crate) async fn publish_proof(
    zones: &Zones,
    Proof { name, value }: &Proof,
) -> Result<(), ZoneError> {
    let (editor, data) = (editor(zones, name).await?, Data::Text(value.clone()));
    if !editor.list(name).await?.iter().any(|record| record.data == data) {
        editor.add(name, &data.clone().into()).await?;
    }

    let zone = zone_of(zones, name).map_or(name.as_str(), |(zone, _)| zone);
    let servers = Resolver::of_host().await.name_servers(zone).await;
    if servers.is_empty() {
        sleep(BLIND_WAIT).await;
    }
    let waits = servers.iter().take(SERVERS_MAX).map(|server| await_record(server, name, &data));
    try_join_all(waits).await.map(drop)
}

pub(crate) async fn remove_proof(
    zones: &Zones,
    Proof { name, value }: &Proof,
) -> Result<(), ZoneError> {
    editor(zones, name).await?.remove_text(name, value).await
}

async fn editor<'a>(zones: &'a Zones, name: &str) -> Result<Editor<'a>, ZoneError> {
    let outside = || {
        ZoneError::failed(format!(
            "the challenge is at {name}, which is in none of the zones of \"portolan ingress dns ls\""
        ))
    };
    let (zone_name, zone) = zone_of(zones, name).ok_or_else(outside)?;
    Editor::open(zone_name, zone).await
}

async fn await_record(server: &str, name: &str, data: &Data) -> Result<(), ZoneError> {
    let began = time::now();
    loop {
        match has_record(server, name, data).await {
            Some(true) => return Ok(()),
            None if began.elapsed() > BLIND_WAIT => return Ok(()),
            Some(false) if began.elapsed() > SPREAD_MAX => {
                let why = format!(
                    "the name server {server} doesn't get the record {name} from its primary, or the name is in a delegated zone"
                );
                return Err(ZoneError::Failed(why));
            }
            _ => sleep(PAUSE.max(began.elapsed() / 10)).await,
        }
    }
}

/// `None` if no address of the server answers.
async fn has_record(server: &str, name: &str, data: &Data) -> Option<bool> {
    let question = question(name, RecordType::TXT).ok()?;
    let addresses = lookup_host((format!("{server}."), PORT)).await.ok()?;
    let answers =
        join_all(addresses.take(SERVERS_MAX).map(|address| ask(address, &question))).await;

    let answers = answers.into_iter().flatten().filter(is_answer);
    let results = answers.map(|answer| {
        answer.answers.iter().any(|record| data_of(&record.data).as_ref() == Some(data))
    });
    results.min()
}
