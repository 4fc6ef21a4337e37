//! Tells two applications apart whose folders have the same name (pure).
//!
//! Under Docker Compose, `/srv/shop/docker` and `/srv/blog/docker` on two hosts are two projects. In a cluster they would be
//! one. The path alone doesn't tell them apart, because each clone of one application has another path too. So each `up` leaves
//! an [`Origin`], and a command whose project is only named after its folder compares its own with that.
//!
//! The evidence counts in this order: the very same folder, two folders on two hosts, the place in a git repository, the services,
//! and for a folder with a name such as `docker` also the folder above it. A wrong refusal costs one `name:` in the file, so doubt refuses.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::records::Project;

/// Names of folders that say nothing about the application in them.
const COMMON_FOLDERS: &str = ".devcontainer .docker compose config containers deploy deployment docker \
    docker-compose infra infrastructure ops prod production stack staging";

/// Where the files of a command come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    /// The name of the machine. It is empty if an earlier release has deployed the project.
    pub machine: String,
    /// The project's folder there.
    pub folder: String,
    /// The name of the git repository, followed by the folder's path in it.
    pub repository: Option<String>,
    /// A short hash of the text of the Compose files.
    pub digest: Option<String>,
    /// The [`image_stem`] of each service. It is empty for a service that is only built.
    pub services: BTreeMap<String, String>,
    /// When the file of each secret was last changed, in milliseconds since 1970, by names such as `secrets.key`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub secret_files: BTreeMap<String, u64>,
}

impl Origin {
    /// What the record of a project says that an earlier release has deployed.
    pub fn of_record(project: &Project) -> Option<Self> {
        let folder = Path::new(project.config_files.first()?).parent()?.display().to_string();
        let lasting = project.services.iter().filter(|(_, own)| own.one_off_of.is_none());
        let services = lasting.map(|(name, own)| (name.clone(), image_stem(&own.image.name)));
        Some(Self { folder, services: services.collect(), ..Self::default() })
    }

    /// The folder with its machine, for a message.
    pub fn place(&self) -> String {
        if self.machine.is_empty() {
            return self.folder.clone();
        }
        format!("{}:{}", self.machine, self.folder)
    }

    /// Whether the files of a command come from the very folder of this deployment.
    pub fn has_folder_of(&self, command: &Self) -> bool {
        self.folder == command.folder
            && (self.machine.is_empty() || self.machine == command.machine)
    }

    /// Whether the files of a command are in another folder of another host of the cluster. Under Docker Compose, that is a second
    /// installation, even of the same application.
    pub fn is_installed_apart(&self, command: &Self, is_host: impl Fn(&str) -> bool) -> bool {
        self.machine != command.machine
            && self.folder != command.folder
            && is_host(&self.machine)
            && is_host(&command.machine)
    }

    /// Whether the files of a command belong to the application of this deployment.
    pub fn is_application_of(&self, command: &Self) -> bool {
        if self.has_folder_of(command) {
            return true;
        }
        if let (Some(own), Some(other)) = (&self.repository, &command.repository) {
            return own == other;
        }
        if self.has_own_service(command) && command.has_own_service(self) {
            return false;
        }

        // Two sites with the same software have the same services.
        let has_other_text = self.digest.is_some() && self.digest != command.digest;
        !(has_other_text && self.named_parent() != command.named_parent())
    }

    /// Whether it has a service that `other` lacks, or runs with another program.
    fn has_own_service(&self, other: &Self) -> bool {
        self.services.iter().any(|(name, image)| match other.services.get(name) {
            Some(theirs) => !image.is_empty() && !theirs.is_empty() && image != theirs,
            None => true,
        })
    }

    /// The name of the folder above, if the project's own folder has a common name.
    fn named_parent(&self) -> Option<&str> {
        let mut names = self.folder.rsplit('/');
        let own = names.next()?;
        if COMMON_FOLDERS.split_whitespace().any(|common| common == own) {
            names.next()
        } else {
            None
        }
    }
}

/// The name of an image without its registry, its owner and its version, which differ between deployments of one application.
pub fn image_stem(image: &str) -> String {
    let last = image.rsplit('/').next().unwrap_or_default();
    last.split([':', '@']).next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `MACHINE:FOLDER REPOSITORY DIGEST SERVICE=IMAGE…`, where `-` stands for nothing.
    fn origin(text: &str) -> Origin {
        let mut words = text.split(' ');
        let (machine, folder) = words.next().unwrap().split_once(':').unwrap();
        let mut optional = || words.next().filter(|word| *word != "-").map(str::to_owned);
        let repository = optional();
        let digest = optional();
        let pairs = words.map(|word| word.split_once('=').unwrap());
        Origin {
            secret_files: BTreeMap::new(),
            machine: machine.to_owned(),
            folder: folder.to_owned(),
            repository,
            digest,
            services: pairs.map(|(name, image)| (name.to_owned(), image_stem(image))).collect(),
        }
    }

    #[test]
    fn two_folders_on_two_hosts_are_two_installations() {
        let deployed = origin("h1:/srv/anna/app app/ 1");
        for (command, is_apart) in [
            ("h2:/srv/ben/app app/ 1", true),
            ("h2:/srv/anna/app app/ 1", false),
            ("h1:/srv/ben/app app/ 1", false),
            ("laptop:/srv/ben/app app/ 1", false),
        ] {
            let is_host = |machine: &str| machine.starts_with('h');
            assert_eq!(
                deployed.is_installed_apart(&origin(command), is_host),
                is_apart,
                "{command}"
            );
        }
    }

    #[test]
    fn another_clone_is_the_same_application_and_a_namesake_is_not() {
        let shop = "h1:/shop/docker shop/docker/ 1 db=mysql:8 web=shop";
        let plain = "h1:/srv/app - 1 db=mysql:8 web=shop";
        let earlier = ":/shop/docker - - db=mysql:8 web=shop";
        for (case, deployed, command, is_same) in [
            ("rewritten in place", shop, "h1:/shop/docker - 2 other=other", true),
            ("a job of CI", shop, "ci:/job/docker shop/docker/ 2 other=other", true),
            ("a copy", shop, "h2:/copy/docker - 1 db=mysql:8 web=shop", true),
            ("an edited copy", shop, "h2:/home/shop/docker - 2 db=mysql:9 web=", true),
            ("a new service", plain, "h2:/ci/app - 2 db=hub/mysql web=shop cache=redis", true),
            ("after an upgrade", earlier, "ci:/job/docker - 2 db=mysql web=shop", true),
            ("another repository", shop, "h2:/b/docker blog/docker/ 1 db=mysql web=shop", false),
            ("the same software", shop, "h2:/blog/docker - 2 db=mysql:8 web=shop", false),
            ("other services", plain, "h2:/srv/app - 2 db=mysql:8 blog=blog", false),
            ("other images", plain, "h1:/opt/app - 2 db=mysql:8 web=blog", false),
            ("a namesake after an upgrade", earlier, "h2:/b/docker - 2 db=mysql blog=b", false),
        ] {
            assert_eq!(origin(deployed).is_application_of(&origin(command)), is_same, "{case}");
        }
    }
}
