//! Finds the id of a record from its name or from the beginning of the id.

use anyhow::{Context as _, Result, bail};
use cli_base::api::Api;
use cli_base::path::ApiPath;
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::commands::given;

/// The length of a whole id, which is a UUID.
const ID_BYTES: usize = 36;
/// How much of what should be an accessor is in an error.
const SHOWN_CHARS: usize = 8;

/// A kind of record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Kind {
    /// Its name in messages and paths.
    pub(super) name: &'static str,
    /// The route that lists all records.
    pub(super) list: &'static str,
    /// A word that stands for the id of a built-in record, and that id.
    built_in: Option<(&'static str, &'static str)>,
}

pub(super) const TOKEN: Kind = Kind {
    name: "token",
    list: "acl/tokens",
    built_in: Some(("anonymous", "00000000-0000-0000-0000-000000000002")),
};
pub(super) const POLICY: Kind = Kind {
    name: "policy",
    list: "acl/policies",
    built_in: Some(("global-management", "00000000-0000-0000-0000-000000000001")),
};
pub(super) const ROLE: Kind = Kind { name: "role", list: "acl/roles", built_in: None };
pub(super) const AUTH_METHOD: Kind =
    Kind { name: "auth method", list: "acl/auth-methods", built_in: None };
pub(super) const BINDING_RULE: Kind =
    Kind { name: "binding rule", list: "acl/binding-rules", built_in: None };

/// The flags that select a policy or a role.
#[derive(Debug, clap::Args)]
pub(super) struct Selection {
    /// The id, or a beginning of it that no other id has.
    #[arg(long, value_name = "id")]
    pub(super) id: Option<String>,
    /// The name.
    #[arg(long, value_name = "name")]
    pub(super) name: Option<String>,
}

/// An entry of any list.
#[derive(Debug, Deserialize)]
struct Listed {
    #[serde(rename = "ID", alias = "AccessorID")]
    id: String,
    #[serde(rename = "Name", default)]
    name: String,
}

impl Kind {
    /// The path of the record with this id.
    pub(super) fn path(self, id: &str) -> ApiPath {
        ApiPath::named(&format!("acl/{}/", self.name.replace(' ', "-")), id)
    }

    /// An id for an error. That of a token is cut, because people give the secret by mistake.
    pub(super) fn shown(self, id: &str) -> String {
        if self.name != TOKEN.name || id.chars().count() <= SHOWN_CHARS {
            return id.to_owned();
        }
        id.chars().take(SHOWN_CHARS).chain("...".chars()).collect()
    }

    /// Completes the id of the record that a command is about.
    pub(super) async fn determine(self, api: &Api, prefix: &str) -> Result<String> {
        self.complete(api, prefix).await.with_context(|| self.undetermined())
    }

    /// Returns the only id that begins with `prefix`. A whole id needs no right to list.
    pub(super) async fn complete(self, api: &Api, prefix: &str) -> Result<String> {
        if let Some((_, id)) = self.built_in.filter(|(word, _)| *word == prefix) {
            return Ok(id.to_owned());
        }
        if prefix.len() == ID_BYTES {
            return Ok(prefix.to_owned());
        }
        let mut found = self.all(api).await?.into_iter().filter(|it| it.id.starts_with(prefix));
        match (found.next(), found.next()) {
            (Some(only), None) => Ok(only.id),
            (Some(_), Some(_)) => bail!("Partial {} ID is not unique", self.name),
            (None, _) => bail!("No such {} ID with prefix: {}", self.name, self.shown(prefix)),
        }
    }

    /// Returns the id of the selected record. The id counts if both flags are given.
    pub(super) async fn select(self, api: &Api, selection: &Selection) -> Result<String> {
        if let Some(prefix) = given(selection.id.as_ref()) {
            return self.determine(api, prefix).await;
        }
        let name = given(selection.name.as_ref())
            .context("Must specify either the -id or -name parameters")?;
        let all = self.all(api).await.with_context(|| self.undetermined())?;
        let found = all.into_iter().find(|it| it.name == name).map(|it| it.id);
        found.with_context(|| {
            format!("{}: No such {} with name {name}", self.undetermined(), self.name)
        })
    }

    /// Reads a record of a kind for which the API answers 404 if it is missing.
    pub(super) async fn find<T: DeserializeOwned>(self, api: &Api, id: &str) -> Result<Option<T>> {
        let answer = api.send(Method::GET, self.path(id), &[], Vec::new()).await;
        let found = answer.and_then(|answer| match answer.status {
            404 if answer.body.is_empty() => Ok(None),
            _ => answer.expect_ok()?.stored().map(Some),
        });
        found.with_context(|| format!("Error reading {} {id:?}", self.name))
    }

    /// Deletes a record.
    pub(super) async fn delete(self, api: &Api, id: &str) -> Result<()> {
        let deleted = api.delete(self.path(id), &[]).await.and_then(|answer| answer.flag());
        deleted.map(drop).with_context(|| format!("Error deleting {} {id:?}", self.name))
    }

    async fn all(self, api: &Api) -> Result<Vec<Listed>> {
        api.get_stored(self.list, &[]).await
    }

    fn undetermined(self) -> String {
        format!("Error determining {} ID", self.name)
    }
}
