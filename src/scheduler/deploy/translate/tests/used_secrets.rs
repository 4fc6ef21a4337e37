//! The secrets that a deployment names for each service.

use compose::{Options, StoredSecret, StoredSecrets};

use super::folder::{Folder, at_home};
use crate::translate::project::translate;

const FILE: &str = "
name: p
services:
  variables: {image: box, command: 'db -p ${COMMAND}', environment: [PASSED, 'A=${SHELL_WINS}'], env_file: app.env}
  files: {image: box, secrets: [key, token]}
  route: {image: box, x-ingress: {host: a.test, port: 80, basic_auth: users}}
  catalog:
    image: box
    labels: {traefik.http.middlewares.a.basicauth.users: '${COMMAND}', other: '${PASSED}'}
    environment: {SERVICE_80_TAGS: '${TOKEN}', SERVICE_ACCOUNT_ID: '${PASSED}'}
  none: {image: box}
secrets:
  key: {external: true, name: tls.key}
  token: {environment: TOKEN}
  users: {environment: USERS}
";

#[test]
fn each_way_to_a_secret_is_noted_and_one_into_the_catalog_gets_a_warning() {
    let folder = Folder::new();
    folder.write("compose.yaml", FILE);
    folder.write("app.env", "IN_FILE=local");
    let mut secrets = StoredSecrets::default();
    for name in
        ["COMMAND", "PASSED", "SHELL_WINS", "IN_FILE", "tls.key", "TOKEN", "USERS", "UNUSED"]
    {
        let value = match name {
            "USERS" => format!("anna:$2y$10${}", "a".repeat(53)),
            _ => format!("value of {name}"),
        };
        secrets
            .0
            .insert(name.to_owned(), StoredSecret { value: value.into(), ..Default::default() });
    }
    let environment = [("SHELL_WINS".to_owned(), "typed".to_owned())].into();
    let current_dir = folder.0.path().to_owned();
    let project =
        compose::load(&Options { current_dir, environment, secrets, ..Options::default() });
    let translated = translate(&project.unwrap(), &at_home()).unwrap();

    let used = &translated.deployment.secrets;
    for (service, names) in [
        ("variables", &["COMMAND", "IN_FILE", "PASSED", "SHELL_WINS"][..]),
        ("files", &["TOKEN", "tls.key"]),
        ("route", &["USERS"]),
    ] {
        assert_eq!(Vec::from_iter(used[service].secrets.keys()), names, "{service}");
    }
    assert_eq!(used["variables"].secrets["SHELL_WINS"].value, b"typed");
    assert!(!used.contains_key("none"));

    let warnings = translated.warnings.join("\n");
    assert_eq!(warnings.matches("the catalog shows").count(), 2, "{warnings}");
    assert!(warnings.contains("SERVICE_80_TAGS has the value of the secret TOKEN"), "{warnings}");
    assert!(warnings.contains("basicauth.users has the value of the secret COMMAND"), "{warnings}");
}
