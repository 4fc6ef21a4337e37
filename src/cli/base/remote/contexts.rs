//! The file with a user's contexts, and which of them a command uses.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, bail};
use base::atomic_file::AtomicFile;
use base::encoding::decode_text;
use base::environment::context_environment;
use serde::{Deserialize, Serialize};

use super::learning::Learned;
use super::ssh::Destination;

/// The context that stands for the agent of this machine.
pub(super) const DEFAULT: &str = "default";

pub(super) const NAME_RULE: &str = "A name may have letters, digits and - _ . +";

pub(super) fn is_name(name: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.+".contains(letter);
    !name.is_empty() && name.chars().all(is_allowed)
}

/// The content of the file.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Contexts {
    /// `None` for [`DEFAULT`].
    pub(super) current: Option<String>,
    /// The first address of each context. Earlier releases read only this.
    pub(super) addresses: BTreeMap<String, String>,
    /// All addresses of the contexts that have several.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    servers: BTreeMap<String, Vec<String>>,
    /// How ssh has reached the hosts that were set up from here, by their ids.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) logins: BTreeMap<String, String>,
    /// What each context has learned of its cluster.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) learned: BTreeMap<String, Learned>,
    /// The contexts to which each project's folder was deployed.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    folders: BTreeMap<String, BTreeSet<String>>,
    /// What a later version has added.
    #[serde(flatten)]
    later: serde_json::Map<String, serde_json::Value>,
}

fn file() -> Option<PathBuf> {
    Some(context_environment().config_home?.join("portolan/contexts.json"))
}

impl Contexts {
    /// A user whose settings can't be reached has no contexts, as a service that runs with the `HOME` of
    /// another user.
    pub(crate) fn load() -> Result<Self> {
        let Some(file) = file().filter(|file| file.exists()) else { return Ok(Self::default()) };
        let read = || -> Result<Self> {
            let text = decode_text(std::fs::read(&file)?)?;
            Ok(serde_json::from_str(&text)?)
        };
        read().with_context(|| format!("Error reading {}", file.display()))
    }

    pub(super) fn save(&self) -> Result<()> {
        let file = file().context("There is no place for contexts, because HOME is not set")?;
        let write = || {
            std::fs::create_dir_all(file.parent().ok_or(ErrorKind::NotFound)?)?;
            AtomicFile::new(&file).with_other_writers().write(serde_json::to_vec_pretty(self)?)
        };
        write().with_context(|| format!("Error writing {}", file.display()))
    }

    /// The name of the context in use.
    pub(crate) fn chosen(&self) -> String {
        let named = context_environment().context.or_else(|| self.current.clone());
        named.unwrap_or_else(|| DEFAULT.to_owned())
    }

    /// Whether there is no context but [`DEFAULT`].
    pub(crate) fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.address(name).is_ok()
    }

    /// Whether a name may stand for another cluster than the context in use does.
    pub(crate) fn is_other_than_chosen(&self, name: &str) -> bool {
        let chosen = self.chosen();
        if !self.has(name) {
            // A server has no context for its own cluster.
            return chosen != DEFAULT;
        }

        // A user may have given one cluster two names. Its id doesn't show that, because a restored cluster has the same.
        self.addresses.get(name) != self.addresses.get(&chosen)
    }

    /// The contexts to which a folder was deployed, if the one in use is none of them.
    pub(crate) fn others_of_folder(&self, folder: &str) -> Vec<&str> {
        let known = self.folders.get(folder).into_iter().flatten().filter(|name| self.has(name));
        let known: Vec<_> = known.map(String::as_str).collect();
        if known.iter().all(|name| self.is_other_than_chosen(name)) { known } else { Vec::new() }
    }

    /// Stores that a folder was deployed to a context. With only [`DEFAULT`], there is nothing to confuse.
    pub(crate) fn remember_folder(mut self, folder: String, context: String) -> Result<()> {
        if self.is_empty() || !self.folders.entry(folder).or_default().insert(context) {
            return Ok(());
        }
        // Jobs of CI have a new folder each time.
        self.folders.retain(|folder, _| std::path::Path::new(folder).exists());
        self.save()
    }

    /// The first address of a context; `None` for [`DEFAULT`].
    pub(super) fn address(&self, name: &str) -> Result<Option<&String>> {
        let missing =
            || anyhow!("There is no context {name:?}; \"portolan context ls\" lists them");
        (name != DEFAULT).then(|| self.addresses.get(name).ok_or_else(missing)).transpose()
    }

    /// All addresses that the user has given to a context; none for [`DEFAULT`].
    pub(super) fn servers(&self, name: &str) -> Result<Vec<String>> {
        let first = self.address(name)?;
        // An earlier release may have given the name to another cluster, and kept the list.
        let all = self.servers.get(name).filter(|all| all.first() == first);
        Ok(all.cloned().unwrap_or_else(|| first.into_iter().cloned().collect()))
    }

    pub(super) fn learned(&self, name: &str) -> Learned {
        let learned =
            self.learned.get(name).filter(|own| Some(&own.first) == self.addresses.get(name));
        learned.cloned().unwrap_or_default()
    }

    /// Sets the addresses of a context. Without any, the context is removed.
    pub(super) fn set(&mut self, name: &str, addresses: &[String]) {
        self.addresses.remove(name);
        self.servers.remove(name);
        self.learned.remove(name);
        self.addresses.extend(addresses.first().map(|first| (name.to_owned(), first.clone())));
        if addresses.len() > 1 {
            self.servers.insert(name.to_owned(), addresses.to_vec());
        }
    }
}

/// The cluster that a command goes to. The default is the agent of this machine.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    /// The name of its context, if it has one.
    pub(crate) context: Option<String>,
    /// The addresses of its servers, in the order in which they are tried.
    pub(crate) addresses: Vec<String>,
    /// Those that the user has given.
    pub(crate) given: Vec<String>,
    /// What its servers call it, if the context has learned that.
    pub(crate) id: Option<String>,
}

impl Cluster {
    pub(crate) fn named(name: &str) -> Result<Self> {
        let contexts = Contexts::load()?;
        let (given, learned) = (contexts.servers(name)?, contexts.learned(name));
        let addresses = learned.addresses(&given);
        Ok(Self { context: Some(name.to_owned()), addresses, given, id: learned.cluster })
    }

    /// The cluster at an address that a variable names.
    pub(crate) fn at(address: Option<String>) -> Self {
        let given = Vec::from_iter(address);
        Self { addresses: given.clone(), given, ..Self::default() }
    }

    /// The name of the context, if it learns servers. Only ssh shows a server's admin socket, and needs nothing set up.
    pub(crate) fn learning_context(&self) -> Option<&String> {
        let uses_ssh =
            !self.given.is_empty() && self.given.iter().all(|own| own.starts_with("ssh://"));
        if uses_ssh { self.context.as_ref() } else { None }
    }

    /// The cluster of the context in use.
    pub(crate) fn in_use() -> Result<Self> {
        Self::named(&Contexts::load()?.chosen())
    }

    /// The context with its first address. `None` for the agent of this machine.
    pub(crate) fn name(&self) -> Option<String> {
        let address = self.addresses.first()?;
        Some(self.context.as_ref().map_or(address.clone(), |name| format!("{name} ({address})")))
    }
}

/// The addresses of the context in use; none for the agent of this machine.
pub(crate) fn chosen_addresses() -> Result<Vec<String>> {
    Ok(Cluster::in_use()?.addresses)
}

/// Fails unless a context can have this address.
pub(super) fn check_address(address: &str) -> Result<()> {
    match address.split_once("://") {
        Some(("ssh", destination)) => Destination::parse(destination).map(drop),
        Some(("unix" | "http" | "https", rest)) if !rest.is_empty() && !rest.contains('@') => {
            Ok(())
        }
        _ => bail!(
            "The address must be ssh://[USER@]HOST[:PORT], unix:///PATH, or a URL without a password"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_remembers_its_clusters_when_the_current_context_changes() {
        let mut contexts = Contexts::default();
        for (name, address) in [("prod", "ssh://p"), ("alias", "ssh://p"), ("staging", "ssh://s")] {
            contexts.set(name, &[address.to_owned()]);
        }
        contexts.folders.insert("/shop".to_owned(), ["prod", "removed"].map(str::to_owned).into());

        for (current, folder, expected) in [
            ("staging", "/shop", &["prod"][..]),
            ("staging", "/blog", &[]),
            ("prod", "/shop", &[]),
            ("alias", "/shop", &[]),
        ] {
            contexts.current = Some(current.to_owned());
            assert_eq!(contexts.others_of_folder(folder), expected, "{current} {folder}");
        }
    }

    #[test]
    fn an_earlier_release_can_read_and_replace_a_context_with_several_servers() {
        let (mut contexts, both) = (Contexts::default(), ["ssh://a", "ssh://b"].map(str::to_owned));
        contexts.set("prod", &both);
        assert_eq!(contexts.servers("prod").unwrap(), both);
        let mut file = serde_json::to_value(&contexts).unwrap();
        assert_eq!(file["Addresses"]["prod"], "ssh://a");
        file["Addresses"]["prod"] = "ssh://other".into();
        let changed: Contexts = serde_json::from_value(file).unwrap();
        assert_eq!(changed.servers("prod").unwrap(), ["ssh://other"]);
    }
}
