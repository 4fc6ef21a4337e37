//! The life of a real PostgreSQL's password: the manual's rotation, the ways back, and a project that gets another name.

use super::fleet::Project;
use crate::docker_hosts::harness::Host;

const PAGE: &str = include_str!("../../../docs/secrets.md");
/// `web` logs in again and again, and reports each try to a volume.
const YAML: &str = r#"
services:
  db:
    image: postgres:15
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: '${DB_PASSWORD}', POSTGRES_INITDB_ARGS: --no-sync}
    volumes: ['data:/var/lib/postgresql/data']
    healthcheck: {test: pg_isready -h localhost, interval: 30s, start_period: 2m, start_interval: 1s}
  web:
    image: postgres:15
    stop_signal: KILL
    entrypoint: [sh, -c, 'while ${WORKS:-true}; do psql -h db shop -Atc "SELECT current_user" >>/tries/all 2>&1; sleep 0.3; done; exit 1']
    environment: {PGUSER: '${APP_USER}', PGPASSWORD: '${APP_PASSWORD}'}
    volumes: ['tries:/tries']
    depends_on: {db: {condition: service_healthy}}
    deploy: {update_config: {order: start-first, monitor: 1s}, rollback_config: {monitor: 0s}}
volumes: {data: {name: bank_data}, tries: {name: bank_tries}}
"#;
const TRIES: &str = "compose exec -T web sort -u /tries/all";

/// The server has the image of PostgreSQL, and the web UI.
pub(super) fn a_password_is_rotated_and_follows_its_data(server: &Host) {
    let bank = Project::new(server, "bank", YAML);
    bank.shell(
        "portolan secret set --generate DB_PASSWORD; echo shop | portolan secret set APP_USER
         portolan secret get DB_PASSWORD | portolan secret set APP_PASSWORD",
    );
    assert_eq!(bank.shell("portolan secret ls | grep -c 'no (unused)$'").stdout, "3");
    bank.shell("compose up -d --wait");

    rotate_as_the_manual_says(&bank);
    each_way_back_names_the_secret(&bank);
    rename(&bank);
}

fn rotate_as_the_manual_says(bank: &Project<'_>) {
    let section = PAGE.split("\n## ").find(|section| section.starts_with("Rotate a database"));
    let recipe = section.unwrap().split("```sh\n").nth(1).unwrap().split("```").next().unwrap();
    let database = bank.field("db", "ID");

    // The second round replaces a role that the recipe itself has made.
    for _ in 0..2 {
        let user = bank.shell("portolan secret get APP_USER").stdout;
        let password = bank.shell("portolan secret get APP_PASSWORD").stdout;
        let old = format!("-e PGUSER={user} -e PGPASSWORD={password}");
        bank.shell(recipe);
        let login = format!("compose exec -T {old} web psql -h db shop -c 'SELECT 1'");
        bank.fails(&login, &["password authentication failed"]);
    }

    // Each login has worked, and has acted as the owner of the tables.
    bank.shell("compose exec -T web psql -h db shop -c 'SELECT 1'");
    assert_eq!(bank.shell(TRIES).stdout, "shop");
    assert_eq!(bank.field("db", "ID"), database);
    assert_eq!(bank.shell("portolan secret ls | grep -c ' yes$'").stdout, "3");
}

fn each_way_back_names_the_secret(bank: &Project<'_>) {
    let goes_back = "the secret APP_PASSWORD goes back to an older value in web";
    let page = "curl -s --unix-socket /run/portolan/admin.sock 'http://localhost/ui/rollback?project=bank&version=1'";
    let accept = "--accept APP_PASSWORD,APP_USER";
    bank.fails("compose rollback", &[accept]);
    for line in [
        page,
        &format!("compose rollback --dry-run {accept}"),
        &format!("compose --progress quiet rollback {accept}"),
    ] {
        let said = bank.shell(line);
        assert!(said.contains("older value: APP_PASSWORD (web), APP_USER (web)"), "{said:?}");
        assert!(!said.contains("DB_PASSWORD"), "{said:?}");
    }
    bank.shell("portolan secret ls | grep '^APP_PASSWORD .* not yet in web$'");

    bank.fails("WORKS=false compose up -d --wait", &["rolled back", goes_back]);
    assert!(bank.shell("compose history").contains(goes_back));

    let listed = bank.shell(
        "portolan secret cp --to spare APP_USER; portolan secret rm APP_USER; portolan secret ls",
    );
    assert!(listed.contains("APP_USER was removed, but stays in web"), "{listed:?}");
    bank.shell("portolan secret cp --from spare; compose down -t 0");
}

fn rename(bank: &Project<'_>) {
    let prelude = "export COMPOSE_PROJECT_NAME=store";
    let store = Project { prelude, ..bank.clone() };
    let advice = "portolan secret cp --from bank --to store";
    store.fails("compose up -d", &["APP_PASSWORD (bank)", "portolan secret cp --from"]);
    let plan = store.shell("compose up -d --dry-run --accept APP_PASSWORD,APP_USER,DB_PASSWORD");
    assert!(
        plan.contains("APP_PASSWORD, APP_USER, DB_PASSWORD") && plan.contains(advice),
        "{plan:?}"
    );

    store.shell("portolan secret set --generate APP_PASSWORD");
    store.fails(advice, &["Nothing was copied", "APP_PASSWORD"]);
    store.fails("portolan secret get APP_USER", &["has no secret APP_USER"]);
    store.fails("portolan secret cp --from bank MISSING", &["has no secret MISSING"]);
    store.fails("portolan secret cp --from bank --to Store", &["Store"]);

    let up = store.shell(&format!("{advice} --force >/dev/null; compose up -d --wait"));
    assert!(!up.contains("secret"), "{up:?}");
    store.shell("compose exec -T web psql -h db shop -c 'SELECT 1'; compose down -t 0");
    bank.shell("compose down -v");

    let bytes = r"printf 'no\377text\n\n'";
    bank.shell(&format!(
        "{bytes} | portolan secret set key; portolan secret get key | cmp - <({bytes})"
    ));
    assert!(bank.host.agent_log().contains("\"secret get\""));
}
