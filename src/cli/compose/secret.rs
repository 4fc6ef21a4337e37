//! `secret set`, `get`, `ls`, `cp`, `rm` and `guard`. They need no deployed project, and with `-p` no file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use base::environment::all_variables;
use base::time::random;
use cli_base::columns::{row, shown, table};
use cli_base::console::{Console, DONE};
use deploy::Fleet;
use fleet_types::api::Activity;
use fleet_types::deployed_secrets::{SecretListing, SecretUsers};
use fleet_types::secrets::{
    self, DEFAULT_FILE, SecretChange, SecretOutcome, VALUE_BYTES_MAX, is_reserved,
};
use jiff::Timestamp;
use serde_json::json;

use super::format::TableOrJson;
use super::invocation::Invocation;
use super::terminal::read_hidden_line;

/// Manages the project's secrets.
///
/// They fill the variables of its files, and its secrets and configs with "external: true". A change counts from the
/// next "up".
#[derive(Debug, clap::Args)]
pub(super) struct Secret {
    /// Name of the project; by default that of the Compose file here.
    #[arg(short, long = "project", global = true, value_name = "name")]
    pub(super) project: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    #[command(alias = "copy")]
    Cp(Cp),
    Get(Get),
    Guard(Guard),
    Ls(Ls),
    #[command(alias = "remove")]
    Rm(Rm),
    Set(Set),
}

/// Copies secrets to another project.
///
/// If the target has another value for one of them, nothing is copied. The source keeps its secrets.
#[derive(Debug, clap::Args)]
struct Cp {
    /// The project that has the secrets; by default this one.
    #[arg(long, value_name = "project", required_unless_present = "to")]
    from: Option<String>,
    /// The project that gets them; by default this one.
    #[arg(long, value_name = "project")]
    to: Option<String>,
    /// Replace the values that the target has.
    #[arg(long)]
    force: bool,
    /// The secrets; by default all.
    #[arg(value_name = "name")]
    names: Vec<String>,
}

/// Prints a secret's value.
///
/// It prints the stored bytes, and adds a line end only at a terminal. The server logs who has asked.
#[derive(Debug, clap::Args)]
struct Get {
    #[arg(value_name = "name")]
    name: String,
}

/// Keeps "up" from emptying variables.
///
/// It shows or sets whether "up" stops before it empties a variable, or gives it the file's default. The guard is on unless
/// you turn it off. The setting applies to all projects.
#[derive(Debug, clap::Args)]
struct Guard {
    #[arg(value_name = "on|off", value_parser = ["on", "off"], hide_possible_values = true)]
    state: Option<String>,
}

/// Lists the secrets without their values.
///
/// DEPLOYED is "yes" if all services that use a secret have its stored value. Otherwise it names those that have another
/// value, or says "unused". A warning names each removed secret that a service still has.
#[derive(Debug, clap::Args)]
struct Ls {
    /// With json, each line is an object.
    #[arg(long, value_name = "format", default_value = "table")]
    format: TableOrJson,
}

/// Removes secrets.
///
/// Running containers and earlier versions keep their values.
#[derive(Debug, clap::Args)]
struct Rm {
    #[arg(value_name = "name", required = true)]
    names: Vec<String>,
}

/// Adds or replaces a secret.
///
/// Its value comes from standard input, so that no list of processes shows it.
#[derive(Debug, clap::Args)]
struct Set {
    /// Make up a value of 48 hexadecimal digits, which is not shown.
    #[arg(long, conflicts_with = "from_env_file")]
    generate: bool,
    /// Take the variables of this file, or only the named ones; - is standard input, whose variables are added to no `env_file`.
    #[arg(long, value_name = "path")]
    from_env_file: Option<PathBuf>,
    #[arg(value_name = "name", required_unless_present = "from_env_file")]
    names: Vec<String>,
}

impl Secret {
    pub(super) fn changes(&self) -> bool {
        !matches!(
            self.command,
            Command::Get(_) | Command::Ls(_) | Command::Guard(Guard { state: None })
        )
    }

    pub(super) async fn run(
        self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<u8> {
        let set = match self.command {
            Command::Cp(cp) => return cp.run(invocation, console).await,
            Command::Get(get) => return get.run(invocation, console).await,
            Command::Guard(guard) => return guard.run(invocation, console).await,
            Command::Ls(ls) => return ls.run(invocation, console).await,
            Command::Rm(Rm { names }) => {
                let change = SecretChange::Remove(names.into_iter().collect());
                return send(&invocation.project_name()?, &change, invocation, console).await;
            }
            Command::Set(set) => set,
        };

        // Nobody should type a value for a project that can't be found.
        let project = invocation.project_name()?;
        if set.generate {
            // The old value may exist nowhere else, and data may be encrypted with it.
            let stored = invocation.fleet()?.secrets(&project, false).await?.secrets;
            if let Some(name) = set.names.iter().find(|name| stored.contains_key(*name)) {
                bail!(
                    "The secret {} exists, so nothing was generated. To replace it, first remove it with \"portolan secret rm\"",
                    shown(name)
                );
            }
        }
        send(&project, &SecretChange::Set(set.secrets(invocation, console)?), invocation, console)
            .await
    }
}

async fn send(
    project: &str,
    change: &SecretChange,
    invocation: &Invocation,
    console: &mut Console<'_>,
) -> Result<u8> {
    let outcomes = invocation.fleet()?.change_secrets(project, change).await?;
    for (name, outcome) in &outcomes {
        let verb = match outcome {
            SecretOutcome::Added => "Added",
            SecretOutcome::Replaced => "Replaced",
            SecretOutcome::Unchanged => "Kept",
            SecretOutcome::Removed => "Removed",
        };
        console.print(format_args!("{verb} the secret {} of {project}.", shown(name)))?;
    }

    if outcomes.values().any(|outcome| *outcome != SecretOutcome::Unchanged) {
        console.print("This counts from the next \"portolan compose up\".")?;
    }
    Ok(DONE)
}

/// Fetches secrets with their values, all of them if `names` is empty, and lets the server log that.
async fn fetch(
    project: &str,
    names: &[String],
    command: &str,
    fleet: &Fleet,
) -> Result<BTreeMap<String, secrets::Secret>> {
    let mut all = fleet.secrets(project, true).await?.secrets;
    let list = format!("\"portolan secret ls -p {}\" lists them", shown(project));
    if let Some(missing) = names.iter().find(|name| !all.contains_key(*name)) {
        bail!("The project {} has no secret {}; {list}", shown(project), shown(missing));
    } else if all.is_empty() {
        bail!("The project {} has no secrets", shown(project));
    }
    all.retain(|name, _| names.is_empty() || names.contains(name));

    let subject = all.keys().cloned().collect::<Vec<_>>().join(" ");
    fleet.announce(project, &Activity { command: command.to_owned(), subject }).await?;
    Ok(all)
}

impl Get {
    async fn run(self, invocation: &Invocation, console: &mut Console<'_>) -> Result<u8> {
        let project = invocation.project_name()?;
        let found = fetch(&project, &[self.name], "secret get", &invocation.fleet()?).await?;
        for secret in found.into_values() {
            console.out.write_all(&secret.value)?;
            if io::stdout().is_terminal() && !secret.value.ends_with(b"\n") {
                console.print("")?;
            }
        }
        console.flush().map(|()| DONE)
    }
}

impl Cp {
    async fn run(self, invocation: &Invocation, console: &mut Console<'_>) -> Result<u8> {
        let from = project_or_present(self.from, invocation)?;
        let to = project_or_present(self.to, invocation)?;
        if from == to {
            bail!("The source and the target are both {}; name another project", shown(&from));
        }

        let fleet = invocation.fleet()?;
        let copied = fetch(&from, &self.names, "secret cp", &fleet).await?;
        if self.force {
            return send(&to, &SecretChange::Set(copied), invocation, console).await;
        }

        // The server checks this again, in case a colleague sets one of them at the same moment.
        let taken = fleet.secrets(&to, true).await?.differing(&copied);
        if !taken.is_empty() {
            bail!(
                "Nothing was copied, because {} has other values for these secrets: {}. Name the secrets to copy, or replace these with --force",
                shown(&to),
                shown(&taken.join(", "))
            );
        } else if fleet.secret_listing(&to).await?.users.is_none() {
            bail!("This needs a later release on the servers; finish the upgrade first");
        }
        send(&to, &SecretChange::Add(copied), invocation, console).await
    }
}

/// Checks the name of a project as `-p` does. Without one, returns that of the command.
fn project_or_present(name: Option<String>, invocation: &Invocation) -> Result<String> {
    let mut options = invocation.options(&[])?;
    options.project_name = name.or(options.project_name);
    Ok(compose::project_name(&options)?)
}

impl Guard {
    async fn run(self, invocation: &Invocation, console: &mut Console<'_>) -> Result<u8> {
        let fleet = invocation.fleet()?;
        let mut options = fleet.options(None).await?;
        if options.guards_variables.is_none() {
            bail!("The guard needs a later release on the servers; finish the upgrade first");
        }
        if let Some(state) = self.state {
            options.guards_variables = Some(state == "on");
            options = fleet.options(Some(options)).await?;
        }

        console.print(if options.guards_variables == Some(true) {
            "The guard is on: \"up\" stops before it empties a variable of a running service."
        } else {
            "The guard is off: \"up\" only warns when it empties a variable of a running service."
        })?;
        Ok(DONE)
    }
}

impl Ls {
    async fn run(self, invocation: &Invocation, console: &mut Console<'_>) -> Result<u8> {
        let SecretListing { secrets, mut users } =
            invocation.fleet()?.secret_listing(&invocation.project_name()?).await?;
        let mut rows = vec![row(["NAME", "CHANGED", "BY", "FILE", "DEPLOYED"])];
        for (name, secrets::Secret { changed_at, author, file, .. }) in &secrets {
            let changed = Timestamp::from_second((*changed_at).try_into().unwrap_or_default());
            let changed = changed.unwrap_or_default().to_string();
            let users = users.as_mut().map(|all| all.remove(name).unwrap_or_default());
            if self.format == TableOrJson::Json {
                console.print(json!({
                    "Name": name,
                    "ChangedAt": changed,
                    "Author": author,
                    "File": file,
                    "Deployed": users.as_ref().map(is_deployed),
                    "CurrentServices": users.as_ref().map(|users| &users.current),
                    "OutdatedServices": users.as_ref().map(|users| &users.outdated),
                }))?;
            }
            let file = file.as_deref().unwrap_or("-");
            rows.push(
                [name, &changed, author, file, &deployed(users.as_ref())].map(shown).to_vec(),
            );
        }

        if self.format == TableOrJson::Table {
            console.print(table(&rows))?;
        }
        // Scripts take each line of the list for a stored secret.
        for (name, SecretUsers { outdated, .. }) in users.unwrap_or_default() {
            let services = listed(&outdated);
            let text = format!("{name} was removed, but stays in {services} until the next \"up\"");
            invocation.warn(text, console)?;
        }
        Ok(DONE)
    }
}

fn is_deployed(users: &SecretUsers) -> bool {
    users.outdated.is_empty() && !users.current.is_empty()
}

/// The cell of the column DEPLOYED. A server of an earlier release doesn't know the users.
fn deployed(users: Option<&SecretUsers>) -> String {
    match users {
        None => "unknown".to_owned(),
        Some(users) if is_deployed(users) => "yes".to_owned(),
        Some(users) if users.outdated.is_empty() => "no (unused)".to_owned(),
        Some(users) => format!("not yet in {}", listed(&users.outdated)),
    }
}

fn listed(services: &BTreeSet<String>) -> String {
    services.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

impl Set {
    fn secrets(
        &self,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<BTreeMap<String, secrets::Secret>> {
        // These errors quote no argument, which may be a value.
        let has_value = self.names.iter().any(|name| name.contains('='));
        if has_value || self.names.len() > 1 && !self.generate && self.from_env_file.is_none() {
            bail!(
                "Name one secret, and pass its value on standard input: portolan secret set NAME <FILE"
            );
        }
        if let Some(path) = &self.from_env_file {
            return self.of_env_file(path, invocation, console);
        }

        let mut all = BTreeMap::new();
        for name in &self.names {
            let value = if self.generate { generated() } else { typed(name, console)? };
            all.insert(name.clone(), secrets::Secret { value, ..secrets::Secret::default() });
        }
        Ok(all)
    }

    fn of_env_file(
        &self,
        path: &Path,
        invocation: &Invocation,
        console: &mut Console<'_>,
    ) -> Result<BTreeMap<String, secrets::Secret>> {
        let is_stdin = path == Path::new("-");
        let name = if is_stdin { "standard input".into() } else { path.to_string_lossy() };
        let limit = compose::limits::FILE_BYTES_MAX;
        let bytes = if is_stdin {
            read(io::stdin(), limit)
        } else {
            File::open(path).and_then(|file| read(file, limit))
        };
        let bytes = bytes.with_context(|| format!("Error reading {name}"))?;

        let options = invocation.options(&[])?;
        let formats = formats_of(&whole_path(path, &options), &options);
        let is_raw = formats.iter().flatten().any(|format| format == "raw");
        let mut variables =
            compose::read_env_file(&name, bytes, is_raw, &all_variables().collect())?;
        if let Some(missing) = self.names.iter().find(|name| !variables.contains_key(*name)) {
            bail!("{name} has no variable {}", shown(missing));
        }
        variables.retain(|name, _| self.names.is_empty() || self.names.contains(name));
        for (name, _) in variables.extract_if(.., |name, _| is_reserved(name)) {
            invocation.warn(
                format_args!("{name} is left out, because it chooses the project or its files"),
                console,
            )?;
        }
        if variables.is_empty() {
            bail!("{name} has no variables, so nothing was stored");
        }

        let is_named_by_none = formats.is_some_and(|formats| formats.is_empty());
        // No service reads standard input or a pipe, so their variables reach only the services that name them.
        let file = if is_stdin || path == Path::new("/dev/stdin") || !path.is_file() {
            None
        } else if is_named_by_none && is_variant_of_default(&file_in_project(path, &options)) {
            Some(DEFAULT_FILE.to_owned())
        } else {
            Some(file_in_project(path, &options))
        };
        let secret = |value: String| secrets::Secret {
            value: value.into_bytes(),
            file: file.clone(),
            is_exact: true,
            ..secrets::Secret::default()
        };
        Ok(variables.into_iter().map(|(name, value)| (name, secret(value))).collect())
    }
}

/// Whether a file in the project's folder is named like the `.env` of a stage. One such as `stripe.env` or `payments/.env` must not reach all services that read `.env`.
fn is_variant_of_default(name: &str) -> bool {
    let mut words = name.split(['.', '-', '_']).filter(|word| !word.is_empty());
    words.all(|word| {
        ["env", "live", "local", "prod", "production", "secrets", "stage", "staging"]
            .contains(&word)
    })
}

/// The format of each `env_file` that names this file. `None` if the project can't be loaded, as without its secrets.
fn formats_of(path: &Path, options: &compose::Options) -> Option<Vec<String>> {
    let project = compose::load_outline(options).ok()?;
    let services = project.services.values().chain(project.disabled_services.values());
    let files = services.flat_map(|service| &service.env_file);
    Some(
        files
            .filter(|file| Path::new(&file.path) == path)
            .map(|file| file.format.clone())
            .collect(),
    )
}

fn whole_path(path: &Path, options: &compose::Options) -> PathBuf {
    compose::StoredSecret::path_of(&options.current_dir, path)
}

/// The path by which a service's `env_file` would name the file. A relative one holds in every clone.
fn file_in_project(path: &Path, options: &compose::Options) -> String {
    let folder = compose::project_folder(options).unwrap_or_else(|_| options.current_dir.clone());
    let whole = whole_path(path, options);
    let mut above =
        folder.ancestors().enumerate().filter(|(steps, _)| *steps == 0 || path.is_relative());
    let relative = above.find_map(|(steps, top)| {
        Some(Path::new(&"../".repeat(steps)).join(whole.strip_prefix(top).ok()?))
    });
    relative.unwrap_or(whole).to_string_lossy().into_owned()
}

/// Hexadecimal digits need no escape in a URL, a shell or SQL.
fn generated() -> Vec<u8> {
    format!("{:016x}{:016x}{:016x}", random(), random(), random()).into_bytes()
}

/// Reads a value from standard input. At a terminal, that is one line, which is not shown.
fn typed(name: &str, console: &mut Console<'_>) -> Result<Vec<u8>> {
    let value = if io::stdin().is_terminal() {
        console.print_error(format_args!("The value of {}, which is not shown:", shown(name)))?;
        read_hidden_line()?.into_bytes()
    } else {
        read(io::stdin(), VALUE_BYTES_MAX).context("Error reading standard input")?
    };

    // A program before the pipe that has failed must not wipe the secret.
    if value.trim_ascii().is_empty() {
        bail!("The value is empty, so nothing was stored. \"portolan secret rm\" removes a secret");
    }
    Ok(value)
}

/// Reads one byte more than `limit` at most, so that a longer input is refused and not cut.
fn read(from: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_file_outside_of_the_project_keeps_its_own_path() {
        let options =
            compose::Options { current_dir: "/missing/shop".into(), ..compose::Options::default() };
        for (path, expected) in [
            ("db/../db.env", "db.env"),
            ("../stripe.env", "../stripe.env"),
            ("/etc/db.env", "/etc/db.env"),
        ] {
            assert_eq!(super::file_in_project(std::path::Path::new(path), &options), expected);
        }
    }

    #[test]
    fn only_the_file_of_a_stage_stands_for_the_default_one() {
        for (name, expected) in [
            ("production.env", true),
            (".env.prod", true),
            ("payments/.env", false),
            ("../.env", false),
            ("stripe.env", false),
            (".env.db", false),
        ] {
            assert_eq!(super::is_variant_of_default(name), expected, "{name}");
        }
    }
}
