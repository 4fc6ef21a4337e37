//! The flags that select an agent and authenticate the user.

use anyhow::{Context as _, Result};
use base::admin_socket::find_admin_socket;
use base::encoding::decode_text;
use base::environment::context_environment;
use base::go_format::parse_bool;
use config::{Environment, environment};

use super::api::{Api, Login};
use super::folder::{check_deployed_context, is_overridden, project_context};
use super::remote::{Cluster, Contexts};
use crate::api::agent_self;

/// The address of the agent if nothing names one, and this user can open no admin socket.
const ADDRESS_DEFAULT: &str = "127.0.0.1:8500";

/// The flags of commands that are about the agent itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub struct Target {
    /// Address of the agent: host:port, a URL, unix:///path or ssh://user@server; also
    /// `PORTOLAN_HOST` and `CONSUL_HTTP_ADDR`. By default that of the context, or the admin socket.
    #[arg(long = "http-addr", value_name = "address", help_heading = "HTTP API options")]
    http_addr: Option<String>,
    /// Context to use for this command, from "portolan context ls"; also `PORTOLAN_CONTEXT`.
    #[arg(
        long,
        value_name = "name",
        help_heading = "HTTP API options",
        conflicts_with = "http_addr"
    )]
    pub context: Option<String>,
    /// ACL token; also `CONSUL_HTTP_TOKEN`.
    #[arg(long, value_name = "value", help_heading = "HTTP API options")]
    token: Option<String>,
    /// File with the ACL token; also `CONSUL_HTTP_TOKEN_FILE`.
    #[arg(long = "token-file", value_name = "path", help_heading = "HTTP API options")]
    token_file: Option<String>,
    /// File with certificates of authorities to trust; also `CONSUL_CACERT`.
    #[arg(long = "ca-file", value_name = "path", help_heading = "HTTP API options")]
    ca_file: Option<String>,
    /// Folder with certificates of authorities to trust; also `CONSUL_CAPATH`.
    #[arg(long = "ca-path", value_name = "path", help_heading = "HTTP API options")]
    ca_path: Option<String>,
    /// Client certificate, in PEM; also `CONSUL_CLIENT_CERT`.
    #[arg(long = "client-cert", value_name = "path", help_heading = "HTTP API options")]
    client_cert: Option<String>,
    /// Key of the client certificate, in PEM; also `CONSUL_CLIENT_KEY`.
    #[arg(long = "client-key", value_name = "path", help_heading = "HTTP API options")]
    client_key: Option<String>,
    /// Name to expect in the certificate of the agent; also `CONSUL_TLS_SERVER_NAME`.
    #[arg(long = "tls-server-name", value_name = "name", help_heading = "HTTP API options")]
    tls_server_name: Option<String>,
}

/// The flags of commands that are about data of the servers.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Servers {
    #[command(flatten)]
    target: Target,
    /// Datacenter to use; by default that of the agent.
    #[arg(long, value_name = "name", help_heading = "HTTP API options")]
    datacenter: Option<String>,
    /// Let any server answer, even if its data may be older than that of the leader.
    #[arg(long, help_heading = "HTTP API options")]
    stale: bool,
    /// Namespace, an enterprise feature of Consul; sent to the agent unchanged.
    #[arg(long, value_name = "name", help_heading = "HTTP API options")]
    namespace: Option<String>,
}

impl Target {
    /// Creates a client for this agent.
    pub fn open(&self) -> Result<Api> {
        self.open_with(&environment(), &Servers::default(), &self.chosen()?)
    }

    /// Creates a client for a command that combines the agent's data with that of its servers. Fails if the
    /// environment names another datacenter.
    pub async fn open_in_own_datacenter(&self) -> Result<Api> {
        in_own_datacenter(self.open()?, environment().datacenter).await
    }

    /// Creates a client for the agent of this machine, whatever cluster the user works on.
    pub fn open_local(&self) -> Result<Api> {
        self.open_with(&environment(), &Servers::default(), &Cluster::default())
    }

    /// The same target with the `x-context` of a project, unless a flag or a variable overrides that.
    pub fn for_project(&self, options: &compose::Options) -> Result<Self> {
        if is_overridden(self.context.as_deref(), self.http_addr.as_deref()) {
            return Ok(self.clone());
        }
        Ok(Self { context: project_context(options)?, ..self.clone() })
    }

    /// Fails if nothing but the current context chooses the cluster, and the project's folder was deployed to other ones.
    pub fn check_folder(&self, options: &compose::Options) -> Result<()> {
        if is_overridden(self.context.as_deref(), self.http_addr.as_deref()) {
            return Ok(());
        }
        check_deployed_context(options)
    }

    /// Remembers that the project's folder was deployed to this context.
    pub fn remember_folder(&self, options: &compose::Options) -> Result<()> {
        let Some(context) = self.context_name()? else { return Ok(()) };
        let folder = compose::project_folder(options)?.to_string_lossy().into_owned();
        Contexts::load()?.remember_folder(folder, context)
    }

    /// The target of a context.
    pub(super) fn of_context(name: &str) -> Self {
        Self { context: Some(name.to_owned()), ..Self::default() }
    }

    /// How the user knows the cluster, such as `production (ssh://root@h1)`. `None` for the agent of this machine.
    pub fn cluster_name(&self) -> Result<Option<String>> {
        let named = self.http_addr.clone().or(environment().http_addr);
        let is_local = |address: &String| address.starts_with("unix://");
        Ok(self.chosen()?.name().or(named.filter(|address| !is_local(address))))
    }

    /// The name of the context that commands use.
    pub fn context_name(&self) -> Result<Option<String>> {
        Ok(self.chosen()?.context)
    }

    /// Whether commands go to the host of a context, or to one that ssh reaches.
    pub fn is_remote(&self) -> Result<bool> {
        Ok(!self.chosen()?.addresses.is_empty()
            || self.http_addr.as_ref().is_some_and(|it| it.starts_with("ssh://")))
    }

    /// Whether a client that is created now uses this host's admin socket without being told to.
    pub(super) fn finds_admin_socket(&self) -> Result<bool> {
        let is_named = self.http_addr.is_some() || environment().http_addr.is_some();
        Ok(!is_named && self.chosen()?.addresses.is_empty() && find_admin_socket().is_some())
    }

    /// The cluster that the user works on, unless a flag or Consul's variable names an agent.
    fn chosen(&self) -> Result<Cluster> {
        if self.http_addr.as_ref().is_some_and(|address| !address.is_empty()) {
            return Ok(Cluster::default());
        }
        if let Some(name) = &self.context {
            return Cluster::named(name);
        }
        match context_environment().host {
            None if environment().http_addr.is_none() => Cluster::in_use(),
            host => Ok(Cluster::at(host)),
        }
    }

    fn open_with(&self, env: &Environment, servers: &Servers, cluster: &Cluster) -> Result<Api> {
        let either = |flag: &Option<String>, env: &Option<String>| {
            flag.clone().filter(|text| !text.is_empty()).or_else(|| env.clone())
        };
        let login = Login {
            token: self.read_token(env)?,
            basic: env.http_auth.clone(),
            ca_file: either(&self.ca_file, &env.cacert),
            ca_path: either(&self.ca_path, &env.capath),
            client_cert: either(&self.client_cert, &env.client_cert),
            client_key: either(&self.client_key, &env.client_key),
            any_certificate: env.http_ssl_verify.as_deref().and_then(parse_bool) == Some(false),
            server_name: either(&self.tls_server_name, &env.tls_server_name),
            is_batch: false,
        };
        let https = env.http_ssl.as_deref().and_then(parse_bool) == Some(true);
        let address =
            cluster.addresses.first().cloned().or_else(|| either(&self.http_addr, &env.http_addr));
        let admin =
            || Some(format!("unix://{}", find_admin_socket().filter(|_| !https)?.display()));
        let address = address.or_else(admin).unwrap_or_else(|| ADDRESS_DEFAULT.to_owned());
        let address = match address.split_once("://") {
            None if https => format!("https://{address}"),
            _ => address,
        };
        let mut query = Vec::new();
        let mut add = |name: &'static str, value: Option<String>| {
            query.extend(value.map(|value| (name, value)));
        };
        add("dc", either(&servers.datacenter, &env.datacenter));
        add("ns", either(&servers.namespace, &env.namespace));
        add("stale", servers.stale.then(String::new));
        Ok(Api::new(&address, &login, query)?
            .or_any_of(cluster, &login)?
            .announcing(cluster.name()))
    }

    /// The ACL token, from the first of these that is set: the flag, the file that a flag names,
    /// the environment variable, the file that an environment variable names.
    fn read_token(&self, env: &Environment) -> Result<Option<String>> {
        let read = |path: &String| {
            let failed = || format!("Error loading token file {path}");
            let bytes = std::fs::read(path).with_context(failed)?;
            let text = decode_text(bytes).with_context(failed)?;
            Ok(Some(text.trim().to_owned()))
        };
        match (&self.token, &self.token_file, &env.http_token, &env.http_token_file) {
            (Some(token), ..) if !token.is_empty() => Ok(Some(token.clone())),
            (_, Some(path), ..) => read(path),
            (_, _, Some(token), _) => Ok(Some(token.clone())),
            (_, _, _, Some(path)) => read(path),
            _ => Ok(None),
        }
    }
}

impl Servers {
    /// See [`Target::finds_admin_socket`].
    pub fn finds_admin_socket(&self) -> Result<bool> {
        self.target.finds_admin_socket()
    }

    /// Creates a client for a change of the agent itself. The agent would ignore another datacenter, so this fails.
    pub async fn open_in_own_datacenter(&self) -> Result<Api> {
        in_own_datacenter(self.open()?, self.datacenter.clone()).await
    }

    /// Creates a client that sends no token, and so works before the token's file exists.
    pub fn open_anonymously(&self) -> Result<Api> {
        let target = Target { token: None, token_file: None, ..self.target.clone() };
        let env = Environment { http_token: None, http_token_file: None, ..environment() };
        target.open_with(&env, self, &target.chosen()?)
    }

    /// Creates a client that adds these flags to every request.
    pub fn open(&self) -> Result<Api> {
        self.target.open_with(&environment(), self, &self.target.chosen()?)
    }
}

/// Returns `api`, unless `named` is another datacenter than that of its agent.
async fn in_own_datacenter(api: Api, named: Option<String>) -> Result<Api> {
    let Some(named) = named.filter(|name| !name.is_empty()) else { return Ok(api) };
    // This list needs no token, but a server. If the agent is away, the command itself reports that.
    let own = if let Ok(names) = api.get_json::<Vec<String>>("catalog/datacenters", &[]).await {
        names.into_iter().next()
    } else {
        agent_self(&api).await.unwrap_or_default()["Config"]["Datacenter"]
            .as_str()
            .map(str::to_owned)
    };
    if let Some(own) = own.filter(|own| *own != named) {
        anyhow::bail!(
            "This works only in the agent's own datacenter, {own}. Ask an agent of {named}"
        );
    }
    Ok(api)
}

/// The heading in the help texts of the flags that most commands share. The man page lists these
/// flags once.
pub const SHARED_HEADING: &str = "HTTP API options";
