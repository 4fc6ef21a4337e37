//! `members`: lists the agents of the cluster, as gossip sees them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::{Context as _, Result};
use cli_base::columns::row;
use cli_base::console::{Console, DONE};
use cli_base::listing::Listing;
use cli_base::target::Target;
use serde::Deserialize;

use super::event::compile;

/// The exit code if no member matches, as in Consul.
const NO_MATCH: u8 = 2;

/// Lists the agents and their status.
///
/// Build is the version of Consul that clients see. --detailed shows Portolan's own version.
#[derive(Debug, clap::Args)]
pub(super) struct Members {
    #[command(flatten)]
    target: Target,
    /// Show the tags of each member.
    #[arg(long)]
    detailed: bool,
    /// Network segment, an enterprise feature of Consul; sent to the agent unchanged.
    #[arg(long, value_name = "name", default_value = "_all")]
    segment: String,
    /// Show only members whose status matches this regular expression.
    #[arg(long, value_name = "pattern", default_value = ".*")]
    status: String,
    /// Show the servers of all datacenters.
    #[arg(long)]
    wan: bool,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    name: String,
    addr: String,
    port: u16,
    #[serde(default)]
    tags: Option<BTreeMap<String, String>>,
    status: u8,
}

impl Members {
    pub(super) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let status = compile(&self.status).context("Failed to compile status regexp")?;
        let mut query = vec![("segment", self.segment.as_str())];
        if self.wan {
            query.push(("wan", "1"));
        }
        let members = self.target.open()?.get_json::<Vec<Member>>("agent/members", &query).await;
        let mut members = members.context("Error retrieving members")?;
        members.retain(|member| status.is_match(member.status_name()));
        members.sort_by(|a, b| (&a.name, a.tag("segment")).cmp(&(&b.name, b.tag("segment"))));
        if members.is_empty() {
            if self.listing.is_json() {
                console.print("[]")?;
            }
            return Ok(NO_MATCH);
        }
        let mut rows = Vec::new();
        if self.detailed {
            rows.push(row(["Node", "Address", "Status", "Tags"]));
            rows.extend(members.iter().map(Member::detailed));
        } else {
            let head = ["Node", "Address", "Status", "Type", "Build", "Protocol", "DC", "Segment"];
            rows.push(row(head));
            rows.extend(members.iter().map(Member::short));
        }
        self.listing.print(&rows, console)?;
        Ok(DONE)
    }
}

impl Member {
    fn tag(&self, name: &str) -> &str {
        self.tags.as_ref().and_then(|tags| tags.get(name)).map_or("", String::as_str)
    }

    fn address(&self) -> String {
        match self.addr.parse::<IpAddr>() {
            Ok(IpAddr::V6(address)) => format!("[{address}]:{}", self.port),
            _ => format!("{}:{}", self.addr, self.port),
        }
    }

    fn status_name(&self) -> &'static str {
        match self.status {
            0 => "none",
            1 => "alive",
            2 => "leaving",
            3 => "left",
            4 => "failed",
            _ => "unknown",
        }
    }

    /// The member's row in the short list.
    fn short(&self) -> Vec<String> {
        let (kind, segment) = match (self.tag("role"), self.tag("segment")) {
            ("node", "") => ("client", "<default>"),
            ("node", segment) => ("client", segment),
            ("consul", _) => ("server", "<all>"),
            (_, segment) => ("unknown", segment),
        };
        let build = self.tag("build").split(':').next().unwrap_or_default();
        let (address, status) = (self.address(), self.status_name());
        let (version, datacenter) = (self.tag("vsn"), self.tag("dc"));
        row([&self.name, &address, status, kind, build, version, datacenter, segment])
    }

    /// The member's row in the list with tags.
    fn detailed(&self) -> Vec<String> {
        // A server belongs to every segment, but its tag `segment` is empty.
        let shown = |name: &str, value: &str| match (name, self.tag("role")) {
            ("segment", "consul") => "segment=<all>".to_owned(),
            ("segment", _) if value.is_empty() => "segment=<default>".to_owned(),
            _ => format!("{name}={value}"),
        };
        let tags = self.tags.iter().flatten().map(|(name, value)| shown(name, value));
        let tags = tags.collect::<Vec<_>>().join(",");
        row([&self.name, &self.address(), self.status_name(), &tags])
    }
}

#[cfg(test)]
mod tests {
    use crate::table::COMMANDS;

    const MEMBERS: &str = r#"[
        {"Name":"z","Addr":"::1","Port":8301,"Status":4,
         "Tags":{"role":"node","build":"0.1.0:ab","vsn":"2","dc":"dc1","segment":""}},
        {"Name":"a","Addr":"127.0.0.1","Port":8301,"Status":1,
         "Tags":{"role":"consul","build":"0.1.0","vsn":"2","dc":"dc1","segment":""}}]"#;

    #[test]
    fn members_are_sorted() {
        let (code, out, _, requests) = COMMANDS.run_with(&["members"], &[(200, MEMBERS)]);
        let shown = "\
Node  Address         Status  Type    Build  Protocol  DC   Segment
a     127.0.0.1:8301  alive   server  0.1.0  2         dc1  <all>
z     [::1]:8301      failed  client  0.1.0  2         dc1  <default>
";
        assert_eq!((code, out.as_str()), (0, shown));
        assert_eq!(requests, ["GET /v1/agent/members?segment=_all"]);
    }

    #[test]
    fn members_are_filtered_and_detailed() {
        let line = ["members", "-detailed", "-status=^fail", "-wan"];
        let (code, out, _, requests) = COMMANDS.run_with(&line, &[(200, MEMBERS)]);
        let shown = "\
Node  Address     Status  Tags
z     [::1]:8301  failed  build=0.1.0:ab,dc=dc1,role=node,segment=<default>,vsn=2
";
        assert_eq!((code, out.as_str()), (0, shown));
        assert_eq!(requests, ["GET /v1/agent/members?segment=_all&wan=1"]);
        let (code, out, err, _) =
            COMMANDS.run_with(&["members", "-status=left"], &[(200, MEMBERS)]);
        assert_eq!((code, out.as_str(), err.as_str()), (2, "", ""));
    }
}
