//! The commands `cluster create` and `cluster join`.

use access::{Authority, random_secret};
use anyhow::{Context as _, Result, bail};
use base::limits::FIRST_SERVERS;
use cli_base::api::Api;
use cli_base::console::{Console, DONE, FAILED};
use cli_base::hints::Cause;
use cli_base::join_line::{ClusterToken, Invitation};
use cli_base::target::Target;
use cli_fleet::setup::{Provisioning, Reboot, RemoteCreate, Upgrade};

use super::addresses::{Facts, PORTS, note_on_first, shown};
use super::enrolment::{Admission, WasRemoved, WrongLine, await_admission};
use super::line::Token;
use super::place::{KeyRefused, Membership, Place, Role, print_join, start_service};
use super::rebuild::{ClusterBackup, WantedHistory};
use super::servers::{release, take_lock, wait_until_server};
use super::survey::{Survey, survey};
use super::traffic;
use crate::validate::random_key;

/// Creates, joins, upgrades and reboots a cluster.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Cluster {
    Create(Create),
    Join(Join),
    Reboot(Reboot),
    Token(Token),
    Upgrade(Upgrade),
}

/// Creates a secure cluster.
///
/// It runs on USER@HOST over ssh, or on this host if you name none.
///
/// Over ssh, it checks the host, shows its plan and asks. Then it installs Docker and Portolan there, and makes the
/// commands of this machine use the cluster. On this host, it prints the command for the other hosts.
///
/// With USER@HOST, --context names the new context. By default that is the datacenter if you give one, or else the host.
///
/// A restore can be repeated. With --restore and --no-start, start the agent and then run the command a second time.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    #[command(flatten)]
    place: Place,
    /// Name of the datacenter; by default dc1, or the name in the backup. Clusters that you will link need different names.
    #[arg(long, value_name = "name")]
    datacenter: Option<String>,
    /// Encrypt the traffic of containers between hosts, which is the default. A kernel without WireGuard needs `--traffic=false`.
    #[arg(long, value_name = "bool", num_args = 0..=1, require_equals = true, default_missing_value = "true", conflicts_with = "restore")]
    traffic: Option<bool>,
    /// Rebuild a cluster whose hosts are all gone, with its services, from its target for backups.
    #[arg(long, value_name = "url")]
    restore: Option<String>,
    /// File with the password of the backups; by default `RESTIC_PASSWORD`, or else standard input.
    #[arg(long = "password-file", value_name = "path", requires = "restore")]
    password_file: Option<std::path::PathBuf>,
    /// The history to restore, if several clusters have made backups at the target.
    #[arg(long, value_name = "number", requires = "restore")]
    history: Option<u32>,
    /// Only try the restore: the cluster writes nothing outside of its own machines, and its containers reach only each other.
    #[arg(long, requires = "restore")]
    drill: bool,
    #[command(flatten)]
    provisioning: Provisioning,
    #[arg(value_name = "USER@HOST")]
    args: Vec<String>,
}

/// Joins this host to a cluster.
///
/// LINE is the join line that the cluster has printed. "-" reads it from standard input, which keeps it out of the shell's
/// history. The first three hosts become servers.
///
/// If the join line is wrong, the command fails immediately and stops the service again. An outbound-only host gets
/// "outbound_only = true" in the "site" section of cluster.hcl, and no advertise_addr.
#[derive(Debug, clap::Args)]
pub(crate) struct Join {
    #[command(flatten)]
    place: Place,
    /// Join as an agent, even if the cluster has fewer than three servers.
    #[arg(long = "agent-only")]
    agent_only: bool,
    /// Join as an agent that accepts no connections, as at home; by default that is found out.
    #[arg(long = "outbound-only")]
    outbound_only: bool,
    #[arg(value_name = "LINE")]
    args: Vec<String>,
}

impl Cluster {
    pub(crate) async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        match self {
            Self::Create(create) => create.run(console).await,
            Self::Join(join) if join.place.target.context.is_some() => {
                bail!("\"cluster join\" changes this host, so it takes no --context")
            }
            Self::Join(join) => Box::pin(join.run(console)).await,
            Self::Reboot(reboot) => Box::pin(reboot.run(console)).await,
            Self::Token(token) => token.run(console).await,
            Self::Upgrade(upgrade) => Box::pin(upgrade.run(console)).await,
        }
    }
}

impl Create {
    async fn run(self, console: &mut Console<'_>) -> Result<u8> {
        if !self.args.is_empty() {
            return Box::pin(self.over_ssh()?.run(console)).await;
        }
        if self.provisioning != Provisioning::default() || self.place.target.context.is_some() {
            bail!("--packages, --yes, --dry-run and --context need USER@HOST");
        }
        if let Some(url) = &self.restore {
            return Box::pin(self.rebuild(url, console)).await;
        }
        traffic::check_choice(self.traffic, &self.place)?;
        let Membership { mut token, reach, .. } = self.create(None).await?;
        note_on_first(&reach, &self.place).iter().try_for_each(|note| console.print(note))?;
        let bind = shown(&reach);
        token.needs_wireguard = traffic::begin(self.traffic, &self.place, console).await?;
        if self.place.no_start {
            return self.place.print_start(console, &token);
        }
        console
            .print(format_args!("This host is the first server of a new cluster, at {bind}."))?;
        print_join(console, &token)
    }

    fn over_ssh(mut self) -> Result<RemoteCreate> {
        let context = self.place.target.context.take();
        if self.restore.is_some()
            || self.place.no_start
            || self.place.config_dir.as_os_str() != "/etc/portolan"
            || self.place.target != Target::default()
        {
            bail!(
                "--restore, --no-start, --config-dir and the HTTP API options work only on the host itself, without USER@HOST"
            );
        }
        Ok(RemoteCreate {
            provisioning: self.provisioning,
            context,
            bind: self.place.bind,
            advertise: self.place.advertise,
            datacenter: self.datacenter,
            traffic: self.traffic,
            args: self.args,
        })
    }

    async fn rebuild(&self, url: &str, console: &mut Console<'_>) -> Result<u8> {
        let history = match self.history {
            Some(number) => WantedHistory::Number(number),
            None if self.place.no_start && !self.place.file().exists() => WantedHistory::Any,
            None => WantedHistory::Latest,
        };
        let backup =
            ClusterBackup::fetch(url, self.password_file.as_deref(), history, console).await?;
        if !self.place.file().exists() {
            self.create(backup.datacenter.as_deref()).await?;
            if self.place.no_start {
                let folder = self.place.config_dir.display();
                console.print(
                    "Nothing is restored yet. Start the agent, and then run this command again:",
                )?;
                return console
                    .print(format_args!("  portolan agent --config-dir={folder}"))
                    .map(|()| DONE);
            }
        }
        let name = self.place.load()?.datacenter;
        if let Some(former) = backup.datacenter.as_ref().filter(|former| **former != name) {
            console.print_error(format_args!(
                "The backup is of the datacenter {former:?}, but this one is called {name:?}. Links to other datacenters need the former name."
            ))?;
        }
        await_admission(&self.place.wait_for_leader().await?).await?;
        // Only now is the admin socket surely there.
        backup.restore(&self.place.target.open_local()?, self.drill, console).await
    }

    /// Writes the configuration, and starts the service unless it shall not.
    async fn create(&self, former_name: Option<&str>) -> Result<Membership> {
        self.place.must_be_free()?;
        let reach = Facts::of_first(&self.place)?.decide();
        let name = self.datacenter.as_deref().or(former_name).unwrap_or("dc1");
        let text = format!("{},{name},{}", shown(&reach), random_key()?);
        let mut token: ClusterToken = text.parse()?;
        token.other_addresses = reach.addresses().skip(1).collect();
        // A restore brings the setting of its backup.
        token.needs_wireguard = self.restore.is_none() && self.traffic != Some(false);
        let authority = random_secret();
        let fingerprint = Authority::new(&authority).fingerprint();
        token.invitation = Some(Invitation { authority: fingerprint, secret: random_secret() });
        let (role, authority) = (Role::First, Some(authority));
        let mut membership =
            Membership { token, reach, contact: None, role, authority, is_joining: true };
        self.place.write(&membership)?;
        if self.place.no_start {
            return Ok(membership);
        }
        start_service()?;
        await_admission(&self.place.wait_for_leader().await?).await?;
        // If this host loses its data later, it must not start a second cluster.
        (membership.role, membership.is_joining) = (Role::Server, false);
        self.place.write(&membership)?;
        Ok(membership)
    }
}

impl Join {
    async fn run(mut self, console: &mut Console<'_>) -> Result<u8> {
        let [token] = self.args.as_slice() else {
            return console.fail("Exactly one join line is needed: portolan cluster join LINE");
        };
        let token = match token.as_str() {
            "-" => ClusterToken::from_input()
                .inspect_err(|_| {
                    console.because(Cause::InvalidToken);
                })
                .context("Error reading the join line")?,
            token => token.parse(),
        };
        let token = match token {
            Ok(token) => token,
            Err(why) => return console.because(Cause::InvalidToken).fail(why),
        };
        if token.needs_wireguard {
            traffic::check_before_join(&self.place)?;
        }
        // A host may try again if it did not reach the cluster, also through another member.
        let earlier = self.place.is_server_with(&token)?;
        match earlier {
            None => {
                if self.place.has_other_key(&token)? {
                    console
                        .print_error("The key of this host differs from that in the join line.")?;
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
        let Survey { reach, contact, can_be_server, notes } =
            survey(&self.place, &token, self.outbound_only).await?;
        let was_server = earlier == Some(true);
        if was_server && reach.is_outbound_only() {
            return console.fail(format_args!(
                "This host is a server, but NAT or a firewall keeps the others from it. Open {PORTS}"
            ));
        }
        notes.iter().try_for_each(|note| console.print(note))?;
        self.agent_only |= !can_be_server;
        let is_candidate = token.invitation.is_some() && !self.agent_only && !self.place.no_start;
        let role = if is_candidate { Role::Candidate } else { Role::Agent };
        let role = if was_server { Role::Server } else { role };
        let contact = Some(contact);
        let membership =
            Membership { token, reach, contact, role, authority: None, is_joining: true };
        self.place.write(&membership)?;
        if self.place.no_start {
            return self.place.print_start(console, &membership.token);
        }
        start_service()?;
        self.enter(membership, earlier.is_none(), console).await
    }

    /// Waits until the running agent is a member. A host that `is_new` keeps nothing of a wrong line.
    async fn enter(
        &self,
        mut membership: Membership,
        is_new: bool,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let admitted = async {
            let api = self.place.wait_for_leader().await?;
            let admission = await_admission(&api).await;
            if is_new && admission.as_ref().is_err_and(anyhow::Error::is::<WrongLine>) {
                // The others would report this host as failed.
                drop(api.put("agent/leave", &[], Vec::new()).await);
            }
            anyhow::Ok((api, admission?))
        };
        let (api, admission) = match admitted.await {
            Err(error) if is_new && (error.is::<KeyRefused>() || error.is::<WrongLine>()) => {
                self.place.undo_join()?;
                return Err(error);
            }
            Err(error) if error.is::<WasRemoved>() => {
                console.print_error(error)?;
                return self.place.must_be_free().map(|()| FAILED);
            }
            admitted => admitted?,
        };
        let (bind, was_server) = (shown(&membership.reach), membership.role == Role::Server);
        membership.is_joining = false;
        self.place.write(&membership)?;
        match admission {
            Admission::Waiting(text) => console.print(text)?,
            Admission::Open | Admission::Member(client::Role::Server) if was_server => {
                wait_until_server(&api).await?;
                console.print(format_args!(
                    "This host is a server of the cluster again, at {bind}."
                ))?;
            }
            Admission::Open => return self.take_role(&api, membership, console).await,
            Admission::Member(client::Role::Server) => {
                self.become_server(membership, console).await?;
            }
            Admission::Member(client::Role::Agent) => {
                console.print(format_args!("This host is a member of the cluster, at {bind}."))?;
            }
        }
        traffic::check_after_join(&self.place, &api).await.map(|()| DONE)
    }

    async fn become_server(
        &self,
        mut membership: Membership,
        console: &mut Console<'_>,
    ) -> Result<Api> {
        membership.role = Role::Server;
        self.place.write(&membership)?;
        start_service()?;
        let api = self.place.wait_for_leader().await?;
        let (servers, bind) = (wait_until_server(&api).await?, shown(&membership.reach));
        console.print(format_args!("This host is a server of the cluster, at {bind}."))?;
        if servers < FIRST_SERVERS {
            console.print("With a third server, the cluster survives the loss of any one.")?;
        }
        Ok(api)
    }

    /// Makes this host, which is a member of a cluster that is not secure, a server if that needs one.
    async fn take_role(
        &self,
        api: &Api,
        membership: Membership,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let bind = shown(&membership.reach);
        let lock = if self.agent_only { None } else { take_lock(api).await? };
        if let Some(session) = lock {
            release(&self.become_server(membership, console).await?, &session).await?;
        } else {
            console.print(format_args!("This host is a member of the cluster, at {bind}."))?;
        }
        Ok(DONE)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;
    use std::process::Command;

    use config::Config;

    use crate::table::COMMANDS;

    /// The kernel may lack WireGuard.
    const PLAIN: &str = "-traffic=false";
    const TOKEN: &str = "10.99.0.1,dc1,WbL6oaTPom+7RG7Q/INbJWKy09OLar/Hf2SuOAdoQE4=";

    #[test]
    fn the_configuration_is_written_and_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let folder = format!("-config-dir={}", dir.path().display());
        std::fs::write(dir.path().join("a.hcl"), "data_dir = \"/x\"\nnode_name = \"n\"").unwrap();
        let flags = [folder.as_str(), "-no-start", "-bind=127.0.0.1"];
        let create =
            ["cluster", "create", flags[0], flags[1], flags[2], "-datacenter=north", PLAIN];
        let (code, first) = COMMANDS.run_alone(&create);
        assert_eq!(code, 0, "{first}");
        let file = dir.path().join("cluster.hcl");
        assert_eq!(std::fs::metadata(&file).unwrap().mode() & 0o777, 0o640);
        let config = Config::load(std::slice::from_ref(&folder)).unwrap();
        assert!(config.server && config.expect() == 1 && config.datacenter == "north");
        let (code, token) = COMMANDS.run_alone(&["cluster", "token", &folder]);
        assert_eq!((code, first.contains(&token)), (0, true), "{first}\n{token}");
        for (flag, expected) in [("-advertise", 1), ("-bind", 0)] {
            let (code, text) =
                COMMANDS.run_alone(&["cluster", "token", &folder, &format!("{flag}=192.0.2.1")]);
            assert_eq!((code, text.contains(flag)), (expected, true), "{text}");
            assert_eq!(text.contains(&token), expected == 0, "{text}");
        }
        let (code, again) = COMMANDS.run_alone(&create);
        assert_eq!((code, again.contains("set up for a cluster already")), (1, true), "{again}");
        let (code, text) =
            COMMANDS.run_alone(&["cluster", "join", flags[0], flags[1], flags[2], TOKEN]);
        assert_eq!((code, text.contains("key of this host differs")), (1, true), "{text}");

        std::fs::remove_file(&file).unwrap();
        let (code, text) =
            COMMANDS.run_alone(&["cluster", "join", flags[0], flags[1], flags[2], TOKEN]);
        assert_eq!(code, 0, "{text}");
        let config = Config::load(std::slice::from_ref(&folder)).unwrap();
        assert_eq!((config.server, config.retry_join), (false, vec!["10.99.0.1".to_owned()]));

        let of_another_member = TOKEN.replace("10.99.0.1", "10.99.0.2");
        let (code, text) = COMMANDS.run_alone(&[
            "cluster",
            "join",
            flags[0],
            flags[1],
            flags[2],
            &of_another_member,
        ]);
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
        let (code, text) = COMMANDS.run_alone(&[
            "cluster",
            "create",
            &folder,
            "-no-start",
            "-bind=127.0.0.1",
            PLAIN,
        ]);
        assert_eq!(code, 0, "{text}");
        let first = Config::load(std::slice::from_ref(&folder)).unwrap().encrypt.key.unwrap();
        let (_, text) = COMMANDS.run_alone(&["cluster", "token", &folder]);
        assert!(text.contains(&first), "{text}");
        assert!(!data.exists(), "the agent creates its files itself");

        let second = "WbL6oaTPom+7RG7Q/INbJWKy09OLar/Hf2SuOAdoQE4=";
        std::fs::create_dir_all(data.join("serf")).unwrap();
        let keys = serde_json::json!([second, first]).to_string();
        std::fs::write(data.join("serf/local.keyring"), keys).unwrap();
        let (code, text) = COMMANDS.run_alone(&["cluster", "token", &folder]);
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
            let create = ["cluster", "create", &folder, "-no-start", "-bind=127.0.0.1", PLAIN];
            assert_eq!(COMMANDS.run_alone(&create).0, 0);
            if has_data {
                std::fs::create_dir_all(data.join("raft")).unwrap();
            }
            let (_, refusal) = COMMANDS.run_alone(&create);
            assert!(refusal.contains("This host is a server."), "{refusal}");
            let line = refusal.lines().find(|line| line.starts_with("  ")).unwrap();
            assert!(Command::new("sh").args(["-c", line]).status().unwrap().success(), "{line}");
            assert_eq!(COMMANDS.run_alone(&create).0, 0, "{line}");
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
        let (code, text) = COMMANDS.run_alone(&[
            "cluster",
            "join",
            &folder,
            "-no-start",
            "-bind=127.0.0.1",
            TOKEN,
        ]);
        assert_eq!((code, text.contains("data of another cluster")), (1, true), "{text}");
    }
}
