//! The commands `cluster create`, `join` and `token`, and the file `cluster.hcl` that they write.

use std::io::Write as _;
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, anyhow, bail};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::servers::{ANSWER_MAX, PAUSE, SERVERS, release, take_lock, wait_until_server};
use super::token::ClusterToken;
use crate::cli::api::Api;
use crate::cli::console::{Console, DONE};
use crate::cli::hints::Cause;
use crate::cli::target::Target;
use crate::cli::validate::random_key;
use crate::config::{
    CLUSTER_FILE_HEADER, Config, address_towards, found_address_line, own_address,
};
use crate::node::primary_gossip_key;
use crate::time::wall_seconds;

/// Makes this host the first of a new cluster, or a member of an existing one.
#[derive(Debug, clap::Subcommand)]
pub(in crate::cli) enum Cluster {
    Create(Create),
    Join(Join),
    Token(Token),
}

/// Starts a new cluster on this host, and prints the command for the other hosts.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Create {
    #[command(flatten)]
    place: Place,
    /// Name of the datacenter.
    #[arg(long, value_name = "name", default_value = "dc1")]
    datacenter: String,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Makes this host a member of the cluster that has printed the token; `-` reads the token from
/// standard input, which keeps its key out of the list of processes. The host becomes a server if
/// fewer than three are alive.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Join {
    #[command(flatten)]
    place: Place,
    /// Join as an agent, even if the cluster has fewer than three servers.
    #[arg(long = "agent-only")]
    agent_only: bool,
    #[arg(value_name = "TOKEN")]
    args: Vec<String>,
}

/// Prints the command with which other hosts join this cluster.
#[derive(Debug, clap::Args)]
#[command(mut_arg("bind", |arg| arg.hide(true)), mut_arg("no_start", |arg| arg.hide(true)))]
pub(in crate::cli) struct Token {
    #[command(flatten)]
    place: Place,
    #[arg(hide = true)]
    args: Vec<String>,
}

/// Where the configuration is, and how this host is reached.
#[derive(Debug, clap::Args)]
struct Place {
    #[command(flatten)]
    target: Target,
    /// Folder of the agent's configuration files.
    #[arg(long = "config-dir", value_name = "path", default_value = "/etc/portolan")]
    config_dir: PathBuf,
    /// Address at which other hosts reach this one; by default it is found out, and again when the
    /// host no longer has it.
    #[arg(long, value_name = "address")]
    bind: Option<IpAddr>,
    /// Only write the configuration; do not start the service.
    #[arg(long = "no-start")]
    no_start: bool,
}

/// What `cluster.hcl` holds.
#[derive(Debug)]
struct Membership {
    token: ClusterToken,
    bind: IpAddr,
    role: Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// The server that starts the cluster.
    First,
    /// Another server.
    Server,
    /// An agent without a server.
    Agent,
}

/// The member in the token has ended the handshake.
#[derive(Debug, thiserror::Error)]
#[error(
    "The host in the token does not accept the key at the token's end, or it is just stopping. \
     \"portolan cluster token\" on any host of the cluster prints a line with the present key"
)]
struct KeyRefused;

impl Cluster {
    pub(in crate::cli) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Create(create) => create.run(console).await,
            Self::Join(join) => join.run(console).await,
            Self::Token(token) => token.run(console),
        }
    }
}

impl Create {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        self.place.must_be_free()?;
        let bind = self.place.bind.map_or_else(own_address, Ok);
        let bind = bind.map_err(|why| anyhow!("{why}. Choose one with -bind=ADDRESS"))?;
        if bind.is_unspecified() {
            return console.fail("-bind must be an address at which other hosts reach this one");
        }
        let text = format!("{bind},{},{}", self.datacenter, random_key()?);
        let token: ClusterToken = text.parse().map_err(|why: &str| anyhow!("{why}"))?;
        let mut membership = Membership { token, bind, role: Role::First };
        self.place.write(&membership)?;
        if self.place.no_start {
            return self.place.print_start(console, &membership.token);
        }
        start_service()?;
        self.place.wait_for_leader().await?;
        // If this host loses its data later, it must not start a second cluster.
        membership.role = Role::Server;
        self.place.write(&membership)?;
        console
            .print(format_args!("This host is the first server of a new cluster, at {bind}."))?;
        print_join(console, &membership.token)
    }
}

impl Join {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        let [token] = self.args.as_slice() else {
            return console.fail("Exactly one token is needed: portolan cluster join TOKEN");
        };
        let token = match token.as_str() {
            "-" => ClusterToken::from_input()
                .inspect_err(|_| {
                    console.because(Cause::InvalidToken);
                })
                .context("Error reading the token")?,
            token => token.parse(),
        };
        let token = match token {
            Ok(token) => token,
            Err(why) => return console.because(Cause::InvalidToken).fail(why),
        };
        // A host may try again if it did not reach the cluster, also through another member.
        let earlier = self.place.is_server_with(&token)?;
        match earlier {
            None => {
                if self.place.has_other_key(&token)? {
                    console.print_error("The key of this host differs from that in the token.")?;
                }
                self.place.must_be_free()?;
            }
            Some(true)
                if self.place.no_start || self.agent_only || self.place.knows_others().await? =>
            {
                return console.fail("This host is a server of this cluster already");
            }
            // After `leave`, the first server of a cluster knows the address of no other member.
            Some(_) => {}
        }
        let bind = self.place.bind.map_or_else(|| address_towards(token.address), Ok);
        let bind = bind.map_err(|why| anyhow!("{why}"))?;
        if bind == token.address {
            return console.fail(format_args!("The token is of this host itself, {bind}"));
        }
        let was_server = earlier == Some(true);
        let role = if was_server { Role::Server } else { Role::Agent };
        let membership = Membership { token, bind, role };
        self.place.write(&membership)?;
        if self.place.no_start {
            return self.place.print_start(console, &membership.token);
        }
        start_service()?;
        let api = match self.place.wait_for_leader().await {
            Err(error) if error.is::<KeyRefused>() && earlier.is_none() => {
                self.place.undo_join()?;
                return Err(error);
            }
            api => api?,
        };
        if was_server {
            wait_until_server(&api).await?;
            console
                .print(format_args!("This host is a server of the cluster again, at {bind}."))?;
            return Ok(DONE);
        }
        self.take_role(&api, membership, console).await
    }

    /// Makes this host, which is a member, a server if the cluster needs one.
    async fn take_role(
        &self,
        api: &Api,
        mut membership: Membership,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let bind = membership.bind;
        let lock = if self.agent_only { None } else { take_lock(api).await? };
        if let Some(session) = lock {
            membership.role = Role::Server;
            self.place.write(&membership)?;
            start_service()?;
            let api = self.place.wait_for_leader().await?;
            let servers = wait_until_server(&api).await?;
            release(&api, &session).await?;
            console.print(format_args!("This host is a server of the cluster, at {bind}."))?;
            if servers < SERVERS {
                console.print("With a third server, the cluster survives the loss of any one.")?;
            }
        } else {
            console.print(format_args!("This host is a member of the cluster, at {bind}."))?;
        }
        Ok(DONE)
    }
}

impl Token {
    fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return console.wrong_number_of_arguments(0, self.args.len());
        }
        let config = self.place.load()?;
        // `portolan keyring` may have replaced the key of the configuration.
        let key = primary_gossip_key(&config)?;
        let Some(key) = key.filter(|_| config.encrypt.key.is_some()) else {
            return console.fail("This host has not joined a cluster with `portolan cluster`");
        };
        let address = config.bind_addr;
        print_join(console, &ClusterToken { address, datacenter: config.datacenter, key })
    }
}

impl Place {
    fn file(&self) -> PathBuf {
        self.config_dir.join("cluster.hcl")
    }

    /// Reads the agent's configuration.
    fn load(&self) -> Result<Config> {
        let folder = format!("-config-dir={}", self.config_dir.display());
        Ok(Config::load(&[folder])?)
    }

    /// Whether this host is a server, if it has joined, or tried to join, the token's cluster.
    fn is_server_with(&self, token: &ClusterToken) -> Result<Option<bool>> {
        if !self.file().exists() {
            return Ok(None);
        }
        let config = self.load()?;
        let is_same = primary_gossip_key(&config)?.as_ref() == Some(&token.key)
            || config.encrypt.key.as_ref() == Some(&token.key);
        Ok(is_same.then_some(config.server))
    }

    /// Whether this host is set up for a cluster with a key that differs from the token's.
    fn has_other_key(&self, token: &ClusterToken) -> Result<bool> {
        Ok(self.file().exists() && primary_gossip_key(&self.load()?)?.as_ref() != Some(&token.key))
    }

    /// Refuses a host that is a member of a cluster, or has the data of one, or can't start the
    /// service.
    fn must_be_free(&self) -> Result<()> {
        if !self.no_start && !Path::new("/run/systemd/system").exists() {
            bail!("This host does not run systemd. Use -no-start, and start the agent yourself");
        }
        let file = self.file();
        let Config { data_dir: data, server, .. } = self.load()?;
        if file.exists() {
            let lost = if server {
                "This host is a server. If it is the only one, the cluster's data is only in what this moves away."
            } else {
                "Services that were registered over HTTP have to be registered again."
            };
            bail!(
                "This host is set up for a cluster already, with the key and the address in {}. To start \
                 over, run this and then repeat the command:\n\n  {}\n\n\
                 {lost} Containers register again; those on networks need a restart.",
                file.display(),
                self.start_over(&data.unwrap_or_default()),
            );
        }
        let is_used = |data: &PathBuf| data.join("raft").exists() || data.join("serf").exists();
        if data.as_ref().is_some_and(is_used) {
            let data = data.unwrap_or_default();
            bail!("{} has the data of another cluster. Move it away first", data.display());
        }
        Ok(())
    }

    /// The line for a shell that moves `cluster.hcl` and the data folder into a new folder beside the latter.
    fn start_over(&self, data: &Path) -> String {
        let quoted = |path: &Path| format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"));
        let old = quoted(&data.with_file_name(format!("portolan-old-{}", wall_seconds())));
        let stop = if self.no_start { "" } else { "systemctl stop portolan && " };
        let data = if data.exists() { quoted(data) + " " } else { String::new() };
        format!("{stop}mkdir -m 700 {old} && mv {data}{} {old}", quoted(&self.file()))
    }

    /// Writes `cluster.hcl`. Only its owner and group can read it, because it has the gossip key.
    fn write(&self, membership: &Membership) -> Result<()> {
        let file = self.file();
        let new = file.with_extension("new");
        let written = || -> std::io::Result<()> {
            drop(std::fs::remove_file(&new)); // left behind by a crash
            let mut options = std::fs::OpenOptions::new();
            let mut open = options.write(true).create_new(true).mode(0o640).open(&new)?;
            open.write_all(membership.to_hcl(self.bind.is_some()).as_bytes())?;
            open.sync_all()?;
            let group = std::fs::metadata(&self.config_dir)?.gid();
            std::os::unix::fs::chown(&new, None, Some(group))?;
            std::fs::rename(&new, &file)
        };
        written().with_context(|| format!("Error writing {}", file.display()))
    }

    /// Stops the service of a host that no member has admitted, and removes the key from its files, so
    /// that the host can join with another token.
    fn undo_join(&self) -> Result<()> {
        let (file, data) = (self.file(), self.load()?.data_dir);
        std::fs::remove_file(&file)
            .with_context(|| format!("Error removing {}", file.display()))?;
        systemctl(&["disable", "stop"])?;
        // `must_be_free` has found no such folder before the start.
        let Some(keys) = data.map(|data| data.join("serf")).filter(|keys| keys.exists()) else {
            return Ok(());
        };
        std::fs::remove_dir_all(&keys).with_context(|| format!("Error removing {}", keys.display()))
    }

    /// Whether the agent runs and knows another member.
    async fn knows_others(&self) -> Result<bool> {
        let members = self.target.open()?.get_json::<Vec<Value>>("agent/members", &[]).await;
        Ok(members.is_ok_and(|members| members.len() > 1))
    }

    /// Waits until the agent answers and its cluster has a leader. Fails at once with [`KeyRefused`].
    async fn wait_for_leader(&self) -> Result<Api> {
        let api = self.target.open()?;
        let until = Instant::now() + ANSWER_MAX;
        loop {
            let leader = api.get_json::<String>("status/leader", &[]).await;
            if leader.is_ok_and(|leader| !leader.is_empty()) {
                return Ok(api);
            }
            let agent = api.get_json::<Value>("agent/self", &[]).await;
            if agent.as_ref().is_ok_and(|agent| agent["JoinKeyRefused"] == true) {
                return Err(KeyRefused.into());
            }
            if Instant::now() >= until {
                let agent =
                    agent.context("The agent does not answer; see journalctl -u portolan")?;
                let Some(why) = agent["JoinError"].as_str() else {
                    bail!(
                        "The agent runs, but reaches no leader. Is port 8300 open? See \"portolan status\""
                    );
                };
                bail!(
                    "The agent runs, but has not joined: {why}\nIs port 8301 open? If that host is gone, \
                     use the line that \"portolan cluster token\" prints on another one."
                );
            }
            sleep(PAUSE).await;
        }
    }

    fn print_start(&self, console: &mut Console<'_>, token: &ClusterToken) -> Result<u8> {
        let (file, folder) = (self.file(), self.config_dir.display());
        console.print(format_args!("Wrote {}. Start the agent:", file.display()))?;
        console.print(format_args!("  portolan agent -config-dir={folder}"))?;
        print_join(console, token)
    }
}

impl Membership {
    /// An address that `is_chosen` by the user stays, also when the host no longer has it.
    fn to_hcl(&self, is_chosen: bool) -> String {
        let Self { token: ClusterToken { address, datacenter, key }, bind, role } = self;
        // A server that expects three gets no vote as the second one.
        let server = format!("server = true\nbootstrap_expect = {SERVERS}\n");
        let role = match role {
            Role::First => "server = true\nbootstrap = true\n".to_owned(),
            Role::Server if address == bind => server,
            Role::Server => format!("{server}retry_join = [\"{address}\"]\n"),
            Role::Agent => format!("retry_join = [\"{address}\"]\n"),
        };
        let bind = found_address_line(*bind) + if is_chosen { " # chosen with -bind" } else { "" };
        format!(
            "{CLUSTER_FILE_HEADER} The key protects the cluster: keep this file secret.\n\
             datacenter = \"{datacenter}\"\nencrypt = \"{key}\"\n{bind}\n{role}"
        )
    }
}

fn print_join(console: &mut Console<'_>, token: &ClusterToken) -> Result<u8> {
    console
        .print("Run this on each other host. Keep it secret, because it lets any host join:\n")?;
    console.print(format_args!("  portolan cluster join {token}\n"))?;
    Ok(DONE)
}

/// Starts the service with its present configuration, also at each boot.
fn start_service() -> Result<()> {
    systemctl(&["enable", "restart"])
}

fn systemctl(verbs: &[&str]) -> Result<()> {
    for &verb in verbs {
        let status = Command::new("systemctl").args([verb, "--quiet", "portolan.service"]).status();
        if !status.context("Error running systemctl")?.success() {
            bail!("systemctl {verb} portolan.service failed; see journalctl -u portolan");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::fake_agent::run;

    const TOKEN: &str = "10.99.0.1,dc1,WbL6oaTPom+7RG7Q/INbJWKy09OLar/Hf2SuOAdoQE4=";

    #[test]
    fn the_configuration_is_written_and_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let folder = format!("-config-dir={}", dir.path().display());
        std::fs::write(dir.path().join("a.hcl"), "data_dir = \"/x\"\nnode_name = \"n\"").unwrap();
        let flags = [folder.as_str(), "-no-start", "-bind=127.0.0.1"];
        let create = ["cluster", "create", flags[0], flags[1], flags[2], "-datacenter=north"];
        let (code, first) = run(&create);
        assert_eq!(code, 0, "{first}");
        let file = dir.path().join("cluster.hcl");
        assert_eq!(std::fs::metadata(&file).unwrap().mode() & 0o777, 0o640);
        let config = Config::load(std::slice::from_ref(&folder)).unwrap();
        assert!(config.server && config.expect() == 1 && config.datacenter == "north");
        let (code, token) = run(&["cluster", "token", &folder]);
        assert_eq!((code, first.contains(&token)), (0, true), "{first}\n{token}");
        let (code, again) = run(&create);
        assert_eq!((code, again.contains("set up for a cluster already")), (1, true), "{again}");
        let (code, text) = run(&["cluster", "join", flags[0], flags[1], flags[2], TOKEN]);
        assert_eq!((code, text.contains("key of this host differs")), (1, true), "{text}");

        std::fs::remove_file(&file).unwrap();
        let (code, text) = run(&["cluster", "join", flags[0], flags[1], flags[2], TOKEN]);
        assert_eq!(code, 0, "{text}");
        let config = Config::load(std::slice::from_ref(&folder)).unwrap();
        assert_eq!((config.server, config.retry_join), (false, vec!["10.99.0.1".to_owned()]));

        let of_another_member = TOKEN.replace("10.99.0.1", "10.99.0.2");
        let (code, text) =
            run(&["cluster", "join", flags[0], flags[1], flags[2], &of_another_member]);
        assert_eq!(code, 0, "{text}");
        assert_eq!(Config::load(&[folder]).unwrap().retry_join, ["10.99.0.2"]);
    }

    #[test]
    fn the_token_has_the_key_that_is_in_use() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, data) =
            (format!("-config-dir={}", dir.path().display()), dir.path().join("d"));
        let text = format!("data_dir = \"{}\"\nnode_name = \"n\"", data.display());
        std::fs::write(dir.path().join("a.hcl"), text).unwrap();
        let (code, text) = run(&["cluster", "create", &folder, "-no-start", "-bind=127.0.0.1"]);
        assert_eq!(code, 0, "{text}");
        let first = Config::load(std::slice::from_ref(&folder)).unwrap().encrypt.key.unwrap();
        let (_, text) = run(&["cluster", "token", &folder]);
        assert!(text.contains(&first), "{text}");
        assert!(!data.exists(), "the agent creates its files itself");

        let second = "WbL6oaTPom+7RG7Q/INbJWKy09OLar/Hf2SuOAdoQE4=";
        std::fs::create_dir_all(data.join("serf")).unwrap();
        let keys = serde_json::json!([second, first]).to_string();
        std::fs::write(data.join("serf/local.keyring"), keys).unwrap();
        let (code, text) = run(&["cluster", "token", &folder]);
        assert_eq!((code, text.contains(&format!("127.0.0.1,dc1,{second}"))), (0, true), "{text}");
    }

    #[test]
    fn the_line_to_start_over_works() {
        for has_data in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let (folder, data) =
                (format!("-config-dir={}", dir.path().display()), dir.path().join("it's here"));
            let text = format!("data_dir = \"{}/\"\nnode_name = \"n\"", data.display());
            std::fs::write(dir.path().join("a.hcl"), text).unwrap();
            let create = ["cluster", "create", &folder, "-no-start", "-bind=127.0.0.1"];
            assert_eq!(run(&create).0, 0);
            if has_data {
                std::fs::create_dir_all(data.join("raft")).unwrap();
            }
            let (_, refusal) = run(&create);
            assert!(refusal.contains("This host is a server."), "{refusal}");
            let line = refusal.lines().find(|line| line.starts_with("  ")).unwrap();
            assert!(Command::new("sh").args(["-c", line]).status().unwrap().success(), "{line}");
            assert_eq!(run(&create).0, 0, "{line}");
        }
    }

    #[test]
    fn data_of_another_cluster_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, data) =
            (format!("-config-dir={}", dir.path().display()), dir.path().join("d"));
        std::fs::create_dir_all(data.join("raft")).unwrap();
        let text = format!("data_dir = \"{}\"\nnode_name = \"n\"", data.display());
        std::fs::write(dir.path().join("a.hcl"), text).unwrap();
        let (code, text) =
            run(&["cluster", "join", &folder, "-no-start", "-bind=127.0.0.1", TOKEN]);
        assert_eq!((code, text.contains("data of another cluster")), (1, true), "{text}");
    }
}
