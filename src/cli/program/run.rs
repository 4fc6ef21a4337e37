//! Finds the command that the arguments name, and runs it.

use std::process::ExitCode;

use cli_base::commands::exit_code;
use cli_base::console::{Console, DONE, FAILED};
use cli_base::program::{Program, name_of};
use cli_fleet::cni;
use config::{Config, cni_environment, flag_help};

use super::table::COMMANDS;
use super::{agent, etcd, zookeeper};

/// Runs the command line `args`, whose first word is the program's own name.
///
/// For the command `agent`, this function reads the configuration and passes it to `run_agent`,
/// which is called in this thread and outside any async runtime. All other commands run inside this
/// function. If the program is called through a link named `consul`, its help texts use that name.
/// Under the name `etcd` it is `portolan etcd`.
/// Container runtimes start it without arguments, as a plugin of CNI.
///
/// The exit code is 0 after success, 1 after a failure, and 127 for an unknown command. Some
/// commands have further codes.
///
/// Source: Consul commands (CLI), 1.8.
pub fn run(args: &[String], run_agent: impl FnOnce(Config) -> ExitCode) -> ExitCode {
    run_boxed(args, Box::new(run_agent))
}

/// This is not generic, so that it is compiled here and not in the caller's crate.
fn run_boxed(args: &[String], run_agent: Box<dyn FnOnce(Config) -> ExitCode + '_>) -> ExitCode {
    let program = full_program(args);
    let words = args.get(1..).unwrap_or_default();
    let (mut out, mut err) = (std::io::stdout(), std::io::stderr());
    let mut console = Console::new(&mut out, &mut err);
    console.is_terminal = std::io::IsTerminal::is_terminal(&std::io::stdout());
    if let Some(words) = zookeeper::server_arguments(args) {
        return ExitCode::from(exit_code(zookeeper::run(words, &mut console), &mut console));
    }
    if let Some(flags) = etcd::server_arguments(args) {
        return ExitCode::from(exit_code(etcd::run(flags, &mut console), &mut console));
    }
    if words.is_empty()
        && let Some(environment) = cni_environment()
    {
        return ExitCode::from(exit_code(cni::run(&environment, &mut console), &mut console));
    }
    cli_base::join_line::hide_token(words);
    let code = match words.split_first() {
        Some((word, rest)) if word == "agent" => {
            if rest.iter().any(|word| matches!(word.as_str(), "-h" | "-help" | "--help")) {
                let shown = console.print(flag_help(program.name).trim_end()).map(|()| DONE);
                return ExitCode::from(exit_code(shown, &mut console));
            }
            if let Some(config) = agent::load(rest, &mut console) {
                return run_agent(config);
            }
            node::close_kept_ports();
            FAILED
        }
        _ => program.run(words, &mut console),
    };
    program.print_hints(words, code, &mut console);
    ExitCode::from(code)
}

pub(super) fn full_program(args: &[String]) -> Program {
    Program { name: name_of(args), commands: COMMANDS, intercept: cli_compose::intercept }
}

#[cfg(test)]
mod tests {
    use cli_base::flags::help_of;
    use cli_base::unknown_command;

    use super::*;

    fn run_line(line: &str) -> (u8, String, String) {
        run_as("/usr/bin/consul", line)
    }

    fn run_as(path: &str, line: &str) -> (u8, String, String) {
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let code =
            full_program(&[path.to_owned()]).run(&words, &mut Console::new(&mut out, &mut err));
        (code, String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
    }

    #[test]
    fn command_tree_is_valid() {
        COMMANDS.table().debug_assert();
        assert!(help_of(&COMMANDS.root("consul")).contains("\nCommands:\n  acl "));
    }

    #[test]
    fn synonyms_are_replaced() {
        for (typed, meant) in [
            ("services list", "catalog services"),
            ("services list -tags", "catalog services -tags"),
            ("services register a.hcl", "services register a.hcl"),
            ("service register a.hcl", "services register a.hcl"),
            ("kv ls", "kv get -keys"),
            ("kv get ls", "kv get ls"),
            ("members", "members"),
            ("help kv set a", "kv put --help"),
            ("help", "--help"),
            ("help --all", "-help"),
        ] {
            let words: Vec<_> = typed.split(' ').map(str::to_owned).collect();
            assert_eq!(unknown_command::meant(&words, COMMANDS).join(" "), meant);
        }
    }

    #[test]
    fn a_context_may_stand_before_any_command() {
        for line in [
            "--context nowhere compose -p a ps",
            "--context=nowhere node ls",
            "-context nowhere kv get a",
        ] {
            let (code, _, error) = run_as("portolan", line);
            assert!(code == 1 && error.contains("no context \"nowhere\""), "{line}: {error}");
        }
    }

    #[test]
    fn program_uses_the_name_of_its_link() {
        assert!(run_as("target/debug/portolan", "kv get -h").1.contains("Usage: portolan kv get"));
        let (code, out, _) = run_line("kv get -h");
        assert_eq!(code, 0);
        assert!(out.contains("Usage: consul kv get"), "{out}");
        let (code, out, _) = run_line("version");
        assert_eq!(code, 0);
        assert!(
            out.starts_with("Portolan v") && out.contains("(speaks Consul 1.8)\nRevision "),
            "{out}"
        );
    }

    #[test]
    fn compose_may_be_left_out_where_no_other_command_has_the_name() {
        for (path, line, expected) in [
            ("portolan", "up --help", "Usage: portolan compose up"),
            ("portolan", "help logs", "Usage: portolan compose logs"),
            ("portolan", "-f /nowhere/a.yaml config", "/nowhere/a.yaml"),
            ("portolan", "exec -help", "Usage: portolan exec"),
            ("portolan", "ps -help", "Usage: portolan docker ls"),
            ("portolan", "config -help", "Usage: portolan config"),
            ("portolan", "version", "speaks Consul"),
            ("portolan", "list --help", "Usage: portolan compose ls"),
            ("portolan", "deploy", "Did you mean \"portolan up\"?"),
            ("portolan", "lgos", "Did you mean \"portolan logs\"?"),
            ("portolan", "rollbak", "Did you mean \"portolan rollback\"?"),
            ("consul", "up", "consul has no command \"up\""),
        ] {
            let (_, out, err) = run_as(path, line);
            assert!(out.contains(expected) || err.contains(expected), "{line}: {out}{err}");
        }
    }

    #[test]
    fn completions_contain_the_commands() {
        for shell in ["bash", "zsh", "fish"] {
            let (code, out, _) = run_line(&format!("completions {shell}"));
            assert!(code == 0 && out.contains("force-leave"), "{shell}");
        }
        let (_, fish, _) = run_line("completions fish");
        for short in ["up", "ps", "logs", "down", "secret"] {
            let offered = format!("__fish_portolan_needs_command\" -f -a \"{short}\"");
            assert!(fish.contains(&offered), "{short}");
        }
        assert!(fish.contains("using_subcommand up\" -l dry-run"));
        assert_eq!(run_line("completions x").0, 1);
        assert_eq!(run_line("-autocomplete-install").0, 1);
    }

    #[test]
    fn errors_for_wrong_values_have_gos_form() {
        let (code, _, err) = run_line("kv put -flags=x a");
        assert_eq!(code, 1);
        assert!(err.starts_with("invalid value \"x\" for flag -flags: parse error\n"), "{err}");
        let (code, _, err) = run_line("lock -timeout=x a b");
        assert_eq!(code, 1);
        assert!(err.starts_with("invalid value \"x\" for flag -timeout: parse error\n"), "{err}");
        let (code, _, err) = run_line("catalog services -node-meta=a");
        let why = "invalid value \"a\" for flag -node-meta: Missing \"=\" value in argument: a\n";
        assert!(code == 1 && err.starts_with(why), "{err}");
        let (code, _, err) = run_line("catlog nodes");
        let why = "consul has no command \"catlog\". Did you mean \"consul catalog\"?\n";
        assert!(code == 127 && err.ends_with(why), "{err}");
        let (code, _, err) = run_line("kv git a");
        let why = "consul kv has no command \"git\". Did you mean \"consul kv get\"?\n";
        assert!(code == 1 && err.starts_with("Reads and writes") && err.ends_with(why), "{err}");
        assert_eq!(run_line("kv").0, 1);
        let (code, _, err) = run_line("acl translate-rules list");
        assert!(code == 1 && err.starts_with("acl translate-rules is not supported"), "{err}");
    }

    #[test]
    fn error_names_an_agent_that_does_not_run() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        drop(listener);
        let (code, _, err) = run_line(&format!("members -http-addr={address}"));
        let url = format!("http://{address}/v1/agent/members?segment=_all");
        let refused = format!("dial tcp {address}: connect: connection refused");
        assert_eq!(
            (code, err),
            (1, format!("Error retrieving members: Get \"{url}\": {refused}\n"))
        );
    }
}
