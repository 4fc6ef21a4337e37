//! What all steps of one loading share: the access to files, the budget and the warnings.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use units::size;

use crate::limits::{FILE_BYTES_MAX, FILES_MAX, NODES_MAX, TEXT_BYTES_MAX, WARNINGS_MAX};
use crate::tree::Node;
use crate::{Error, Mapping, Omitted, Place, Usage, Warning};

/// The files that a project may read. Tests and the fuzzer keep them in memory.
pub(crate) trait Files {
    /// Returns whether something other than a folder has this path.
    fn has(&self, path: &Path) -> bool;

    /// Reads at most one byte more than [`FILE_BYTES_MAX`].
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;
}

/// This machine's files.
pub(crate) struct Disk;

impl Files for Disk {
    fn has(&self, path: &Path) -> bool {
        path.metadata().is_ok_and(|metadata| !metadata.is_dir())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        // Opening a pipe waits for a writer, so the kind is checked before.
        let metadata = path.metadata()?;
        if metadata.is_dir() {
            return Err(io::Error::other("it is a folder; name a file in it"));
        }
        if !metadata.is_file() && path != Path::new("/dev/null") {
            return Err(io::Error::other("it is a pipe or a device; save its text in a file"));
        }
        let mut bytes = Vec::new();
        std::fs::File::open(path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}

#[cfg(any(test, feature = "fuzz"))]
impl Files for std::collections::BTreeMap<PathBuf, Vec<u8>> {
    fn has(&self, path: &Path) -> bool {
        self.contains_key(path)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.get(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

/// The text of a file.
pub(crate) struct Source {
    /// The place that stands for the whole file.
    pub(crate) place: Place,
    pub(crate) text: String,
}

/// The state of one loading.
pub(crate) struct Context<'a> {
    pub(crate) files: &'a dyn Files,
    /// The lines of any `env_file` that secrets have replaced so far.
    pub(crate) replaced_lines: Mapping,
    pub(crate) warnings: Vec<Warning>,
    /// The variables of included projects that their secrets and configs name.
    pub(crate) included_variables: Mapping,
    /// Whether variables stay as they are written, as for `config --no-interpolate`.
    pub(crate) keeps_variables: bool,
    pub(crate) omitted: Omitted,
    pub(crate) usage: Usage,
    current_dir: PathBuf,
    files_read: usize,
    nodes: usize,
    bytes: usize,
}

impl<'a> Context<'a> {
    pub(crate) fn new(files: &'a dyn Files, current_dir: &Path) -> Self {
        let current_dir = current_dir.to_owned();
        Self {
            replaced_lines: Mapping::new(),
            files,
            warnings: Vec::new(),
            included_variables: Mapping::new(),
            keeps_variables: false,
            omitted: Omitted::default(),
            usage: Usage::default(),
            current_dir,
            files_read: 0,
            nodes: 0,
            bytes: 0,
        }
    }

    /// Returns the place that stands for a whole file.
    pub(crate) fn place_of(&self, path: &Path) -> Place {
        let below = path.strip_prefix(&self.current_dir).ok();
        let shown = below.filter(|below| !below.as_os_str().is_empty()).unwrap_or(path);
        Place { file: shown.to_string_lossy().into(), line: 0 }
    }

    /// Reads a file. `named_at` is the line that refers to it, if there is one.
    pub(crate) fn read(&mut self, path: &Path, named_at: Option<&Place>) -> Result<Source, Error> {
        let place = self.place_of(path);
        let blamed = named_at.unwrap_or(&place);
        self.files_read += 1;
        if self.files_read > FILES_MAX {
            let message = format!("the project reads more than {FILES_MAX} files; split it");
            return Err(blamed.error(message));
        }
        let bytes = self.files.read(path).map_err(|error| {
            let file = if named_at.is_some() { &place.file } else { "the file" };
            blamed.error(match error.kind() {
                io::ErrorKind::NotFound => {
                    format!("{file} doesn't exist; create it, or correct the path")
                }
                _ => format!("can't read {file}: {error}"),
            })
        })?;
        self.decode(bytes, place)
    }

    /// Checks the size of a file's bytes, and decodes them.
    pub(crate) fn decode(&mut self, bytes: Vec<u8>, place: Place) -> Result<Source, Error> {
        if bytes.len() > FILE_BYTES_MAX {
            let limit = size::exact(FILE_BYTES_MAX as u64);
            return Err(place.error(format!("the file is larger than {limit}; split it")));
        }
        self.spend(0, bytes.len(), &place)?;
        let text =
            base::encoding::decode_text(bytes).map_err(|error| place.error(error.to_string()))?;
        Ok(Source { place, text })
    }

    /// Counts values and text that are about to be created.
    pub(crate) fn spend(&mut self, nodes: usize, bytes: usize, place: &Place) -> Result<(), Error> {
        self.nodes += nodes;
        self.bytes += bytes;
        let excess = if self.nodes > NODES_MAX {
            format!("{NODES_MAX} values")
        } else if self.bytes > TEXT_BYTES_MAX {
            format!("{} of text", size::exact(TEXT_BYTES_MAX as u64))
        } else {
            return Ok(());
        };
        Err(place.error(format!(
            "the project has more than {excess} when its aliases, variables, port ranges, \
             `extends` and `include` are expanded; repeat less, or split the project"
        )))
    }

    /// Whether a text has a variable that stays, so that its parts are unknown.
    pub(crate) fn has_kept_variable(&self, node: &Node) -> bool {
        self.keeps_variables && node.text().is_some_and(|text| text.contains('$'))
    }

    /// Copies a value at the budget's expense.
    pub(crate) fn copy(&mut self, node: &Node, place: &Place) -> Result<Node, Error> {
        let size = node.size();
        self.spend(size.nodes, size.bytes, place)?;
        Ok(node.clone())
    }

    /// Keeps a warning, unless an earlier one has the same message.
    pub(crate) fn warn(&mut self, place: &Place, message: String) {
        if self.warnings.len() < WARNINGS_MAX
            && self.warnings.iter().all(|warning| warning.message != message)
        {
            self.warnings.push(Warning { place: place.clone(), message });
        }
    }
}
