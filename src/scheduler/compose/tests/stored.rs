//! The secrets of a cluster among the variables, and which variables each service uses.

use super::helpers::{load_with, options};
use crate::{Options, Project, StoredSecret, StoredSecrets};

fn with_secrets(secrets: &[(&str, &str, Option<&str>)]) -> Options {
    let secret = |&(name, value, file): &(&str, &str, Option<&str>)| {
        let file = file.map(str::to_owned);
        (name.to_owned(), StoredSecret { value: value.into(), is_exact: file.is_some(), file })
    };
    Options { secrets: StoredSecrets(secrets.iter().map(secret).collect()), ..options() }
}

fn variables(project: &Project) -> String {
    let all = project.services["a"].environment.iter();
    let pairs = all.map(|(name, value)| format!("{name}={}", value.as_deref().unwrap_or("unset")));
    pairs.collect::<Vec<_>>().join(" ")
}

#[test]
fn a_secret_gives_way_only_to_the_shell_and_to_a_file_that_is_named() {
    let files = [
        (
            "compose.yaml",
            "services: {a: {image: a, environment: {KEY: '${KEY:?}', URL: '${URL:-}'}}}",
        ),
        (".env", "KEY=local\nURL=db:${KEY}"),
        ("named.env", "KEY=named"),
    ];
    let stored = || with_secrets(&[("KEY", "stored\n", None)]);
    let environment = [("KEY".to_owned(), "shell".to_owned())].into();
    for (options, expected, warning) in [
        (stored(), "KEY=stored URL=db:stored", "take the place of these variables: KEY"),
        (
            Options { environment, ..stored() },
            "KEY=shell URL=db:shell",
            "replaces these secrets of the cluster: KEY",
        ),
        (
            Options { env_files: vec!["named.env".into()], ..stored() },
            "KEY=named URL=",
            "replaces these secrets",
        ),
    ] {
        let project = load_with(&files, &options).unwrap();
        assert_eq!(variables(&project), expected);
        let warnings = format!("{:?}", project.warnings);
        assert!(warnings.contains(warning) && !warnings.contains("stored"), "{warnings}");
    }
}

#[test]
fn secrets_from_a_file_stand_for_that_file_of_a_service() {
    let compose = ("compose.yaml", "services: {a: {image: a, env_file: web.env}}");
    let options = with_secrets(&[
        ("KEY", "stored", Some("web.env")),
        ("SINGLE", "stored", None),
        ("OF_DB", "stored", Some("db.env")),
    ]);
    assert_eq!(variables(&load_with(&[compose], &options).unwrap()), "KEY=stored");

    let local = ("web.env", "KEY=local\nSINGLE=local\nDEBUG=1");
    let project = load_with(&[compose, local], &options).unwrap();
    assert_eq!(variables(&project), "DEBUG=1 KEY=stored SINGLE=stored");

    let error = load_with(&[compose], &with_secrets(&[("SINGLE", "stored", None)])).unwrap_err();
    assert!(error.to_string().contains("web.env doesn't exist"), "{error}");
}

#[test]
fn each_service_knows_the_variables_that_it_uses() {
    let yaml = "
x-unused: ${OF_NOBODY}
services:
  base: {image: 'a:${TAG:-1}', command: '${EMPTY_DEFAULT:-}'}
  a: {extends: base, environment: [SET, BY_NAME, 'B=$BLANK'], env_file: [a.env, {path: gone.env, required: false}]}
  other: {image: b, command: '${OF_OTHER}'}
";
    let files = [("compose.yaml", yaml), (".env", "SET=1\nBLANK="), ("a.env", "OF_FILE=1")];
    let used = load_with(&files, &options()).unwrap().usage.of_service("a");
    let names = [used.filled, used.emptied, used.defaulted, used.from_files]
        .map(|set| Vec::from_iter(set).join(" "));
    assert_eq!(names, ["SET", "BY_NAME EMPTY_DEFAULT", "TAG", "OF_FILE"]);
    assert!(used.lacks_env_file);
}

#[test]
fn neither_the_shell_nor_the_file_of_another_service_changes_a_line_of_an_env_file() {
    let files = [
        (
            "compose.yaml",
            "services: {a: {image: a, env_file: a.env}, b: {image: b, env_file: b.env}}",
        ),
        ("a.env", "URL=of-a"),
    ];
    let stored = with_secrets(&[("URL", "of-b", Some("b.env")), ("USER", "app", Some("a.env"))]);
    let environment = [("USER".to_owned(), "anna".to_owned())].into();
    let project = load_with(&files, &Options { environment, ..stored }).unwrap();
    assert_eq!(variables(&project), "URL=of-a USER=app");
}

#[test]
fn a_secret_replaces_no_line_that_only_has_its_name() {
    let yaml = "services: {a: {image: a, env_file: a.env, command: '$SHARED'}, b: {image: b, command: '$ASKED $SHARED'}}";
    let files = [("compose.yaml", yaml), ("a.env", "ASKED=own\nOF_DEFAULT=own\nSHARED=own")];
    let stored = with_secrets(&[
        ("ASKED", "stored", None),
        ("OF_DEFAULT", "stored", Some(".env")),
        ("SHARED", "stored", None),
    ]);
    let project = load_with(&files, &stored).unwrap();
    assert_eq!(variables(&project), "ASKED=own OF_DEFAULT=own SHARED=stored");
}

#[test]
fn an_import_cuts_no_value_and_an_error_quotes_none() {
    let read =
        |is_raw| crate::read_env_file("a.env", b"A=1\nKEY=ab$cd9".into(), is_raw, &[].into());
    assert_eq!(read(true).unwrap()["KEY"], "ab$cd9");
    let error = read(false).unwrap_err().to_string();
    assert!(error.starts_with("a.env:2:") && !error.contains("cd9"), "{error}");

    let files = [("compose.yaml", "services: {a: {image: a, ports: ['${KEY}']}}")];
    let error =
        load_with(&files, &with_secrets(&[("KEY", "precious", None)])).unwrap_err().to_string();
    assert!(error.contains("${KEY}") && !error.contains("precious"), "{error}");
}

#[test]
fn a_secret_that_is_no_text_or_would_level_two_services_is_refused() {
    let mut binary = with_secrets(&[("KEY", "", None)]);
    binary.secrets.0.get_mut("KEY").unwrap().value = b"p\xe4ss".into();
    let compose = ("compose.yaml", "services: {a: {image: a, environment: {KEY: '${KEY}'}}}");
    let error = load_with(&[compose, (".env", "KEY=local")], &binary).unwrap_err().to_string();
    assert!(error.contains("the secret KEY is no text"), "{error}");

    let compose = (
        "compose.yaml",
        "services: {a: {image: a, env_file: a.env}, b: {image: b, env_file: b.env}}",
    );
    let stored = with_secrets(&[("URL", "new", None)]);
    let load = |of_b| load_with(&[compose, ("a.env", "URL=reader"), ("b.env", of_b)], &stored);
    assert_eq!(variables(&load("URL=reader").unwrap()), "URL=new");
    let error = load("URL=admin").unwrap_err().to_string();
    assert!(error.contains("would replace different values"), "{error}");
}

#[test]
fn a_broken_file_hides_no_key_that_it_has() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { current_dir: folder.path().to_owned(), ..Options::default() };
    for (yaml, variables, expected) in [
        ("x-context: a", "", Some(Some("a"))),
        ("services: {a: {", "", Some(None)),
        ("x-context: a\nservices: {a: {", "", None),
        ("x-context: a", "KEY='open", None),
    ] {
        std::fs::write(folder.path().join("compose.yaml"), yaml).unwrap();
        std::fs::write(folder.path().join(".env"), variables).unwrap();
        let found = crate::extension_text(&options, "x-context").ok();
        assert_eq!(found.as_ref().map(Option::as_deref), expected, "{yaml} {variables}");
    }
}
