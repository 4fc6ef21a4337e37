//! Starts named datacenters, and connects them with the commands that an operator would use.

use std::net::Ipv4Addr;
use std::time::Duration;

use serde_json::json;

use crate::harness::{Agent, Cluster, Http, MANAGEMENT_TOKEN, Role, command, free_address, until};

/// How long a test waits for anything that it doesn't measure.
pub(crate) const LIMIT: Duration = Duration::from_mins(1);

/// One datacenter. Dropping it kills its servers.
///
/// Its requests and commands carry [`MANAGEMENT_TOKEN`] if a fragment of its configuration has that token.
pub(crate) struct Site {
    pub(crate) name: String,
    /// The servers of `dc1` are named `dc1-s1`, `dc1-s2` and so on.
    pub(crate) cluster: Cluster,
}

impl Site {
    /// Starts one server with extra fragments of configuration (HCL), and waits until it accepts writes.
    pub(crate) async fn start(name: &str, fragments: &[&str]) -> Self {
        Self::prepare(name, 1, fragments).started().await
    }

    /// Prepares `count` servers without starting them.
    pub(crate) fn prepare(name: &str, count: usize, fragments: &[&str]) -> Self {
        let join: Vec<Ipv4Addr> = (0..count).map(|_| free_address()).collect();
        let role = Role::Server { expect: count, join: join.clone() };
        let server = |(address, number): (Ipv4Addr, u8)| {
            Agent::new(&format!("{name}-s{number}"), address, &role, fragments)
        };
        Self::of(name, join.into_iter().zip(1..).map(server).collect())
    }

    /// Makes a datacenter of servers that haven't started yet.
    pub(crate) fn of(name: &str, servers: Vec<Agent>) -> Self {
        let servers = servers.into_iter().map(|server| in_datacenter(server, name)).collect();
        Self { name: name.to_owned(), cluster: Cluster { servers } }
    }

    /// Starts the prepared servers, and waits until they accept writes.
    pub(crate) async fn started(mut self) -> Self {
        self.restart().await;
        self
    }

    /// Starts the servers that don't run, with their data, and waits until all accept writes.
    pub(crate) async fn restart(&mut self) {
        self.launch().await;
        for server in &mut self.cluster.servers {
            server.wait_until_ready().await;
        }
        self.cluster.wait_for_voters().await;
    }

    /// Starts the servers that don't run, and waits only for a leader, which needs no token.
    pub(crate) async fn launch(&mut self) {
        for server in self.cluster.servers.iter_mut().filter(|server| !server.is_running()) {
            server.start();
        }
        self.cluster.leader().await;
    }

    /// Kills all servers.
    pub(crate) async fn kill(&mut self) {
        for server in self.cluster.servers.iter_mut().filter(|server| server.is_running()) {
            server.kill().await;
        }
    }

    /// Starts an agent without a server in this datacenter, and waits for it.
    pub(crate) async fn agent(&self, name: &str, fragments: &[&str]) -> Agent {
        let role = Role::Client { join: self.cluster.addresses() };
        let mut agent =
            in_datacenter(Agent::new(name, free_address(), &role, fragments), &self.name);
        agent.start();
        agent.wait_until_ready().await;
        agent
    }

    /// The first server that runs.
    pub(crate) fn server(&self) -> &Agent {
        self.cluster.servers.iter().find(|server| server.is_running()).expect("a server runs")
    }

    /// A client of [`Site::server`].
    pub(crate) fn http(&self) -> Http {
        self.server().http()
    }

    /// Runs the command line against [`Site::server`]. Returns its exit code and all that it has printed.
    /// The commands below `datacenter` use the admin socket, and the others the HTTP port.
    pub(crate) async fn command(&self, words: &[&str]) -> (i32, String) {
        if words.first() == Some(&"datacenter") {
            let socket = format!("unix://{}/admin.sock", self.server().data_dir().display());
            return command(words, &[("CONSUL_HTTP_ADDR", &socket)]).await;
        }
        self.server().command(words).await
    }

    /// Runs a command that must succeed.
    pub(crate) async fn run(&self, words: &[&str]) -> String {
        let (code, text) = self.command(words).await;
        assert_eq!(code, 0, "{words:?} in {}: {text}", self.name);
        text
    }

    /// Runs `join -wan`, and waits until requests pass in both directions.
    pub(crate) async fn join_wan(&self, other: &Self) {
        self.run(&["join", "-wan", &other.server().address().to_string()]).await;
        self.wait_until_reaches(&other.name).await;
        other.wait_until_reaches(&self.name).await;
    }

    /// Returns the argument for `datacenter link` at another site.
    pub(crate) async fn invite(&self) -> String {
        self.invite_with(&[]).await
    }

    /// The same with arguments, such as the name of the guest.
    pub(crate) async fn invite_with(&self, arguments: &[&str]) -> String {
        let text = self.run(&[&["datacenter", "invite"][..], arguments].concat()).await;
        let line = text.lines().find_map(|line| line.strip_prefix("portolan datacenter link "));
        line.unwrap_or_else(|| panic!("no invitation in: {text}")).to_owned()
    }

    /// Links this site with an invitation of the other, and waits until requests pass in both directions.
    pub(crate) async fn link(&self, inviter: &Self) {
        self.run(&["datacenter", "link", &inviter.invite_with(&[&self.name]).await]).await;
        self.wait_until_reaches(&inviter.name).await;
        inviter.wait_until_reaches(&self.name).await;
    }

    /// Waits until each running server can read the leader of that datacenter.
    pub(crate) async fn wait_until_reaches(&self, datacenter: &str) {
        let path = format!("/v1/status/leader?dc={datacenter}");
        for server in self.cluster.servers.iter().filter(|server| server.is_running()) {
            let http = server.http().with_token(None);
            let probe = || async {
                let reply = http.try_get(&path).await.ok()?;
                (reply.status == 200 && reply.text().contains(":8300")).then_some(())
            };
            until(&format!("{} reaches {datacenter}", server.name()), LIMIT, probe).await;
        }
    }

    /// Registers an instance on port 80 of the external node `SERVICE-DATACENTER`, with a check in this status.
    pub(crate) async fn register(&self, service: &str, address: &str, status: &str) {
        let registration = json!({
            "Node": format!("{service}-{}", self.name),
            "Address": address,
            "Service": {"Service": service, "Port": 80},
            "Check": {"Name": service, "ServiceID": service, "Status": status},
        });
        self.http().put_ok("/v1/catalog/register", &registration.to_string()).await;
    }
}

fn in_datacenter(agent: Agent, name: &str) -> Agent {
    let token = agent.is_configured_with(MANAGEMENT_TOKEN).then_some(MANAGEMENT_TOKEN);
    agent.with_fragment(&format!("datacenter = \"{name}\"")).with_token(token)
}
