//! Finds the credentials for a registry where the Docker client finds them.
//!
//! `DOCKER_AUTH_CONFIG` comes first. Then `config.json` either names a helper program for the registry
//! (`credHelpers`, `credsStore`) or has the credentials itself (`auths`).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use engines::images::{ImageError, printable};
use fleet_types::images::{DOCKER_HUB, Reference};
use fleet_types::template::Credentials;
use nix::unistd::User;
use serde::Deserialize;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::OnceCell;

use crate::client_config::{ClientConfig, ConfigError, entries, objects, text};

/// The key under which `docker login` stores the credentials for Docker Hub.
const HUB_KEY: &str = "https://index.docker.io/v1/";
/// A helper may ask for a passphrase, or call a cloud's API.
const HELPER_TIME_MAX: Duration = Duration::from_secs(30);
/// The limit for a helper's answer.
const TEXT_BYTES_MAX: u64 = 1 << 20;
/// The protocol's answer for a registry without credentials.
const NOT_FOUND: &str = "credentials not found in native keychain";

type Answer = Arc<OnceCell<Option<Credentials>>>;

/// The credentials of the user who runs the command. Each registry is looked up once.
pub struct Keychain {
    environment: BTreeMap<String, String>,
    folders: Vec<Folder>,
    answers: parking_lot::Mutex<BTreeMap<String, Answer>>,
}

/// A folder with a `config.json`.
struct Folder {
    path: PathBuf,
    /// The caller of `sudo`, if it is that user's folder.
    owner: Option<User>,
}

impl Folder {
    fn file(&self) -> PathBuf {
        self.path.join("config.json")
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HelperAnswer {
    username: String,
    secret: String,
}

impl Keychain {
    /// Takes the variables of the shell. Those of a project's `.env` must not choose programs to run.
    pub fn new(environment: BTreeMap<String, String>) -> Self {
        let variable = |name: &str| environment.get(name).filter(|value| !value.is_empty());
        let mut folders = Vec::new();
        if let Some(path) = variable("DOCKER_CONFIG") {
            folders.push(Folder { path: path.into(), owner: None });
        } else {
            let user = nix::unistd::geteuid();
            let home = variable("HOME").map(PathBuf::from);
            let home = home.or_else(|| Some(User::from_uid(user).ok()??.dir));
            folders.extend(home.map(|home| Folder { path: home.join(".docker"), owner: None }));
            let caller = variable("SUDO_USER").filter(|_| user.is_root());
            if let Some(caller) = caller.and_then(|name| User::from_name(name).ok()?) {
                folders.push(Folder { path: caller.dir.join(".docker"), owner: Some(caller) });
            }
        }
        Self { environment, folders, answers: parking_lot::Mutex::default() }
    }

    /// The variables of the shell.
    pub(crate) fn environment(&self) -> &BTreeMap<String, String> {
        &self.environment
    }

    /// The folders with the user's settings for Docker.
    pub(super) fn folders(&self) -> impl Iterator<Item = &Path> {
        self.folders.iter().map(|folder| folder.path.as_path())
    }

    /// The `config.json` in each of them.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        self.folders.iter().map(Folder::file).collect()
    }

    /// The one that a Docker client in this shell reads.
    pub(crate) fn own_file(&self) -> Option<PathBuf> {
        self.folders.first().filter(|folder| folder.owner.is_none()).map(Folder::file)
    }

    /// Returns the credentials for the registry of an image.
    ///
    /// A file or a helper that fails is passed to `warn` and skipped, because most images are public.
    pub(super) async fn get(&self, image: &Reference, warn: &dyn Fn(&str)) -> Option<Credentials> {
        let server = if image.registry == DOCKER_HUB { HUB_KEY } else { &image.registry };
        let answer = Arc::clone(self.answers.lock().entry(server.to_owned()).or_default());
        answer.get_or_init(|| self.search(server, warn)).await.clone()
    }

    async fn search(&self, server: &str, warn: &dyn Fn(&str)) -> Option<Credentials> {
        let checked = |origin: String, result: Result<Option<Credentials>, Problem>| {
            result.unwrap_or_else(|Problem(reason)| {
                warn(&ImageError::Credentials { origin, reason }.to_string());
                None
            })
        };
        let variable = self.environment.get("DOCKER_AUTH_CONFIG").filter(|text| !text.is_empty());
        let mut found = variable.and_then(|text| {
            let config = ClientConfig::parse(text.as_bytes()).map_err(Problem::from);
            let result = config.and_then(|config| stored(&config, server));
            checked("DOCKER_AUTH_CONFIG".to_owned(), result)
        });
        for folder in &self.folders {
            if found.is_none() {
                let file = folder.file();
                let result = self.in_file(&file, folder.owner.as_ref(), server).await;
                found = checked(file.display().to_string(), result);
            }
        }
        found
    }

    async fn in_file(
        &self,
        path: &Path,
        owner: Option<&User>,
        server: &str,
    ) -> Result<Option<Credentials>, Problem> {
        let config = ClientConfig::read(path).await?;
        let helpers =
            entries(&config.fields, "credHelpers", "an object of strings", Value::as_str)?;
        let own_helper = entry_for(&helpers, server).copied();
        let helper = own_helper.or(text(&config.fields, "credsStore")?);
        let Some(helper) = helper.filter(|helper| !helper.is_empty()) else {
            return stored(&config, server);
        };
        let program = format!("docker-credential-{helper}");
        let answer = tokio::time::timeout(HELPER_TIME_MAX, self.ask(&program, owner, server)).await;
        let answer = answer.unwrap_or_else(|_| Err(Problem("it doesn't answer".to_owned())));
        answer.map_err(|Problem(reason)| Problem(format!("{}: {reason}", printable(&program))))
    }

    async fn ask(
        &self,
        program: &str,
        owner: Option<&User>,
        server: &str,
    ) -> Result<Option<Credentials>, Problem> {
        if program.contains('/') {
            return Err(Problem("the name of a helper has no `/`".to_owned()));
        }
        let mut command = tokio::process::Command::new(program);
        command.arg("get").env_clear().envs(&self.environment).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        if let Some(owner) = owner {
            // The helper needs the keys of this user, and must not have the rights of root.
            command.uid(owner.uid.as_raw()).gid(owner.gid.as_raw());
            command.env("HOME", &owner.dir).env("USER", &owner.name);
        }
        let mut child = command.spawn()?;
        if let Some(mut input) = child.stdin.take() {
            // A helper may answer without reading.
            drop(input.write_all(server.as_bytes()).await);
        }
        let mut text = Vec::new();
        if let Some(output) = child.stdout.take() {
            output.take(TEXT_BYTES_MAX).read_to_end(&mut text).await?;
        }
        let status = child.wait().await?;
        if text.trim_ascii() == NOT_FOUND.as_bytes() {
            return Ok(None);
        }
        if !status.success() {
            // Its output may hold a secret, so the message only says how to see it.
            return Err(Problem(format!("{status}; try `echo {server} | {program} get`")));
        }
        let HelperAnswer { username, secret } = serde_json::from_slice(&text)?;
        let base = Credentials { server: server.to_owned(), ..Credentials::default() };
        Ok(match username.as_str() {
            _ if secret.is_empty() => None,
            "<token>" => Some(Credentials { identity_token: secret, ..base }),
            _ => Some(Credentials { username, password: secret, ..base }),
        })
    }
}

impl std::fmt::Debug for Keychain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Keychain").finish_non_exhaustive()
    }
}

/// Why a source of credentials can't be used. The text never quotes that source.
struct Problem(String);

impl From<std::io::Error> for Problem {
    fn from(error: std::io::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<serde_json::Error> for Problem {
    fn from(error: serde_json::Error) -> Self {
        Self(format!("unexpected JSON in line {}, column {}", error.line(), error.column()))
    }
}

impl From<ConfigError> for Problem {
    fn from(error: ConfigError) -> Self {
        Self(error.to_string())
    }
}

/// The credentials that a file has itself.
fn stored(config: &ClientConfig, server: &str) -> Result<Option<Credentials>, Problem> {
    let auths = objects(&config.fields, "auths")?;
    let Some(entry) = entry_for(&auths, server) else { return Ok(None) };
    let mut found = Credentials {
        server: server.to_owned(),
        username: text(entry, "username")?.unwrap_or_default().to_owned(),
        password: text(entry, "password")?.unwrap_or_default().to_owned(),
        identity_token: text(entry, "identitytoken")?.unwrap_or_default().to_owned(),
    };

    if let Some(auth) = text(entry, "auth")? {
        let bytes = base64::engine::general_purpose::STANDARD.decode(auth);
        let decoded = bytes.ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let pair = decoded.as_ref().and_then(|decoded| decoded.split_once(':'));
        let (name, secret) =
            pair.ok_or_else(|| Problem("`auth` is not USER:PASSWORD in base64".to_owned()))?;
        name.clone_into(&mut found.username);
        secret.trim_matches('\0').clone_into(&mut found.password);
    }
    let is_empty = found.password.is_empty() && found.identity_token.is_empty();
    Ok((!is_empty).then_some(found))
}

/// Returns the entry for a registry. Old clients wrote the keys as URLs.
fn entry_for<'a, T>(entries: &'a BTreeMap<&str, T>, server: &str) -> Option<&'a T> {
    fn host(key: &str) -> &str {
        let key = key.split_once("://").map_or(key, |(_, rest)| rest);
        match key.split_once('/').map_or(key, |(host, _)| host) {
            "index.docker.io" | "registry-1.docker.io" => DOCKER_HUB,
            host => host,
        }
    }
    // Docker Desktop keeps the tokens of its own login below the key of Docker Hub.
    let is_meant = |key: &str| host(key) == host(server) && !key.starts_with(HUB_KEY);
    entries.get(server).or_else(|| entries.iter().find(|(key, _)| is_meant(key)).map(|(_, v)| v))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `user:password:token` or `none`, and then the warnings.
    async fn look_up(config: &str, variable: &str, image: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("config.json"), config).unwrap();
        // Bash finds the script `get` in PATH. A script that was just written could be busy for `exec`.
        let helper = folder.path().join("docker-credential-test");
        let script = r#"read -r server; case $server in
            https://index.docker.io/v1/) echo '{"Username":"hub","Secret":"h"}' ;;
            token.example) echo '{"Username":"<token>","Secret":"t"}' ;;
            broken.example) echo hunter2; exit 3 ;;
            *) echo credentials not found in native keychain; exit 1 ;; esac"#;
        std::fs::write(folder.path().join("get"), script).unwrap();
        std::os::unix::fs::symlink("/bin/bash", helper).unwrap();
        let path = folder.path().to_str().unwrap();
        let variables = [("DOCKER_CONFIG", path), ("PATH", path), ("DOCKER_AUTH_CONFIG", variable)];
        let keychain = Keychain::new(variables.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
        let warnings = parking_lot::Mutex::new(String::new());
        let warn = |line: &str| warnings.lock().push_str(&line.replace(path, ""));
        let found = keychain.get(&Reference::parse(image).unwrap(), &warn).await;
        let found = found.map(|c| format!("{}:{}:{}", c.username, c.password, c.identity_token));
        format!("{} {}", found.as_deref().unwrap_or("none"), warnings.lock()).trim().to_owned()
    }

    #[tokio::test]
    async fn credentials_are_found_where_the_docker_client_finds_them() {
        let plain = r#"{"auths": {
            "https://index.docker.io/v1/": {"auth": "YTpiOmM="},
            "https://old.example/v2/": {"username": "o", "password": "p"},
            "r.example:5000": {"auth": "dTo=", "identitytoken": "i"},
            "empty.example": {}}}"#;
        let store = r#"{"credsStore": "test", "credHelpers": {"own.example": ""},
            "auths": {"own.example": {"auth": "YTpi"}, "other.example": {"auth": "YTpi"}}}"#;
        let helpers = r#"{"credsStore": "absent", "credHelpers": {"token.example": "test"}}"#;
        let typed = r#"{"Auths": {"r.example": {"Username": "u", "Password": "p", "auth": null}, "s.example": null}}"#;
        let variable = r#"{"auths": {"docker.io": {"auth": "djp3"}}}"#;
        for (config, variable, image, expected) in [
            (plain, "", "nginx", "a:b:c:"),
            (plain, "", "old.example/a", "o:p:"),
            (plain, "", "r.example:5000/a", "u::i"),
            (plain, "", "r.example/a", "none"),
            (plain, "", "empty.example/a", "none"),
            (plain, variable, "nginx", "v:w:"),
            (plain, variable, "old.example/a", "o:p:"),
            (store, "", "me/app", "hub:h:"),
            (store, "", "own.example/a", "a:b:"),
            (store, "", "other.example/a", "none"),
            (helpers, "", "token.example/a", "::t"),
            (typed, "", "r.example/a", "u:p:"),
            ("", "", "nginx", "none"),
        ] {
            assert_eq!(look_up(config, variable, image).await, expected, "{image} in {config}");
        }
    }

    #[tokio::test]
    async fn a_broken_source_gives_a_warning_without_its_content() {
        for (config, expected) in [
            (r#"{"credsStore": "test"}"#, "docker-credential-test: exit status: 3"),
            (r#"{"credsStore": "absent"}"#, "docker-credential-absent: No such file"),
            (r#"{"credsStore": "../x"}"#, "has no `/`"),
            (r#"{"auths": "hunter2"}"#, "`auths` is not an object of objects"),
            (r#"{"auths": hunter2}"#, "unexpected JSON: expected value at line 1"),
            (r#"{"auths": {"broken.example": {"auth": "hunter2"}}}"#, "base64"),
        ] {
            let answer = look_up(config, "", "broken.example/a").await;
            assert!(answer.starts_with("none can't read") && answer.contains(expected), "{answer}");
            assert!(!answer.contains("hunter2"), "{answer}");
        }
    }
}
