//! Catalog and Raft membership operations on Consul's HTTP API.

use serde_json::{Value, json};

use crate::history::{Answer, Instance, Level};

use super::client::ClientError;
use super::consul::{ConsulClient, INDEX, LAST_CONTACT, level_parameter, malformed, parse_json};

/// The address given for the nodes of registered instances. Nothing connects to it.
const UNUSED_ADDRESS: &str = "10.99.0.1";

impl ConsulClient {
    pub(super) async fn register(
        &mut self,
        service: &str,
        instance: &Instance,
    ) -> Result<Answer, ClientError> {
        let Instance { node, id, port, passing } = instance;
        let status = if *passing { "passing" } else { "critical" };
        let body = json!({
            "Node": node,
            "Address": UNUSED_ADDRESS,
            "Service": { "ID": id, "Service": service, "Port": port },
            "Check": {
                "CheckID": format!("{id}-fit"), "Name": "fit", "ServiceID": id, "Status": status
            },
        });
        let response = self.put("/v1/catalog/register", &body).await?;
        Ok(Answer::Written { revision: response.number(INDEX) })
    }

    pub(super) async fn deregister(&mut self, node: &str, id: &str) -> Result<Answer, ClientError> {
        let body = json!({ "Node": node, "ServiceID": id });
        self.put("/v1/catalog/deregister", &body).await?;
        // A deregistration may change nothing, and then the index belongs to another change.
        Ok(Answer::Written { revision: None })
    }

    pub(super) async fn lookup(
        &mut self,
        service: &str,
        level: Level,
    ) -> Result<Answer, ClientError> {
        let path = format!("/v1/health/service/{service}?{}", level_parameter(level));
        let response = self.get(&path).await?;
        let json = parse_json(&response)?;
        let all = json.as_array().ok_or_else(|| malformed("no list", &response))?;
        let instances: Option<Vec<Instance>> = all.iter().map(instance).collect();
        let mut instances = instances.ok_or_else(|| malformed("no instances", &response))?;
        instances.sort_by(|left, right| (&left.id, &left.node).cmp(&(&right.id, &right.node)));
        Ok(Answer::Instances {
            instances,
            store: response.number(INDEX),
            age: response.number(LAST_CONTACT),
        })
    }

    pub(super) async fn members(&mut self, level: Level) -> Result<Answer, ClientError> {
        // The leader answers this request unless `stale` is set.
        let stale = if level == Level::Stale { "stale" } else { "" };
        let response = self.get(&format!("/v1/operator/raft/configuration?{stale}")).await?;
        let json = parse_json(&response)?;
        let servers = json["Servers"].as_array();
        let servers = servers.ok_or_else(|| malformed("no servers", &response))?;
        let named = |server: &Value| server["Node"].as_str().map(str::to_owned);
        let names_with_vote = |votes: bool| -> Vec<String> {
            let mut names: Vec<String> = servers
                .iter()
                .filter(|server| (server["Voter"] == true) == votes)
                .filter_map(named)
                .collect();
            names.sort();
            names
        };
        Ok(Answer::Membership {
            index: json["Index"].as_u64().filter(|index| *index != 0),
            voters: names_with_vote(true),
            learners: names_with_vote(false),
            leader: servers.iter().find(|server| server["Leader"] == true).and_then(named),
        })
    }
}

fn instance(json: &Value) -> Option<Instance> {
    let checks = json["Checks"].as_array()?;
    Some(Instance {
        node: json["Node"]["Node"].as_str()?.to_owned(),
        id: json["Service"]["ID"].as_str()?.to_owned(),
        port: u16::try_from(json["Service"]["Port"].as_u64()?).ok()?,
        passing: checks.iter().all(|check| check["Status"] == "passing"),
    })
}
