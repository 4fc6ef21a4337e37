//! `ingress dns`: the zones that the cluster may change.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use base::encoding::decode_text;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE, FAILED};
use cli_base::input::read_input;
use cli_base::listing::{Listing, print_json};
use cli_base::target::Servers;
use fleet_types::ingress::{
    IngressChange, IngressView, NameView, Provider, TTL_DEFAULT, Zone, ZoneChange, ZoneKey,
};
use tokio::time::{Instant, sleep};

use crate::ingress::{PATH, send_recent};
use crate::ingress_records::{Prune, Take, table_of};
use crate::zone_key::TsigKey;

const CLOUDFLARE: &str = "https://api.cloudflare.com/client/v4";
const DNS_PORT: u16 = 53;
/// How long `add` waits for the address records, and the pause between its reads. The leader tries again within this time.
const RECORDS_MAX: Duration = Duration::from_secs(12);
const RECORDS_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Subcommand)]
pub(super) enum Dns {
    Add(Add),
    /// Allows host names for a project's token.
    ///
    /// The token may then add routes for these names of a zone. *.NAME stands for all names below NAME.
    Allow(Grant),
    /// Revokes host names from a project's token.
    ///
    /// The project's existing routes stay.
    Deny(Grant),
    Ls(Ls),
    Prune(Prune),
    Rm(Rm),
    Take(Take),
}

/// Lets the cluster update a DNS zone.
///
/// The key comes from standard input, and only the servers get it.
///
/// The names in the zone then get their certificates through DNS, which also works for wildcards and without an open
/// port. A server first tries the key with a TXT record. Repeat the command to change the key or the flags.
///
/// The command first tests the key with records that it removes again. With --addresses, it exits with code 1 if a name
/// already has address records that Portolan doesn't manage.
///
/// For rfc2136, create a key with "keymgr -t portolan" (Knot) or "tsig-keygen portolan" (BIND), and add it to the name
/// server's configuration first. The input can be that key file, ALGORITHM:NAME:SECRET, or only the secret together with
/// --key-name. The algorithms are hmac-sha256, hmac-sha384 and hmac-sha512.
///
/// For exec, Portolan runs your program as the agent's user, with the key on standard input and the zone in `PORTOLAN_ZONE`.
/// Names are fully qualified without a final dot, and TXT values have no quotes. The program must exit with code 0 within 30
/// seconds. If it fails, Portolan reports the last line of its standard error. Its arguments are one of these:
///
/// "list NAME": print a line "TYPE VALUE" for each record of exactly that name, but not for a wildcard that covers it.
///
/// "add NAME TYPE VALUE TTL": add one record, and keep the others. If the record exists, set its TTL.
///
/// "remove NAME TYPE VALUE": remove that one record.
#[derive(Debug, clap::Args)]
pub(super) struct Add {
    #[command(flatten)]
    target: Servers,
    /// Where the zone is: cloudflare, rfc2136 or exec.
    #[arg(long, value_name = "name", value_parser = ["cloudflare", "rfc2136", "exec"], hide_possible_values = true)]
    provider: Option<String>,
    /// Also keep the address records of each route equal to the entry hosts that serve it.
    #[arg(long)]
    addresses: bool,
    /// For how long resolvers keep these records.
    #[arg(long, value_name = "seconds", default_value_t = TTL_DEFAULT)]
    ttl: u32,
    /// For rfc2136: the primary name server, as HOST or HOST:PORT.
    #[arg(long, value_name = "address")]
    server: Option<String>,
    /// For rfc2136: the name of the key, unless the input has it.
    #[arg(long = "key-name", value_name = "name")]
    key_name: Option<String>,
    /// For rfc2136: the algorithm of the key, unless the input has it; by default hmac-sha256.
    #[arg(long, value_name = "name")]
    algorithm: Option<String>,
    /// For exec: the absolute path that the program has on each server.
    #[arg(long, value_name = "path")]
    program: Option<String>,
    /// For cloudflare: another URL of its API.
    #[arg(long, value_name = "url")]
    endpoint: Option<String>,
    /// The zone, such as example.com.
    #[arg(value_name = "ZONE")]
    args: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(super) struct Grant {
    #[command(flatten)]
    target: Servers,
    /// The project, and one or more host names.
    #[arg(value_name = "PROJECT NAME")]
    args: Vec<String>,
}

/// Lists the zones and the DNS records.
///
/// It shows each record that Portolan has made, and what each route needs. The keys of the zones are not shown.
#[derive(Debug, clap::Args)]
pub(super) struct Ls {
    #[command(flatten)]
    target: Servers,
    #[command(flatten)]
    listing: Listing,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Removes a zone and its key.
///
/// Its records stay as they are.
#[derive(Debug, clap::Args)]
pub(super) struct Rm {
    #[command(flatten)]
    target: Servers,
    /// The zone.
    #[arg(value_name = "ZONE")]
    args: Vec<String>,
}

impl Dns {
    pub(super) async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Add(Add { args, .. }) | Self::Rm(Rm { args, .. }) if args.len() != 1 => {
                console.wrong_number_of_arguments(1, args.len())
            }
            Self::Allow(Grant { args, .. }) | Self::Deny(Grant { args, .. }) if args.len() < 2 => {
                console.wrong_number_of_arguments(2, args.len())
            }
            Self::Ls(Ls { args, .. }) if !args.is_empty() => {
                console.wrong_number_of_arguments(0, args.len())
            }
            Self::Take(take) => take.run(console).await,
            Self::Prune(prune) => prune.run(console).await,
            Self::Add(add) => add.run(console).await,
            Self::Allow(grant) => grant.run(true, console).await,
            Self::Deny(grant) => grant.run(false, console).await,
            Self::Ls(Ls { target, listing, .. }) => {
                list(&target.open()?.get_json(PATH, &[]).await?, *listing, console)
            }
            Self::Rm(Rm { target, args }) => {
                let name = dns_name(&args.concat());
                send(target, ZoneChange::Remove(name.clone())).await?;
                console
                    .print(format_args!("Removed the zone {name}. Its records stay as they are."))
                    .map(|()| DONE)
            }
        }
    }
}

impl Add {
    async fn run(&self, console: &mut Console<'_>) -> Result<u8> {
        let (name, kind) = (dns_name(&self.args.concat()), self.kind()?);
        if std::io::stdin().is_terminal() && kind != "exec" {
            bail!(
                "The key comes from standard input, which a terminal would show. Add \"<FILE\" to the command"
            );
        }
        let input = if std::io::stdin().is_terminal() { Vec::new() } else { read_input("-")? };
        let input = decode_text(input).context("Error reading the key")?;

        let zone = self.zone(kind, input.trim())?;
        send(&self.target, ZoneChange::Add { name: name.clone(), zone }).await?;

        console.print(format_args!(
            "Added the zone {name}. Its names get their certificates through DNS."
        ))?;
        if !self.addresses {
            console.print("With --addresses, Portolan would also keep their address records.")?;
        }
        let names = self.await_records(&name).await?;
        for (own, needs) in &names {
            console.print(shown(&needs.advice(own)))?;
        }
        Ok(if names.values().any(|needs| needs.problem.is_some()) { FAILED } else { DONE })
    }

    /// The names of a zone, when the leader has tried to write their records. An earlier problem may still show.
    async fn await_records(&self, zone: &str) -> Result<BTreeMap<String, NameView>> {
        let (api, until) = (self.target.open()?, Instant::now() + RECORDS_MAX);
        loop {
            let IngressView { mut names, zones, .. } = api.get_json(PATH, &[]).await?;
            names.retain(|name, _| zones.get(zone).is_some_and(|own| own.names.contains(name)));

            let is_done = |view: &NameView| {
                !view.is_kept || !view.published.is_empty() && view.problem.is_none()
            };
            if names.values().all(is_done) || Instant::now() > until {
                return Ok(names);
            }
            sleep(RECORDS_PAUSE).await;
        }
    }

    /// The provider. A flag of another one is refused.
    fn kind(&self) -> Result<&str> {
        let Some(kind) = self.provider.as_deref() else {
            bail!("Name the provider: --provider cloudflare, rfc2136 or exec");
        };
        for (flag, value, owner) in [
            ("server", &self.server, "rfc2136"),
            ("key-name", &self.key_name, "rfc2136"),
            ("algorithm", &self.algorithm, "rfc2136"),
            ("program", &self.program, "exec"),
            ("endpoint", &self.endpoint, "cloudflare"),
        ] {
            if value.is_some() && kind != owner {
                bail!("--{flag} is for --provider {owner}");
            }
        }
        Ok(kind)
    }

    fn zone(&self, kind: &str, input: &str) -> Result<Zone> {
        let (provider, key) = match kind {
            "cloudflare" => {
                let endpoint = self.endpoint.as_deref().unwrap_or(CLOUDFLARE).to_owned();
                (Provider::Cloudflare { endpoint, id: String::new() }, input.to_owned())
            }
            "exec" => {
                let program = self.program.clone().context("--provider exec needs --program")?;
                (Provider::Exec { program }, input.to_owned())
            }
            _ => {
                let TsigKey { name, algorithm, secret } = TsigKey::parse(input);
                let server = self.server.as_deref().context("--provider rfc2136 needs --server")?;
                let key_name = self
                    .key_name
                    .clone()
                    .or(name)
                    .context("--provider rfc2136 needs --key-name")?;
                let algorithm =
                    self.algorithm.clone().or(algorithm).unwrap_or_else(|| "hmac-sha256".into());
                let algorithm = dns_name(&algorithm);
                (
                    Provider::Rfc2136 {
                        server: with_port(server),
                        key_name: dns_name(&key_name),
                        algorithm,
                    },
                    secret,
                )
            }
        };
        Ok(Zone {
            provider,
            key: ZoneKey(key),
            keeps_addresses: self.addresses,
            ttl: self.ttl,
            ..Zone::default()
        })
    }
}

impl Grant {
    async fn run(&self, is_allowed: bool, console: &mut Console<'_>) -> Result<u8> {
        let Some((project, names)) = self.args.split_first() else { return Ok(DONE) };
        let names: BTreeSet<_> = names.iter().map(|name| dns_name(name)).collect();
        let listed = Vec::from_iter(names.clone()).join(", ");
        send(&self.target, ZoneChange::Grant { project: project.clone(), names, is_allowed })
            .await?;

        let verb = if is_allowed { "may" } else { "may no longer" };
        console
            .print(format_args!("The token of {project} {verb} add routes for {listed}."))
            .map(|()| DONE)
    }
}

fn list(view: &IngressView, listing: Listing, console: &mut Console<'_>) -> Result<u8> {
    if listing.is_json() {
        // These parts have the same form as in `ingress ls`.
        let parts = serde_json::json!({"zones": view.zones, "names": view.names, "problems": view.problems,
            "records": view.records, "cluster": view.cluster});
        return print_json(&parts, console).map(|()| DONE);
    }

    if view.zones.is_empty() {
        console.print("There is no zone. \"portolan ingress dns add\" adds one.")?;
    } else {
        let mut rows = vec![row(["ZONE", "PROVIDER", "KEEPS", "NAMES OF TOKENS"])];
        for (name, zone) in &view.zones {
            let keeps = if zone.keeps_addresses {
                format!("addresses, TTL {} s", zone.ttl)
            } else {
                "challenges".to_owned()
            };
            let grants = zone.grants.iter().map(|(project, names)| {
                format!("{project}: {}", Vec::from_iter(names.clone()).join(" "))
            });
            rows.push(vec![
                name.clone(),
                shown(&zone.provider),
                keeps,
                grants.collect::<Vec<_>>().join("; "),
            ]);
        }
        console.print(table(&rows))?;
    }

    if let Some(records) = view.records.as_ref().filter(|records| !records.is_empty()) {
        console.print(format_args!("\n{}\n", table_of(records)))?;
    }
    if !view.zones.is_empty() && !view.cluster.is_empty() {
        console.print(format_args!("This cluster has the id {}.", shown(&view.cluster)))?;
    }
    for (name, needs) in &view.names {
        console.print(shown(&needs.advice(name)))?;
    }
    for problem in &view.problems {
        console.print(format_args!("PROBLEM: {}", shown(problem)))?;
    }
    Ok(DONE)
}

async fn send(target: &Servers, change: ZoneChange) -> Result<IngressView> {
    send_recent(&target.open()?, &IngressChange { zone: Some(change), ..IngressChange::default() })
        .await
}

/// A name as DNS has it: without its last dot, in lower case, and an international one in Punycode.
pub(super) fn dns_name(text: &str) -> String {
    let text = text.strip_suffix('.').unwrap_or(text).to_lowercase();
    if text.is_ascii() {
        return text;
    }
    let url = reqwest::Url::parse(&format!("http://{text}")).ok();
    url.and_then(|url| url.domain().map(str::to_owned)).unwrap_or(text)
}

fn with_port(server: &str) -> String {
    match server.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => std::net::SocketAddr::new(address, DNS_PORT).to_string(),
        Err(_) if server.contains(':') => server.to_owned(),
        Err(_) => format!("{server}:{DNS_PORT}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::COMMANDS;

    #[test]
    fn names_and_servers_are_read_as_people_write_them() {
        assert_eq!(
            ["Example.COM.", "bücher.de"].map(dns_name),
            ["example.com", "xn--bcher-kva.de"]
        );
        let servers = ["ns1", "ns1:5353", "::1", "[::1]", "[::1]:5353"].map(with_port);
        assert_eq!(servers, ["ns1:53", "ns1:5353", "[::1]:53", "[::1]:53", "[::1]:5353"]);
    }

    #[test]
    fn a_flag_of_another_provider_is_refused() {
        let (code, text) =
            COMMANDS.run_alone(&["ingress", "dns", "add", "-provider=exec", "-server=a", "a.b"]);
        assert_eq!((code, text.trim()), (1, "--server is for --provider rfc2136"));
    }

    #[test]
    fn a_server_that_ignores_the_command_is_an_error() {
        let (code, _, error, _) =
            COMMANDS.run_with(&["ingress", "dns", "rm", "a.b"], &[(200, "{}")]);
        assert!(code == 1 && error.contains("finish the upgrade"), "{error}");
    }
}
