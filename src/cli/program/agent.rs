//! `agent`: reads the configuration with which a node is started.

use cli_base::console::Console;
use cli_base::hints::Cause;
use config::Config;

/// Reads the configuration. If it is not valid, prints the error and returns `None`.
///
/// Warnings are not printed here: the node logs them after it has opened its log.
pub(super) fn load(args: &[String], console: &mut Console<'_>) -> Option<Config> {
    let loaded = Config::load_with_rules(args, &node::check_config);
    // If standard error is closed, only the exit code reports the failure.
    if let Err(error) = &loaded {
        drop(console.because(Cause::of_config(error)).print_error(format_args!("==> {error}")));
    }
    loaded.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_for_a_wrong_configuration_is_consuls() {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut console = Console::new(&mut out, &mut err);
        assert!(load(&["-node=n".to_owned()], &mut console).is_none());
        assert_eq!(String::from_utf8(err).unwrap(), "==> data_dir cannot be empty\n");
    }

    #[test]
    fn the_file_is_named_once_whichever_module_has_the_rule() {
        let folder = tempfile::tempdir().unwrap();
        let bad = folder.path().join("bad.hcl");
        std::fs::write(folder.path().join("good.hcl"), r#"data_dir = "/x""#).unwrap();
        for text in [r#"encrypt = "x""#, r#"node_meta { consul-x = "y" }"#, "service { port = 1 }"]
        {
            std::fs::write(&bad, text).unwrap();
            let (mut out, mut err) = (Vec::new(), Vec::new());
            let mut console = Console::new(&mut out, &mut err);
            let flag = format!("-config-dir={}", folder.path().display());
            assert!(load(&[flag], &mut console).is_none(), "{text}");
            let err = String::from_utf8(err).unwrap();
            assert_eq!(err.matches(bad.to_str().unwrap()).count(), 1, "{err}");
        }
    }
}
