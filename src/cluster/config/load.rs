//! Reads all sources of the configuration and merges them in their order.

use std::convert::Infallible;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use base::config_error::Mistake;
use base::encoding::decode_text;
use base::hcl;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

use super::build::build;
use super::definitions::{unregistered_parts, wrap_blocks_in_lists};
use super::flags::Flags;
use super::layer::{ConfigError, Layer};
use super::new_address::follow_host;
use super::values::Config;

/// Maximum size of a configuration file, in bytes.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Maximum number of entries in a configuration directory.
const FOLDER_ENTRIES_MAX: usize = 4096;

/// Validates values whose rules belong to other modules, such as the key in `encrypt`.
type Check<'a, E> = &'a dyn Fn(&Config) -> Result<(), E>;

/// The syntax of a configuration file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// JSON.
    Json,
    /// HashiCorp's configuration language. A file that starts with `{` is read as JSON.
    Hcl,
}

impl Format {
    /// The format that belongs to the extension of a file; `None` for an unknown extension.
    pub(super) fn of(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()? {
            "json" => Some(Self::Json),
            "hcl" => Some(Self::Hcl),
            _ => None,
        }
    }

    /// The format that `-config-format` names.
    ///
    /// # Errors
    ///
    /// The name is neither `hcl` nor `json`.
    pub fn named(name: &str) -> Result<Self, ConfigError> {
        match name {
            "json" => Ok(Self::Json),
            "hcl" => Ok(Self::Hcl),
            _ => Err(ConfigError::new("-config-format must be either 'hcl' or 'json'")),
        }
    }
}

impl Config {
    /// Reads and validates the configuration that the arguments after `agent` describe.
    ///
    /// Later sources override earlier ones: the defaults, `-dev`, `-config-file` and `-config-dir`
    /// in the order given (the files of a directory sorted by name), flags, and last `-hcl`. Maps
    /// are merged. Lists are appended, but the entries from flags come first.
    ///
    /// # Errors
    ///
    /// The error is one line that names the key, the value, and the file or flag. This function
    /// prints nothing.
    ///
    /// Source: Consul agent configuration, "Configuration Files".
    pub fn load(args: &[String]) -> Result<Self, ConfigError> {
        Self::load_with_rules(args, &|_| Ok::<(), Infallible>(()))
    }

    /// Like [`Config::load`], with further rules.
    ///
    /// # Errors
    ///
    /// Also that of `rules`, with the file that has the invalid value.
    pub fn load_with_rules<E: Display>(
        args: &[String],
        rules: Check<'_, E>,
    ) -> Result<Self, ConfigError> {
        let Sources { dev, layer, files, bind_file, warnings } = Sources::read(args)?;
        let config = checked(build(dev, layer, warnings), rules);
        let mut config = config.map_err(|error| files.locate(error, rules))?;
        if let Some(file) = bind_file {
            follow_host(&mut config, &file);
        }
        Ok(config)
    }
}

/// What the flags and the files set, before it is validated.
pub(super) struct Sources {
    pub(super) dev: bool,
    /// The merged values, without defaults.
    pub(super) layer: Layer,
    files: Files,
    /// The file whose `bind_addr` counts.
    bind_file: Option<PathBuf>,
    warnings: Vec<String>,
}

impl Sources {
    pub(super) fn read(args: &[String]) -> Result<Self, ConfigError> {
        let flags = Flags::parse(args)?;
        let mut warnings = Vec::new();
        let (mut layer, single) = flags.values.split_lists();
        let files = read_paths(&flags.paths, flags.format, &mut warnings)?;
        layer.merge(files.merged());
        let mut bind_file =
            files.last_with("bind_addr").filter(|_| single.get("bind_addr").is_none());
        layer.merge(single);
        for (at, fragment) in flags.fragments.iter().enumerate() {
            let name = format!("flags-{at}.hcl");
            let fragment = parse(&name, fragment, Format::Hcl, &mut warnings)?;
            bind_file = bind_file.filter(|_| fragment.get("bind_addr").is_none());
            layer.merge(fragment);
        }
        let bind_file = bind_file.map(Path::to_owned);
        Ok(Self { dev: flags.dev, layer, files, bind_file, warnings })
    }
}

/// Validates files and directories as `agent` would, without starting an agent.
///
/// # Errors
///
/// The same as for [`Config::load_with_rules`].
pub fn validate_files<E: Display>(
    paths: &[PathBuf],
    format: Option<Format>,
    rules: Check<'_, E>,
) -> Result<Config, ConfigError> {
    let mut warnings = Vec::new();
    let files = read_paths(paths, format, &mut warnings)?;
    checked(build(false, files.merged(), warnings), rules)
        .map_err(|error| files.locate(error, rules))
}

fn checked<E: Display>(
    built: Result<Config, ConfigError>,
    rules: Check<'_, E>,
) -> Result<Config, ConfigError> {
    let config = built?;
    let is_invalid = |key: &String| {
        BASE64_STANDARD.decode(key).map_or(true, |key| ![16, 24, 32].contains(&key.len()))
    };
    let mistake =
        config.encrypt.key.as_ref().is_some_and(is_invalid).then_some(Mistake::InvalidKey);
    rules(&config).map_err(|error| ConfigError { message: error.to_string(), mistake })?;
    Ok(config)
}

/// The values of each file, in the order in which the files are merged.
pub(super) struct Files(Vec<(PathBuf, Layer)>);

impl Files {
    pub(super) fn merged(&self) -> Layer {
        let mut merged = Layer::default();
        for (_, layer) in &self.0 {
            merged.merge(layer.clone());
        }
        merged
    }

    /// The file whose value of `key` counts.
    fn last_with(&self, key: &str) -> Option<&Path> {
        self.0.iter().rfind(|(_, layer)| layer.get(key).is_some()).map(|(file, _)| file.as_path())
    }

    /// If there are several files, adds the name of the one that has this error by itself. Values
    /// are validated after the files are merged, because a later file may correct an earlier one.
    fn locate<E: Display>(&self, error: ConfigError, rules: Check<'_, E>) -> ConfigError {
        let has_error = |layer: &Layer| {
            let mut alone = Layer::read(&serde_json::json!({"data_dir": "."})).unwrap_or_default();
            alone.merge(layer.clone());
            checked(build(false, alone, Vec::new()), rules).is_err_and(|own| own == error)
        };
        match self.0.iter().rfind(|(_, layer)| self.0.len() > 1 && has_error(layer)) {
            // The error of a definition has its file already.
            Some((file, _)) if !error.message.contains(&*file.to_string_lossy()) => {
                ConfigError { message: format!("{error} (in {})", file.display()), ..error }
            }
            _ => error,
        }
    }
}

pub(super) fn read_paths(
    paths: &[PathBuf],
    format: Option<Format>,
    warnings: &mut Vec<String>,
) -> Result<Files, ConfigError> {
    let mut files = Vec::new();
    for path in paths {
        if path.is_dir() { files.extend(files_in(path)?) } else { files.push(path.clone()) }
    }
    let mut layers = Vec::new();
    for file in files {
        match format.or_else(|| Format::of(&file)) {
            Some(format) => layers.push((file.clone(), read_file(&file, format, warnings)?)),
            None if file.exists() => warnings.push(format!(
                "skipping file {}, extension must be .hcl or .json, or config format must be set",
                file.display()
            )),
            None => return Err(open_failed(&file, "no such file or directory")),
        }
    }
    Ok(Files(layers))
}

/// The files of a directory, sorted by name. Directories in it are ignored, and so are the files with secrets
/// that `portolan cluster` writes there.
fn files_in(path: &Path) -> Result<Vec<PathBuf>, ConfigError> {
    let entries =
        std::fs::read_dir(path).map_err(|error| open_failed(path, &os_error_text(&error)))?;
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry.map_err(|error| open_failed(path, &os_error_text(&error)))?;
        if files.len() == FOLDER_ENTRIES_MAX {
            return Err(ConfigError::new(format!(
                "{} holds more than {FOLDER_ENTRIES_MAX} files",
                path.display()
            )));
        }
        let file = entry.path();
        if !file.is_dir() && file.extension().is_none_or(|extension| extension != "secret") {
            files.push(file);
        }
    }
    files.sort();
    Ok(files)
}

/// Reads and checks one file.
fn read_file(
    path: &Path,
    format: Format,
    warnings: &mut Vec<String>,
) -> Result<Layer, ConfigError> {
    let failed = |error: std::io::Error| open_failed(path, &os_error_text(&error));
    let length = std::fs::metadata(path).map_err(failed)?.len();
    if length > FILE_BYTES_MAX {
        return Err(ConfigError::new(format!(
            "config: {} has {length} bytes, more than {FILE_BYTES_MAX}",
            path.display()
        )));
    }
    let bytes = std::fs::read(path).map_err(failed)?;
    let name = path.display().to_string();
    let text = decode_text(bytes).map_err(|why| parse_failed(&name, &why.to_string()))?;
    parse(&name, &text, format, warnings)
}

/// Parses a file. Like Consul, this accepts an empty JSON file, which a template without output
/// leaves.
pub(super) fn parse(
    name: &str,
    text: &str,
    format: Format,
    warnings: &mut Vec<String>,
) -> Result<Layer, ConfigError> {
    let json = || match text.trim() {
        "" => Ok(Value::Null),
        _ => serde_json::from_str::<Value>(text).map_err(|error| error.to_string()),
    };
    let root = match format {
        Format::Json => json(),
        // JSON is a part of HCL 1, the version that Consul reads.
        Format::Hcl if text.trim_start().starts_with('{') => json().map(wrap_blocks_in_lists),
        // If lines end with CR alone, the first comment would hide the rest of the file.
        Format::Hcl if !text.contains('\n') => parse_hcl(&text.replace('\r', "\n")),
        Format::Hcl => parse_hcl(text),
    };
    let root = root.map_err(|why| parse_failed(name, &why))?;
    if root.is_null() {
        return Ok(Layer::default());
    }
    let layer =
        Layer::read(&root).map_err(|why| parse_failed(name, &why.message).of(why.mistake))?;
    warnings.extend(unregistered_parts(name, &root));
    Ok(layer.with_file(name))
}

fn parse_hcl(text: &str) -> Result<Value, String> {
    hcl::parse(text).map(wrap_blocks_in_lists).map_err(|error| error.to_string())
}

fn parse_failed(name: &str, why: &str) -> ConfigError {
    ConfigError::new(format!("failed to parse {name}: {why}"))
}

fn open_failed(path: &Path, why: &str) -> ConfigError {
    let path = path.display();
    ConfigError::new(format!("config: Open failed on {path}. open {path}: {why}"))
        .of(Mistake::MissingFile)
}

/// The text of an error of the system as Go prints it: in lower case and without its number.
pub fn os_error_text(error: &std::io::Error) -> String {
    let text = error.to_string();
    let bare = text.split(" (os error").next().unwrap_or(&text);
    let mut letters = bare.chars();
    letters.next().map_or_else(String::new, |first| first.to_lowercase().chain(letters).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(line: &[&str]) -> Result<Config, ConfigError> {
        Config::load(&line.iter().map(|&arg| arg.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn a_secret_in_the_folder_is_not_read_as_configuration() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("join.secret"), "not HCL").unwrap();
        let flag = format!("-config-dir={}", folder.path().display());
        for line in [&["-dev", &flag][..], &["-dev", &flag, "-config-format=hcl"]] {
            assert!(!load(line).unwrap().warnings.concat().contains("join.secret"));
        }
    }

    #[test]
    fn the_file_with_an_invalid_value_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let [first, bad, last] = ["a.hcl", "b.hcl", "c.hcl"].map(|name| folder.path().join(name));
        std::fs::write(first, "bootstrap_expect = 3").unwrap();
        std::fs::write(last, "data_dir = \"/x\" server = true").unwrap();
        for text in ["log_level = \"x\"", "bind_addr = \"x\"", "tls_min_version = \"x\""] {
            std::fs::write(&bad, text).unwrap();
            let error = load(&["-config-dir", folder.path().to_str().unwrap()]).unwrap_err();
            assert!(error.message.ends_with(&format!(" (in {})", bad.display())), "{error}");
        }
    }

    #[test]
    fn rare_spellings_have_their_value() {
        for (text, value) in [
            (r#"node_meta { a = "\101\303\xa9" }"#, "Aé"),
            ("# comment\rnode_meta { a = \"b\" }\r", "b"),
            (r#"{"node_meta": {"a": null}}"#, ""),
        ] {
            assert_eq!(load(&["-dev", "-hcl", text]).unwrap().node_meta["a"], value, "{text}");
        }
    }

    #[test]
    fn watches_and_services_take_keys_of_later_versions() {
        let text = r#"watches = [{ type = "checks" filter = "Name==b" args = ["true"] }]
            service { name = "a" namespace = "default" socket_path = "/a" }"#;
        let config = load(&["-dev", "-hcl", text]).unwrap();
        assert_eq!(config.watches[0].view.query, [("filter", "Name==b".to_owned())]);
        assert_eq!(config.services[0].fields.get("namespace"), None);
        assert!(config.warnings[0].contains("socket_path of service \"a\" is accepted"));
    }

    #[test]
    fn later_sources_override_earlier_ones() {
        let dir = tempfile::tempdir().unwrap();
        let put = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        put("b.json", r#"{"log_level": "WARN", "retry_join": ["b"], "domain": "b"}"#);
        put(
            "a.hcl",
            "log_level = \"ERR\"\nretry_join = [\"a\"]\nnode_name = \"a\"\ndomain = \"a\"",
        );
        put("c.txt", "not read");
        std::fs::create_dir(dir.path().join("d.json")).unwrap();
        let config = load(&[
            "-dev",
            "-retry-join=flag",
            "-node=flag",
            &format!("-config-dir={}", dir.path().display()),
            "-hcl",
            "retry_join = [\"hcl\"]\nnode_name = \"hcl\"\nlog_level = \"trace\"",
        ])
        .unwrap();
        assert_eq!(config.retry_join, ["flag", "a", "b", "hcl"]);
        assert_eq!(config.node_name, "hcl");
        assert_eq!(config.log_level, "TRACE");
        assert_eq!(config.domain, "b");
    }

    #[test]
    fn hcl_blocks_repeat_and_nest() {
        let text = r#"
            # a comment
            data_dir = "/x"
            performance { raft_multiplier = 3 }
            dns_config {
              only_passing = true
              soa { min_ttl = 5 }
              service_ttl { "db*" = "3s" }
            }
            services {
              name = "web"
              tags = ["a", "b"]
              check {
                args = ["true"]
                interval = "10s"
              }
            }
            services {
              id = "w2"
              name = "web"
              checks = [{ ttl = "1s" }]
            }
        "#;
        let config = load(&["-hcl", text]).unwrap();
        assert_eq!(config.performance.raft_multiplier, 3);
        assert!(config.dns.only_passing);
        assert_eq!(config.dns.soa.min_ttl, 5);
        assert_eq!(config.dns.service_ttl["db*"], std::time::Duration::from_secs(3));
        assert_eq!(config.services.len(), 2);
        assert_eq!(config.services[0].fields["checks"][0]["interval"], "10s");
        assert_eq!(config.services[1].fields["checks"][0]["ttl"], "1s");
    }

    #[test]
    fn errors_name_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("x.json");
        std::fs::write(&file, r#"{"bogus": 1}"#).unwrap();
        let name = file.display().to_string();
        let error = load(&["-dev", "-config-file", &name]).unwrap_err().to_string();
        assert_eq!(error, format!("failed to parse {name}: invalid config key bogus"));
        let error = load(&["-dev", "-config-file", "/no/where.json"]).unwrap_err().to_string();
        let open = "open /no/where.json: no such file or directory";
        assert_eq!(error, format!("config: Open failed on /no/where.json. {open}"));
        let error = load(&["-dev", "-hcl", "x {"]).unwrap_err().to_string();
        assert!(error.starts_with("failed to parse flags-0.hcl: "), "{error}");
        assert!(!error.contains('\n'), "{error}");
        std::fs::write(&file, b"{\"node_name\": \"caf\xe9\"}").unwrap();
        let error = load(&["-dev", "-config-file", &name]).unwrap_err().to_string();
        let why = "line 1 is not UTF-8 (byte 0xe9); save the file as UTF-8";
        assert_eq!(error, format!("failed to parse {name}: {why}"));
    }

    #[test]
    fn files_are_read_in_every_usual_encoding() {
        let dir = tempfile::tempdir().unwrap();
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        for (name, bytes) in [
            ("a.json", b"\xef\xbb\xbf{\"node_name\": \"n\"}\r\n".to_vec()),
            ("b.json", utf16("\u{feff}{\"domain\": \"d\"}\r\n")),
            ("c.hcl", utf16("\u{feff}datacenter = \"dc2\"\r\n")),
            ("d.hcl", b"\xef\xbb\xbf{\"alt_domain\": \"e\"}".to_vec()),
            ("empty.json", Vec::new()),
            ("line.json", b"\xef\xbb\xbf\r\n".to_vec()),
            ("null.json", b"null\n".to_vec()),
            ("empty.hcl", Vec::new()),
        ] {
            std::fs::write(dir.path().join(name), bytes).unwrap();
        }
        let config = load(&["-dev", "-config-dir", &dir.path().display().to_string()]).unwrap();
        assert_eq!((config.node_name.as_str(), config.domain.as_str()), ("n", "d"));
        assert_eq!((config.datacenter.as_str(), config.alt_domain.as_deref()), ("dc2", Some("e")));
    }

    #[test]
    fn a_file_with_another_extension_is_skipped_without_a_format() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("x.conf");
        std::fs::write(&file, "domain = \"x\"").unwrap();
        let name = file.display().to_string();
        let config = load(&["-dev", "-config-file", &name]).unwrap();
        assert_eq!(config.domain, "consul");
        assert!(config.warnings[0].starts_with("skipping file "));
        let config = load(&["-dev", "-config-file", &name, "-config-format=hcl"]).unwrap();
        assert_eq!(config.domain, "x");
    }
}
