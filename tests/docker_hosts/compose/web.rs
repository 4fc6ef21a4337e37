//! The web interface in a real browser: a person finds six problems, and changes the fleet.

use tokio::time::Instant;

use super::fleet::{NO_RESOLVER, Project, running, start_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};
use crate::harness::{Browser, LOOKS, Web};

const SHOP: &str = r#"
services:
  web:
    image: box:1
    command: sh -c 'echo "web $$VERSION listens on port 80"; [ $$VERSION != 2.0 ] || { echo FATAL DB_URL is not set; exit 1; }; exec httpd -f -v -h /etc'
    environment: {VERSION: '${VERSION:-1.0}', DB_PASSWORD: 'hunter2-${VERSION:-1.0}'}
    init: true
    ports: ['80']
    healthcheck: {test: [CMD, wget, -qO/dev/null, 'http://127.0.0.1/hostname'], interval: 30s, start_period: 2m, start_interval: 1s}
    deploy: {replicas: 3, update_config: &fast {parallelism: 3, monitor: 1s}, rollback_config: *fast}
  db:
    image: box:1
    command: sh -c 'echo ready for connections; exec httpd -f'
    init: true
    volumes: ['data:/data']
    deploy: {placement: {constraints: [node.hostname == h1]}}
volumes: {data: {}}
"#;
const BILLING: &str = r#"
services:
  worker:
    image: box:1
    command: sh -c 'echo starting; printf "\033[31mERROR\033[0m no queue named <script>alert(1)</script>\n" >&2; sleep 1; exit 3'
    restart: always
    deploy: {placement: {constraints: [node.hostname == h2]}}
  api:
    image: box:1
    command: httpd -f
    init: true
    healthcheck: {test: 'echo the database refuses the password; exit 1', interval: 10s, retries: 1}
    deploy: {placement: {constraints: [node.hostname == h1]}}
"#;
const REPORTS: &str = "
services:
  render: {image: 'box:1', command: httpd -f, deploy: {placement: {constraints: [node.labels.gpu == yes]}}}
";
/// Texts that try to be more than that.
const TAG: &str = "<img src=x onerror=alert(1)>";
const EVIL: &str = "<img src=x onerror=alert(1)>\u{202e}gpj.exe\u{1b}[2J";
const SHOWN: &str = "<img src=x onerror=alert(1)>⟨U+202E⟩gpj.exe␛[2J";

#[test]
fn a_person_finds_each_problem_within_three_clicks_and_changes_the_fleet() {
    let Some(hosts) = Hosts::boot_with([Engine::V28; 3], NO_RESOLVER) else { return };
    let Some(browser) = Browser::start("the web interface") else { return };
    let all @ [h1, h2, h3] = hosts.all();
    start_cluster(&all.each_ref(), 1);
    let web = Web::start(&socket_of(h1));
    browser.open(&web.link);
    browser.see("All is well").see("portolan compose up -d").examine("empty");

    let shop = Project::new(h1, "shop", SHOP);
    shop.shell("compose up -d --wait; VERSION=1.1 compose up -d --wait");
    h1.run("portolan node label h2 zone=east; portolan kv put config/shop/limits '{\"cart\":50}'");
    h2.run("docker run -d -p 80 -e SERVICE_NAME=cache -e SERVICE_TAGS=primary,v7 -e SERVICE_CHECK_TCP=1 box:1 httpd -f");
    browser.see("shop").see("4 of 4");
    change_keys(&browser, &web, h1);
    change_the_fleet(&browser, &web, &shop, all);

    Project::new(h1, "billing", BILLING).try_shell("compose up -d");
    Project::new(h1, "reports", REPORTS).try_shell("compose up -d");
    h2.run("docker run -d -p 80 -e SERVICE_NAME=search -e SERVICE_CHECK_HTTP=/health -e SERVICE_CHECK_INTERVAL=1s box:1 httpd -f");
    keep_the_focus(&browser, &web, || h3.power_off());
    find_the_problems(&browser, &web);
    visit_the_other_pages(&browser, &web);

    browser.open(&web.url(""));
    browser.click("Pause").see("paused").click("Resume");
    h1.stop_agent();
    browser.see("The cluster does not answer");
    drop(web);
    browser.see("The connection is lost").examine("lost");
}

/// The address of a host's admin socket for a program outside of that host.
pub(super) fn socket_of(host: &Host) -> String {
    let data = format!("-data-dir={}\0", host.file("agent").display());
    let is_agent = |it: &std::path::PathBuf| {
        let line = std::fs::read_to_string(it.join("cmdline")).unwrap_or_default();
        line.starts_with("portolan\0agent") && line.contains(&data)
    };
    let process = std::fs::read_dir("/proc").unwrap().map(|it| it.unwrap().path()).find(is_agent);
    format!("unix://{}/root/run/portolan/admin.sock", process.unwrap().display())
}

fn change_keys(browser: &Browser, web: &Web, host: &Host) {
    for look in LOOKS {
        browser.set(look);
        browser.open(&web.url(""));
        browser.tab_to("Keys").click("config/").click("shop/").click("limits").click("Edit");
        browser
            .fill("Value", &format!("\n{}\nü", look.name))
            .click("Save")
            .see("Index of the last change");
        host.run(&format!(
            "[ \"$(portolan kv get config/shop/limits)\" = $'\\n{}\\nü' ]",
            look.name
        ));
    }

    // Back must not bring an old text into a form that has the key's new index.
    browser.click("Edit").fill("Value", "stale").click("Save").see("Index of the last change");
    host.run("portolan kv put config/shop/limits newer");
    browser.back().click("Save").see("Index of the last change");
    assert_eq!(host.run("portolan kv get config/shop/limits").stdout, "newer");

    browser.click("Edit").see("Value");
    host.run("portolan kv put config/shop/limits theirs");
    browser.fill("Value", r#"{"cart":60,"currencies":["EUR","USD"]}"#).click("Save");
    browser.see("somebody has changed this key").see("theirs").examine("conflict");
    assert_eq!(host.run("portolan kv get config/shop/limits").stdout, "theirs");
    browser.click("Save").click("JSON").see("\"cart\": 60").examine("key");
    browser.click("Bytes").see("7b 22 63 61");

    browser.click("Keys").see("config/");
    host.run(&format!("portolan kv put '{TAG}' '{EVIL}'"));
    let began = Instant::now();
    browser.see(TAG);
    println!("a new key has appeared after {:.0?}", began.elapsed());
    browser.examine("keys");
    browser.click(TAG).see(SHOWN);
    assert_eq!(browser.script("return document.querySelectorAll('main img').length"), 0);
    browser
        .click("Delete")
        .see(&format!("The key {TAG} has"))
        .click("Delete this key")
        .see("New key");
    assert_eq!(host.run("portolan kv get -keys").stdout, "config/");
    browser.fill("Part of a name, also in subfolders", "LIMIT\u{e007}").see("config/shop/limits");
}

fn change_the_fleet(browser: &Browser, web: &Web, shop: &Project<'_>, hosts: &[Host; 3]) {
    let has = |hosts: &[&Host], count| {
        wait_until(
            "so many copies run",
            seconds(60),
            || running(hosts, "web"),
            |it| it.len() == count,
        );
    };
    for (look, (version, value)) in LOOKS.into_iter().zip([(1, "1.0"), (2, "1.1"), (3, "1.0")]) {
        browser.set(look);
        browser.open(&web.url(""));
        browser
            .click("Hosts")
            .click("h3")
            .click("Drain")
            .see("to other hosts")
            .click("Drain h3")
            .see("drained");
        has(&[&hosts[2]], 0);
        browser.click("Activate").click("Activate h3").see("Machine");
        shop.host.wait_for_success("! portolan node ls | grep -i drain", seconds(10));

        browser
            .click("Projects")
            .click("shop")
            .click("History")
            .click(&format!("Roll back to version {version}"));
        browser
            .see("Volumes keep their data")
            .click(&format!("Roll shop back to version {version}"))
            .see("Why there");
        shop.wait_for(
            &format!("compose history | grep -E '^{} .* current'", version + 2),
            seconds(60),
        );
        assert_eq!(shop.shell("compose exec -T web sh -c 'echo $VERSION'").stdout, value);
    }
    browser.click("Scale web").fill("Replicas", "4").examine("scale");
    browser.click("Scale web of shop").see("shop-web-4");
    has(&hosts.each_ref(), 4);
    let before = shop.field("db", "StartedAt");
    browser.click("Restart db").see("the containers of db.").click("Restart db of shop");
    wait_until("db restarts", seconds(60), || shop.field("db", "StartedAt"), |it| *it != before);
    browser.see("4 of 4").see("peak").examine("project");
    browser.click("History").see("variable DB_PASSWORD").examine("history");
    assert!(!browser.text().contains("hunter2"));
    browser
        .click("Logs")
        .see("shop-db-1")
        .fill("Text in the log", "LISTENS\u{e007}")
        .see("web 1.0 listens");
    browser.open(&web.url("container?project=shop&name=shop-web-1"));
    assert!(!browser.see("DB_PASSWORD").text().contains("hunter2"));
    shop.fails("VERSION=2.0 compose up -d", &["rolled back"]);
    browser
        .click("Overview")
        .click_beside("update of shop has failed")
        .see("FATAL DB_URL is not set");
    browser.open(&web.url("project?name=shop&view=logs&q=listens"));
    // Only a removed container has its id after its name.
    browser.see("web 2.0 listens").see("shop-web-1 (");
}

/// A link keeps its focus and its target while the problem of a lost host appears above it.
fn keep_the_focus(browser: &Browser, web: &Web, lose_h3: impl FnOnce()) {
    browser.open(&web.url(""));
    browser.see("reports-render-1 has no place");
    browser.script("document.querySelector('.notices a[href$=\"name=reports\"]').focus()");
    lose_h3();
    let target = browser.see("host h3 (").script("return document.activeElement.search");
    assert_eq!(target, "?name=reports");
}

fn find_the_problems(browser: &Browser, web: &Web) {
    let from_the_overview = |problem| {
        browser.open(&web.url(""));
        browser.click_beside(problem)
    };
    for look in LOOKS {
        browser.set(look);
        from_the_overview("billing-worker-1 on h2")
            .see("ERROR no queue named <script>alert(1)</script>");
    }
    browser.examine("container");
    from_the_overview("billing-api-1 on h1 is unhealthy").see("the database refuses the password");
    from_the_overview("reports-render-1 has no place").see("node.labels.gpu == yes");
    from_the_overview("service search on h2").see("404 Not Found").examine("service");
    // Without the parenthesis, this could be a container that waits for the host.
    from_the_overview("host h3 (").see("This host does not answer");
    browser.click("Overview").see("host h3 (").examine("overview");
}

fn visit_the_other_pages(browser: &Browser, web: &Web) {
    for (page, text) in [
        ("projects", "without a place"),
        ("project?name=billing&view=logs", "no queue"),
        ("services", "primary"),
        ("hosts", "zone=east"),
        ("host?name=h2", "billing-worker-1"),
        ("networks", "shop_default"),
        ("network?name=shop_default", "h2"),
        ("volumes", "shop/db"),
        ("ingress", "x-ingress"),
    ] {
        browser.open(&web.url(page));
        browser.see(text).examine(if page.ends_with("logs") {
            "logs"
        } else {
            page.split('?').next().unwrap()
        });
    }
}
