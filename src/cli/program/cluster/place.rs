//! The configuration folder and the service of this host, and the files that `cluster` writes there.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use access::IDENTITY_FILE;
use anyhow::{Context as _, Result, bail};
use base::atomic_file::AtomicFile;
use base::limits::FIRST_SERVERS;
use base::reach::Reach;
use base::time::wall_seconds;
use cli_base::api::Api;
use cli_base::console::{Console, DONE};
use cli_base::join_line::{ClusterToken, INTRODUCTION};
use cli_base::target::Target;
use client::Secret;
use config::{CLUSTER_FILE_HEADER, Config, found_address_line, has_address};
use node::primary_gossip_key;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::addresses;
use super::servers::{ANSWER_MAX, PAUSE};

/// The files with the secrets that a host needs only until it has joined.
const JOIN_FILE: &str = "join.secret";
const AUTHORITY_FILE: &str = "authority.secret";

/// Where the configuration is, and how this host is reached.
#[derive(Debug, clap::Args)]
pub(super) struct Place {
    #[command(flatten)]
    pub(super) target: Target,
    /// Folder of the agent's configuration files.
    #[arg(long = "config-dir", value_name = "path", default_value = "/etc/portolan")]
    pub(super) config_dir: PathBuf,
    /// Address of an interface on which this host listens for others; by default it is found out, and again when
    /// the host no longer has it.
    #[arg(long, value_name = "address")]
    pub(super) bind: Option<IpAddr>,
    /// Public address of this host, if it is behind NAT as on AWS. A host that joins finds it out by itself.
    #[arg(long, value_name = "address")]
    pub(super) advertise: Option<IpAddr>,
    /// Only write the configuration; do not start the service.
    #[arg(long = "no-start")]
    pub(super) no_start: bool,
}

/// What `cluster.hcl` holds.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) token: ClusterToken,
    /// The addresses of this host.
    pub(super) reach: Reach,
    /// The address at which it reaches the member of the join line. The first server has none.
    pub(super) contact: Option<IpAddr>,
    pub(super) role: Role,
    /// The secret of the authority, on the first server.
    pub(super) authority: Option<Secret>,
    /// Whether the host still needs its secrets.
    pub(super) is_joining: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// The server that starts the cluster.
    First,
    /// Another server.
    Server,
    /// A host that becomes a server if its secure cluster needs one.
    Candidate,
    /// An agent without a server.
    Agent,
}

/// The member in the join line has ended the handshake.
#[derive(Debug, thiserror::Error)]
#[error(
    "The host in the join line does not accept the key in it, or it is just stopping. The line may be \
     of another cluster, or from before the removal of a host. \"portolan cluster token\" on a server \
     prints the present one"
)]
pub(super) struct KeyRefused;

impl Place {
    pub(super) fn file(&self) -> PathBuf {
        self.config_dir.join("cluster.hcl")
    }

    /// What is wrong with `--bind`. The agent would end at its start.
    pub(super) fn bind_problem(&self) -> Option<String> {
        let bind = self.bind.filter(|bind| !bind.is_unspecified() && !has_address(*bind))?;
        Some(format!(
            "No interface of this host has the address {bind} of --bind. If that is its public address behind NAT, as on \
             AWS, write --advertise={bind} instead"
        ))
    }

    /// Reads the agent's configuration.
    pub(super) fn load(&self) -> Result<Config> {
        let folder = format!("-config-dir={}", self.config_dir.display());
        Ok(Config::load(&[folder])?)
    }

    /// Whether this host is a server, if it has joined, or tried to join, the token's cluster.
    pub(super) fn is_server_with(&self, token: &ClusterToken) -> Result<Option<bool>> {
        if !self.file().exists() {
            return Ok(None);
        }
        let config = self.load()?;
        let is_same = primary_gossip_key(&config)?.as_ref() == Some(&token.key)
            || config.encrypt.key.as_ref() == Some(&token.key);
        Ok(is_same.then_some(config.server))
    }

    /// Whether this host is set up for a cluster with a key that differs from the token's.
    pub(super) fn has_other_key(&self, token: &ClusterToken) -> Result<bool> {
        Ok(self.file().exists() && primary_gossip_key(&self.load()?)?.as_ref() != Some(&token.key))
    }

    /// Refuses a host that is a member of a cluster, or has the data of one, or can't start the
    /// service.
    pub(super) fn must_be_free(&self) -> Result<()> {
        if !self.no_start && !Path::new("/run/systemd/system").exists() {
            bail!("This host does not run systemd. Use --no-start, and start the agent yourself");
        }
        let file = self.file();
        let Config { data_dir: data, server, .. } = self.load()?;
        if file.exists() {
            let lost = if server {
                "This host is a server. If it is the only one, the cluster's data is only in what this moves away."
            } else {
                "Services that were registered over HTTP have to be registered again."
            };
            let stop = if self.no_start { "stop the agent, " } else { "" };
            bail!(
                "This host is set up for a cluster already, with the key and the address in {}. To start \
                 over, {stop}run this and then repeat the command:\n\n  {}\n\n\
                 {lost} Containers register again; those on networks need a restart. Those of projects are replaced if \
                 the host joins their cluster again, and otherwise \"portolan status\" lists them.",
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

    /// Writes `cluster.hcl`, and writes or removes the files with secrets.
    pub(super) fn write(&self, membership: &Membership) -> Result<()> {
        let Membership { token, authority, is_joining, role, .. } = membership;
        let mut secure = Vec::new();
        let (mut outdated, join) = (Vec::new(), token.invitation.as_ref().map(|it| &it.secret));
        secure
            .extend(token.invitation.iter().map(|it| format!("authority = \"{}\"", it.authority)));
        for (key, name, secret) in
            [("join_file", JOIN_FILE, join), ("authority_file", AUTHORITY_FILE, authority.as_ref())]
        {
            let file = std::path::absolute(self.config_dir.join(name))?;
            if let Some(secret) = secret.filter(|_| *is_joining) {
                self.write_private(&file, &format!("{}\n", secret.0))?;
                secure.push(format!("{key} = {}", json!(file)));
            } else {
                outdated.push(file);
            }
        }
        if *role == Role::First {
            secure.push(format!("traffic = {}", token.needs_wireguard));
        }
        if *role == Role::Candidate && *is_joining {
            secure.push("server_if_needed = true".to_owned());
        }
        let mut text = membership.to_hcl(self.bind.is_some());
        text += &addresses::to_hcl(&membership.reach);
        if !secure.is_empty() {
            text = format!("{text}secure {{\n  {}\n}}\n", secure.join("\n  "));
        }
        self.write_private(&self.file(), &text)?;
        outdated.iter().try_for_each(|file| remove_file(file))
    }

    /// Replaces a file. Only its owner and the group of the folder can read it.
    fn write_private(&self, file: &Path, text: &str) -> Result<()> {
        let folder = std::fs::metadata(&self.config_dir);
        let written =
            folder.and_then(|folder| AtomicFile::new(file).for_group(folder.gid()).write(text));
        written.with_context(|| format!("Error writing {}", file.display()))
    }

    /// Stops the service of a host that no member has admitted, and removes the key from its files, so
    /// that the host can join with another token.
    pub(super) fn undo_join(&self) -> Result<()> {
        let (file, data) = (self.file(), self.load()?.data_dir);
        remove_file(&file)?;
        remove_file(&self.config_dir.join(JOIN_FILE))?;
        systemctl(&["disable", "stop"])?;
        for file in data.iter().map(|data| data.join(IDENTITY_FILE)) {
            remove_file(&base::spare::path_of(&file))?;
            remove_file(&file)?;
        }
        // `must_be_free` has found no such folder before the start.
        let Some(keys) = data.map(|data| data.join("serf")).filter(|keys| keys.exists()) else {
            return Ok(());
        };
        std::fs::remove_dir_all(&keys).with_context(|| format!("Error removing {}", keys.display()))
    }

    /// Whether the agent runs and knows another member.
    pub(super) async fn knows_others(&self) -> Result<bool> {
        let members = self.target.open_local()?.get_json::<Vec<Value>>("agent/members", &[]).await;
        Ok(members.is_ok_and(|members| members.len() > 1))
    }

    /// Waits until the agent answers and its cluster has a leader. Fails at once with [`KeyRefused`].
    pub(super) async fn wait_for_leader(&self) -> Result<Api> {
        let api = self.target.open_local()?;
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
                     use the line that \"portolan cluster token\" prints on a server."
                );
            }
            sleep(PAUSE).await;
        }
    }

    pub(super) fn print_start(
        &self,
        console: &mut Console<'_>,
        token: &ClusterToken,
    ) -> Result<u8> {
        if let Some(problem) = self.bind_problem() {
            console.print_error(format_args!("WARNING  {problem}."))?;
        }

        let (file, folder) = (self.file(), self.config_dir.display());
        console.print(format_args!("Wrote {}. Start the agent:", file.display()))?;
        console.print(format_args!("  portolan agent --config-dir={folder}"))?;
        print_join(console, token)
    }
}

impl Membership {
    /// An address that `is_chosen` by the user stays, also when the host no longer has it.
    fn to_hcl(&self, is_chosen: bool) -> String {
        let Self { token: ClusterToken { datacenter, key, .. }, reach, contact, role, .. } = self;
        let join = contact.map_or_default(|at| format!("retry_join = [\"{at}\"]\n"));
        // A server that expects three gets no vote as the second one.
        let server = format!("server = true\nbootstrap_expect = {FIRST_SERVERS}\n");
        let role = match role {
            Role::First => "server = true\nbootstrap = true\n".to_owned(),
            Role::Server => server + &join,
            Role::Candidate | Role::Agent => join,
        };
        let bind =
            found_address_line(reach.local) + if is_chosen { " # chosen with -bind" } else { "" };
        format!(
            "{CLUSTER_FILE_HEADER} The key protects the cluster: keep this file secret.\n\
             datacenter = \"{datacenter}\"\nencrypt = \"{key}\"\n{bind}\n{role}"
        )
    }
}

pub(super) fn print_join(console: &mut Console<'_>, token: &ClusterToken) -> Result<u8> {
    console.print(format_args!("{INTRODUCTION}\n"))?;
    console.print(format_args!("  portolan cluster join {token}\n"))?;
    Ok(DONE)
}

fn remove_file(file: &Path) -> Result<()> {
    match std::fs::remove_file(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.with_context(|| format!("Error removing {}", file.display())),
    }
}

/// Starts the service with its present configuration, also at each boot.
pub(super) fn start_service() -> Result<()> {
    systemctl(&["enable"])?;
    // A host that becomes a server before it is ready ends, and systemd starts it again. `start` waits for that.
    systemctl(&["restart"]).or_else(|_| systemctl(&["start"]))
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
