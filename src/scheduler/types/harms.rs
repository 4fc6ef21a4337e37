//! What a command would do to production by accident, and the one way to confirm it (pure).
//!
//! An old clone, a missing `.env` or a variable of the shell makes a valid deployment that nobody has meant. Whoever notices
//! such an effect adds it to [`Harms`], under a name: that of the variable, the key or the path. [`Harms::check`] then refuses
//! the command, unless `--accept` has each name. A server checks what follows from its records, and the command line what only
//! the files show.
//!
//! `--yes` confirms none of this. Scripts pass it on each run, and would so agree to all future accidents too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Maximum number of names, and of the subjects of each, that a sentence has.
const NAMED_MAX: usize = 10;

/// A kind of accident.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Harm {
    /// A variable loses its value.
    EmptiedVariable,
    /// A variable gets the file's default in place of its value.
    DefaultedVariable,
    /// The sender's shell or `--env-file` replaces a stored secret.
    OverriddenSecret,
    /// A local value follows a secret that was removed, or that no longer reaches the service.
    LostSecret,
    /// A service gets a secret that was stored for the `env_file` of another one.
    ForeignSecret,
    /// A project takes over the volumes of another one, without its value of a secret.
    LeftSecret,
    /// A rollback brings back an older value of a secret.
    OlderSecret,
    /// A rollback brings back an older certificate, file with secrets, or list of users.
    OlderCredentials,
    /// Another folder than that of the last `up` replaces a certificate, a file with secrets, or a list of users.
    ReplacedCredentials,
    /// A service loses `x-backup` or `x-singleton`.
    DroppedKey,
    /// A route loses a key that protects it.
    OpenedRoute,
    /// Several replicas of a database write to one volume or folder.
    SharedData,
    /// A project begins to use a volume on which another one runs.
    TakenVolume,
    /// A project begins to use a volume that it has never had, on a host that is not its home.
    StrayVolume,
    /// A key resembles one of Portolan's, and has no effect.
    MisspeltKey,
    /// A writable bind mount has changed both on the sender's machine and on the home host.
    UnsentEdit,
    /// The edit of a writable bind mount deletes files on the home host.
    DeletedFiles,
}

impl Harm {
    /// Whether `secret guard` switches its refusal.
    pub fn concerns_variables(self) -> bool {
        matches!(self, Self::EmptiedVariable | Self::DefaultedVariable)
    }

    /// What happens. The names follow.
    fn effect(self) -> &'static str {
        match self {
            Self::EmptiedVariable => {
                "this would empty variables that have had a value, because they are empty or not set here"
            }
            Self::DefaultedVariable => {
                "these variables have had a value, and would get the file's default"
            }
            Self::OverriddenSecret => "the shell or --env-file would replace these stored secrets",
            Self::LostSecret => "these variables were secrets, and would get a local value",
            Self::ForeignSecret => {
                "these secrets were stored for an env_file, and would reach a service that doesn't read it"
            }
            Self::LeftSecret => {
                "this project would use the volumes of the project in parentheses, without its value of these secrets"
            }
            Self::OlderSecret => "these secrets would go back to an older value",
            Self::OlderCredentials => {
                "these certificates, files with secrets or lists of users would go back to an older version"
            }
            Self::ReplacedCredentials => {
                "these certificates, files with secrets or lists of users have come from another folder, and would be replaced with this folder's"
            }
            Self::StrayVolume => {
                "the host in parentheses has volumes with these names, and this project would take them as its own"
            }
            Self::DroppedKey => "services would lose these keys",
            Self::OpenedRoute => "routes would lose this protection",
            Self::SharedData => {
                "several replicas would write to the same data, which can destroy a database"
            }
            Self::TakenVolume => "the project in parentheses still runs on these volumes",
            Self::MisspeltKey => "these keys have no effect",
            Self::UnsentEdit => {
                "the home host keeps its version of these paths, because it differs from this folder's and containers may \
                 have written it"
            }
            Self::DeletedFiles => {
                "this folder lacks files of these paths, which would be deleted on the home host"
            }
        }
    }

    /// How the user avoids it.
    fn cure(self) -> &'static str {
        match self {
            Self::EmptiedVariable => {
                "To keep a value, set it, or store it with \"portolan secret set\". An empty variable of the shell overrides \
                 that, so unset it. A line of an env_file must be in that file, or be stored with \
                 \"portolan secret set --from-env-file FILE\""
            }
            Self::DefaultedVariable => {
                "To keep a value, set it, or store it with \"portolan secret set\""
            }
            Self::OverriddenSecret => "To keep the stored values, unset these variables",
            Self::LostSecret => {
                "To keep a secret, store it again. To give it to a service with its own env_file, write NAME: ${NAME} \
                 under that service's environment"
            }
            Self::ForeignSecret => "If the service has its own value, rename one of the variables",
            Self::LeftSecret => {
                "If the data needs them, run \"portolan secret cp --from NAME\" for that project"
            }
            Self::OlderSecret | Self::OlderCredentials => {
                "To keep the present ones, deploy the older files with \"up\""
            }
            Self::ReplacedCredentials => {
                "To keep them, copy them into this folder, or deploy from that one"
            }
            Self::StrayVolume => {
                "If they belong to another application, give this project another name"
            }
            Self::DroppedKey | Self::OpenedRoute => "The files may be outdated",
            Self::SharedData => {
                "A named volume with \"x-per-replica: true\" gives each replica its own"
            }
            Self::TakenVolume => {
                "After a rename, first run \"portolan compose -p NAME down\" for that project. To share a volume, declare it as external"
            }
            Self::MisspeltKey => "Correct them, or give your own keys other names",
            Self::UnsentEdit => {
                "To send this folder's version, move the host's away, and run \"up --force-recreate\""
            }
            Self::DeletedFiles => "To keep them, copy them into this folder",
        }
    }
}

/// The names of the harms that a user has confirmed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consent(BTreeSet<String>);

impl Consent {
    /// The name that stands for all. It is for a caller that has shown the warnings of a dry run to its user.
    pub const ALL: &'static str = "*";

    /// Reads names with commas between them.
    pub fn of_list(list: &str) -> Self {
        Self(list.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect())
    }

    /// The form that [`Self::of_list`] reads. `None` if nothing is confirmed.
    pub fn list(&self) -> Option<String> {
        (!self.0.is_empty()).then(|| joined(&self.0, ","))
    }

    /// Whether this name is confirmed. A path may have commas itself.
    pub fn covers(&self, name: &str) -> bool {
        self.0.contains(Self::ALL) || Self::of_list(name).0.is_subset(&self.0)
    }
}

/// The names of one kind of harm, each with the services, routes or places that it affects.
type Subjects = BTreeMap<String, BTreeSet<String>>;

/// The harms of one command. As an error, these are the ones that the user has not confirmed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Harms(BTreeMap<Harm, Subjects>);

impl Harms {
    /// Notes a harm. `name` confirms it, and `subject` says where it happens. Neither may have a value.
    pub fn add(&mut self, harm: Harm, name: &str, subject: &str) {
        let subjects = self.0.entry(harm).or_default().entry(name.to_owned()).or_default();
        subjects.insert(subject.to_owned());
    }

    /// Each harm with its name.
    pub fn names(&self) -> impl Iterator<Item = (Harm, &str)> {
        self.0.iter().flat_map(|(harm, all)| all.keys().map(|name| (*harm, name.as_str())))
    }

    /// Returns a warning for each kind of harm, if all are confirmed.
    ///
    /// # Errors
    ///
    /// The harms for which `is_confirmed` doesn't hold.
    pub fn check(&self, is_confirmed: impl Fn(Harm, &str) -> bool) -> Result<Vec<String>, Self> {
        let mut open = self.clone();
        open.0.retain(|harm, all| {
            all.retain(|name, _| !is_confirmed(*harm, name));
            !all.is_empty()
        });
        if !open.0.is_empty() {
            return Err(open);
        }
        Ok(self.0.iter().map(|(harm, all)| sentence(*harm, all)).collect())
    }
}

impl fmt::Display for Harms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("nothing is deployed")?;
        for (at, (harm, all)) in self.0.iter().enumerate() {
            let start = if at == 0 { ":" } else { ". Also," };
            write!(f, "{start} {}. {}", sentence(*harm, all), harm.cure())?;
        }
        let names: BTreeSet<_> = self.0.values().flat_map(BTreeMap::keys).collect();
        write!(f, ". If you mean it, add \"--accept {}\"", joined(names, ","))
    }
}

impl std::error::Error for Harms {}

/// The effect, followed by a list such as `KEY (web, worker), TOKEN (db)`.
fn sentence(harm: Harm, all: &Subjects) -> String {
    let mut parts = Vec::new();
    for (name, subjects) in all.iter().take(NAMED_MAX) {
        parts.push(format!("{name} ({})", joined(subjects.iter().take(NAMED_MAX), ", ")));
    }
    if all.len() > NAMED_MAX {
        parts.push(format!("and {} more", all.len() - NAMED_MAX));
    }
    format!("{}: {}", harm.effect(), parts.join(", "))
}

fn joined<'a>(names: impl IntoIterator<Item = &'a String>, separator: &str) -> String {
    names.into_iter().map(String::as_str).collect::<Vec<_>>().join(separator)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_harm_needs_its_own_name() {
        let mut harms = Harms::default();
        harms.add(Harm::EmptiedVariable, "KEY", "web");
        harms.add(Harm::DroppedKey, "x-backup", "db");
        let check = |list| harms.check(|_, name| Consent::of_list(list).covers(name));

        for (list, missing) in [("", "KEY,x-backup"), ("OTHER,KEY", "x-backup")] {
            let refusal = check(list).unwrap_err().to_string();
            assert!(refusal.ends_with(&format!("\"--accept {missing}\"")), "{refusal}");
        }
        for list in ["x-backup,KEY", Consent::ALL] {
            let warnings = check(list).unwrap();
            assert!(warnings[0].ends_with("KEY (web)") && warnings[1].ends_with("x-backup (db)"));
        }
    }
}
