//! The `server.N` lines, and `myid`.

use std::collections::BTreeSet;
use std::path::Path;

use members::zookeeper::{Endpoint, Line, Lines, SERVERS_MAX};

use super::error::ConfigError;
use super::properties::read_text;
use super::values::Values;

/// Returns the id of this server, and the lines, which include its own.
pub(super) fn read(values: &Values, data_dir: &Path) -> Result<(u64, Lines), ConfigError> {
    let lines = lines(values)?;
    // The script of an image keeps an existing file too.
    let given = values.extras.id.filter(|_| !data_dir.join("myid").exists());
    let own_id = || given.map_or_else(|| my_id(data_dir), Ok);
    let may_stand_alone = values.is_on("standaloneEnabled")?;
    let id = match lines.keys().next() {
        // Debian's `myid` has a sentence until the operator sets up an ensemble.
        None if may_stand_alone && values.text("dynamicConfigFile").is_none() => {
            return Ok((0, [(0, Line::default())].into()));
        }
        None => {
            return Err(ConfigError::Missing(
                "server.N, which standaloneEnabled=false and dynamicConfigFile need,".to_owned(),
            ));
        }
        Some(only) if may_stand_alone && lines.len() == 1 => own_id().unwrap_or(*only),
        Some(_) => own_id()?,
    };
    if lines.values().all(|line| line.is_observer) {
        return Err(ConfigError::NoParticipant);
    }
    if lines.contains_key(&id) { Ok((id, lines)) } else { Err(ConfigError::NoOwnLine(id)) }
}

fn lines(values: &Values) -> Result<Lines, ConfigError> {
    let (mut lines, mut taken) = (Lines::new(), BTreeSet::new());
    for key in values.keys_of("server.*") {
        let id: u64 = key
            .trim_start_matches("server.")
            .parse()
            .map_err(|_invalid| values.invalid(key, "expected a number after the dot"))?;
        let mut line: Line = values
            .text(key)
            .unwrap_or_default()
            .parse()
            .map_err(|error| values.invalid(key, error))?;
        match values.number::<u64>(&format!("weight.{id}"))? {
            Some(0) => line.is_observer = true,
            Some(2..) => {
                tracing::warn!("weight.{id} counts as 1, because each participant has one vote");
            }
            _ => {}
        }
        if !line.endpoints().all(|endpoint| taken.insert(endpoint.to_string()))
            || lines.insert(id, line).is_some()
        {
            return Err(
                values.invalid(key, "another line has the same id, or the same host and port")
            );
        }
        if lines.len() > SERVERS_MAX {
            return Err(values.invalid(key, format!("there can be at most {SERVERS_MAX} servers")));
        }
    }
    Ok(lines)
}

fn my_id(data_dir: &Path) -> Result<u64, ConfigError> {
    let path = data_dir.join("myid");
    let text = read_text(&path)?;
    text.trim()
        .lines()
        .next()
        .and_then(|line| line.trim().parse().ok())
        .ok_or(ConfigError::MyId(path))
}

/// Where this server listens for the others.
pub(super) fn peer_ports(values: &Values, own: &Line) -> Result<Vec<Endpoint>, ConfigError> {
    if !values.is_on("quorumListenOnAllIPs")? {
        return Ok(own.endpoints().cloned().collect());
    }
    let ports: BTreeSet<u16> = own.endpoints().map(|endpoint| endpoint.port).collect();
    Ok(ports.into_iter().map(|port| Endpoint { host: Endpoint::ANY.to_owned(), port }).collect())
}
