//! The values that a cluster keeps for a project. The caller fetches them; this crate only gives them their place.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::context::{Context, Disk, Source};
use crate::syntax::env_file;
use crate::usage::VariableUse;
use crate::{Error, Mapping, Place};

/// A shorter value is no password, and would match the words of a message.
const HIDDEN_BYTES_MIN: usize = 6;

/// The secrets of a project, by name. They come after the shell and `--env-file`, and before `.env`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredSecrets(pub BTreeMap<String, StoredSecret>);

/// One secret of the cluster.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoredSecret {
    /// The bytes.
    pub value: Vec<u8>,
    /// The file of variables for which it stands, relative to the project's folder.
    pub file: Option<String>,
    /// Whether a line end at its end is a part of the variable. Otherwise it comes from `echo` or an editor.
    pub is_exact: bool,
}

impl StoredSecret {
    /// The path of a file as the loader has those of `env_file`: absolute, and without `..`.
    pub fn path_of(folder: &Path, file: impl AsRef<Path>) -> PathBuf {
        crate::assemble::clean(&folder.join(file).to_string_lossy()).into()
    }
}

impl std::fmt::Debug for StoredSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoredSecret").field("file", &self.file).finish_non_exhaustive()
    }
}

impl StoredSecret {
    /// The value as a variable. `None` if it is no text.
    pub fn text(&self) -> Option<&str> {
        let text = std::str::from_utf8(&self.value).ok().filter(|text| !text.contains('\0'))?;
        if self.is_exact {
            return Some(text);
        }
        Some(text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text))
    }
}

impl StoredSecrets {
    /// Takes the values out of an error, which may quote what a variable has filled in.
    pub(crate) fn hide_in(&self, mut error: Error) -> Error {
        if let Error::Invalid { message, .. } = &mut error {
            for (name, value) in self.variables() {
                if value.len() >= HIDDEN_BYTES_MIN {
                    let escaped = value.escape_debug().to_string();
                    let shown = format!("${{{name}}}");
                    *message = message.replace(&value, &shown).replace(&escaped, &shown);
                }
            }
        }
        error
    }

    /// Refuses a secret that a service uses as a variable, and that can't be one. A local value would take its place.
    pub(crate) fn require_text(
        &self,
        used: &VariableUse,
        shell: &Mapping,
        service: &Place,
    ) -> Result<(), Error> {
        let names = [&used.filled, &used.emptied, &used.defaulted, &used.from_files];
        let is_binary = |name: &&String| {
            !shell.contains_key(*name)
                && self.0.get(*name).is_some_and(|secret| secret.text().is_none())
        };
        match names.into_iter().flatten().find(is_binary) {
            Some(name) => Err(service.error(format!(
                "the secret {name} is no text in UTF-8, so it can't be a variable; set it anew, or use it as an external secret"
            ))),
            None => Ok(()),
        }
    }

    /// The secrets that can be variables.
    pub(crate) fn variables(&self) -> Mapping {
        let variable = |(name, secret): (&String, &StoredSecret)| {
            Some((name.clone(), secret.text()?.to_owned()))
        };
        self.0.iter().filter_map(variable).collect()
    }

    /// The names of those that stand for the file at `path`.
    pub(crate) fn of_file(&self, folder: &Path, path: &Path) -> Vec<&String> {
        let is_meant = |secret: &StoredSecret| {
            secret.file.as_ref().is_some_and(|file| StoredSecret::path_of(folder, file) == path)
        };
        self.0.iter().filter(|(_, secret)| is_meant(secret)).map(|(name, _)| name).collect()
    }
}

/// Reads the bytes of a file of variables as Compose reads `.env`, or an `env_file` with `format: raw`.
///
/// # Errors
///
/// If the file is too large or malformed, or if a value would lose a part that looks like a variable.
pub fn read_env_file(
    name: &str,
    bytes: Vec<u8>,
    is_raw: bool,
    shell: &Mapping,
) -> Result<Mapping, Error> {
    let context = &mut Context::new(&Disk, Path::new("/"));
    let source: Source = context.decode(bytes, Place { file: name.into(), line: 0 })?;
    context.warnings.clear();
    let mut variables = Mapping::new();
    let parse = if is_raw { env_file::parse_raw } else { env_file::parse };
    parse(&source, &[shell], &mut variables, context)?;

    // The warning itself would quote a part of the value.
    if let Some(warning) = context.warnings.pop() {
        let message = "the value has a variable that is not set; if its \"$\" is a part of it, put the value in single quotes";
        return Err(Error::Invalid { place: warning.place, message: message.to_owned() });
    }
    Ok(variables)
}
