//! Hosts on loopback that are set up with `cluster create` and `cluster join`.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Agent, Reply, Role, command, free_address, within};

pub(super) const LIMIT: Duration = Duration::from_secs(40);
pub(super) const SERVER: &str = "server = true";

/// A token with a policy of its own.
pub(super) struct Token {
    pub(super) policy: String,
    pub(super) accessor: String,
    pub(super) secret: String,
}

/// An agent with its configuration folder.
pub(crate) struct Member {
    pub(crate) agent: Agent,
    pub(crate) config: TempDir,
}

impl Member {
    /// Starts the first server of a new cluster, and waits until it is secure.
    pub(super) async fn create(name: &str) -> Self {
        let quick = r#"autopilot { server_stabilization_time = "1s" }"#;
        let first = Self::prepare(name, &["create"], &[quick]).await.started();
        first.wait_for(&["node", "ls"], "certified").await;
        first
    }

    /// Starts a host with a join line, and waits until a server has confirmed its identity.
    pub(super) async fn join(name: &str, line: &str, fragments: &[&str]) -> Self {
        let member = Self::prepare(name, &["join", line], fragments).await.started();
        member.wait_until_confirmed().await;
        member
    }

    /// Runs `portolan cluster WORDS`, without starting the agent.
    pub(crate) async fn prepare(name: &str, words: &[&str], fragments: &[&str]) -> Self {
        let config = TempDir::with_prefix("portolan-config-").unwrap();
        let agent = Agent::new(name, free_address(), &Role::Client { join: Vec::new() }, fragments);
        let own =
            format!("data_dir = \"{}\"\nleave_on_terminate = false", agent.data_dir().display());
        std::fs::write(config.path().join("own.hcl"), own).unwrap();
        let flags = [
            format!("-config-dir={}", config.path().display()),
            format!("-bind={}", agent.address()),
        ];
        let mut line =
            [&["cluster", words[0], "-no-start", &flags[0], &flags[1]], &words[1..]].concat();
        // The kernel may lack WireGuard. A restored cluster has the setting of its backup.
        if words[0] == "create" && !words.contains(&"-restore") {
            line.push("-traffic=false");
        }
        let (code, text) = command(&line, &[]).await;
        assert_eq!(code, 0, "{text}");
        Self { agent: agent.with_file(&config.path().join("cluster.hcl")), config }
    }

    pub(crate) fn started(mut self) -> Self {
        self.agent.start();
        self
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.agent.data_dir().join("admin.sock")
    }

    /// Runs a command through the admin socket.
    pub(super) async fn admin(&self, words: &[&str]) -> (i32, String) {
        command(words, &[("PORTOLAN_HOST", &format!("unix://{}", self.socket().display()))]).await
    }

    /// Like [`Self::admin`], for a command that must succeed.
    pub(crate) async fn run(&self, words: &[&str]) -> String {
        let (code, text) = self.admin(words).await;
        assert_eq!(code, 0, "{words:?}: {text}");
        text
    }

    /// Runs a command through the open port.
    pub(super) async fn open(&self, words: &[&str]) -> (i32, String) {
        command(words, &[("CONSUL_HTTP_ADDR", &self.agent.http().address().to_string())]).await
    }

    /// Repeats a command through the admin socket until it prints the text. Returns its exit code.
    pub(crate) async fn wait_for(&self, words: &[&str], text: &str) -> i32 {
        let probe = || async { Some(self.admin(words).await).filter(|(_, it)| it.contains(text)) };
        match within(LIMIT, probe).await {
            Some((code, _)) => code,
            None => panic!("{words:?} does not print {text:?}: {}", self.admin(words).await.1),
        }
    }

    /// Sends a request through the admin socket, and returns the JSON of its answer.
    pub(super) async fn ask(&self, method: &str, path: &str, body: &Value) -> Value {
        let client = base::http_client::builder().unix_socket(self.socket()).build().unwrap();
        let request = client.request(method.parse().unwrap(), format!("http://localhost{path}"));
        let answer = request.body(body.to_string()).send().await.unwrap();
        let (status, text) = (answer.status(), answer.text().await.unwrap());
        assert_eq!(status, 200, "{method} {path}: {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// Makes a policy with this name and these rules, and a token that has it.
    pub(super) async fn token(&self, name: &str, rules: &str) -> Token {
        let policy =
            self.ask("PUT", "/v1/acl/policy", &json!({"Name": name, "Rules": rules})).await;
        let token = self.ask("PUT", "/v1/acl/token", &json!({"Policies": [{"Name": name}]})).await;
        let [policy, accessor, secret] = [&policy["ID"], &token["AccessorID"], &token["SecretID"]]
            .map(|it| it.as_str().unwrap().to_owned());
        Token { policy, accessor, secret }
    }

    /// Sends a request with a token to the open port. An empty token is none.
    pub(super) async fn send(&self, token: &str, method: &str, path: &str, body: &str) -> Reply {
        self.agent.http().send(method, path, &[("X-Consul-Token", token)], body).await.unwrap()
    }

    /// Waits until this agent refuses what no rule allows.
    pub(super) async fn wait_for_deny(&self) {
        let denies = || async {
            (self.send("", "GET", "/v1/agent/self", "").await.status == 403).then_some(())
        };
        assert!(within(LIMIT, denies).await.is_some(), "{} needs no token", self.agent.name());
    }

    pub(super) async fn wait_until_confirmed(&self) {
        let is_confirmed = || async {
            let own = self.agent.http().try_get("/v1/agent/self").await.ok()?;
            (own.status == 200 && own.json()["Identity"]["Confirmed"] == true).then_some(())
        };
        let confirmed = within(LIMIT, is_confirmed).await;
        assert!(confirmed.is_some(), "no identity: {}", self.admin(&["status"]).await.1);
    }

    /// The word that follows `cluster join` in what `cluster token` prints with these flags.
    pub(super) async fn line_with(&self, flags: &[&str]) -> String {
        let folder = format!("-config-dir={}", self.config.path().display());
        let socket = format!("-http-addr=unix://{}", self.socket().display());
        let text = self.run(&[&["cluster", "token", &folder, &socket], flags].concat()).await;
        let (_, rest) = text.split_once("portolan cluster join ").expect(&text);
        rest.split_whitespace().next().unwrap().to_owned()
    }

    pub(super) async fn line(&self) -> String {
        self.line_with(&[]).await
    }

    /// Waits until `node ls` has exactly these rows of name, role and place in Raft, with the leader as
    /// a voter.
    pub(super) async fn wait_for_hosts(&self, expected: &[&str]) {
        let rows = || async {
            let listed = self.admin(&["node", "ls", "-json"]).await.1;
            let hosts: Vec<Value> = serde_json::from_str(&listed).unwrap_or_default();
            let row = |host: &Value| {
                let cells = ["Name", "Role", "Raft"].map(|key| host[key].as_str().unwrap_or("-"));
                cells.join(" ").replace("leader", "voter")
            };
            hosts.iter().map(row).collect::<Vec<_>>()
        };
        within(LIMIT, || async { (rows().await == expected).then_some(()) }).await;
        assert_eq!(rows().await, expected);
    }
}

/// The line that an earlier version prints, which has no join secret.
pub(super) fn without_secret(line: &str) -> &str {
    line.rsplit_once(',').unwrap().0
}

pub(super) fn gossip_key(line: &str) -> &str {
    line.split(',').nth(2).unwrap()
}
