//! The project `examples/shop`, with real PostgreSQL, Redis and nginx, from a machine that is no member.

use super::fleet::{NO_RESOLVER, Project, running, start_cluster_with, wait_for_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds};
use crate::docker_hosts::ssh::{SSHD, set_up_ssh};
use crate::harness::skip;

const SHOP: &str = include_str!("../../../examples/shop/compose.yaml");
const IMAGES: &str = "${PEERS:-$HOME/.cache/portolan-peers}/images";
const ROWS: &str = "[ $(compose exec -T db psql -U shop -Atc 'SELECT count(*) FROM orders') = 1 ]";

#[test]
fn the_first_example_runs_on_three_hosts_and_keeps_its_data() {
    let engines = [Engine::V28, Engine::V28, Engine::V26, Engine::Absent];
    let Some(hosts) = Hosts::boot_with(engines, NO_RESOLVER) else { return };
    let [h1, h2, h3, laptop] = hosts.all();
    if !h1.try_run(&format!("test -d {SSHD} -a -d {IMAGES}")).succeeded() {
        return skip(
            "the first example",
            "run 'tests/hosts/engines get' and 'tests/hosts/images get'",
        );
    }
    set_up_ssh(h1, laptop, &hosts.folder().join("key").display().to_string());
    std::thread::scope(|scope| {
        for host in [h1, h2, h3] {
            scope.spawn(|| {
                host.run(&format!("for image in {IMAGES}/*.tar; do docker load -qi $image; done"))
            });
        }
        start_cluster_with(&[h1, h2, h3], 3, "ui = true");
    });
    // The Engine starts a process for each health check. Six of them a second would keep a processor busy.
    let yaml = &SHOP.replace("interval: 1s", "interval: 5s");
    let prelude = format!(
        "export HOME=/run/home XDG_CONFIG_HOME= PORTOLAN_HOST=ssh://admin@{}",
        h1.address()
    );
    let shop = Project { prelude: &prelude, ..Project::new(laptop, "shop", yaml) };

    let up = shop.shell("compose up -d --wait");
    assert!(up.contains(&format!("{}:8080->80/tcp", h1.address())), "{up:?}");
    assert!(laptop.run(&format!("curl -sf http://{}:8080/", h1.address())).contains("nginx"));
    assert!([h1, h2, h3].iter().all(|host| running(&[host], "web").len() == 1));
    h2.wait_for_success(
        "[ $(dig +short @127.0.0.1 -p 8600 SRV web.service.consul | wc -l) = 3 ]",
        seconds(10),
    );
    let starts = || ["ID", "StartedAt"].map(|field| shop.field("proxy web db cache", field));
    let before = starts();
    shop.shell("compose up -d --wait");
    assert_eq!(starts(), before);

    work_from_afar(&shop, &[h1, h2, h3]);
    shop.shell("compose down");
    assert!([h1, h2, h3].iter().all(|host| host.run("docker ps -aq").stdout.is_empty()));
    assert!(!h1.run("portolan network ls").contains("shop_default"));
    super::rotation::a_password_is_rotated_and_follows_its_data(h1);
    shop.shell(&format!("compose up -d --wait; {ROWS}"));
    survive_a_drain_and_a_power_cut(&shop, &hosts.all()[..3]);
}

fn work_from_afar(shop: &Project<'_>, hosts: &[&Host]) {
    let insert = "psql postgres://shop:secret@db/shop -c 'INSERT INTO orders DEFAULT VALUES'";
    shop.shell(&format!("compose run --rm migrate {insert}; {ROWS}"));
    assert_eq!(
        shop.try_shell("echo 7 | compose run --rm --no-deps cache sh -c 'read a; exit $a'")
            .status
            .code(),
        Some(7)
    );
    let terminal = shop.shell(
        "script -qec \"portolan compose exec --index 3 web sh -c 'tty; hostname'\" /dev/null",
    );
    let third = &shop.field("web", "ID")[2];
    assert!(
        terminal.contains("/dev/pts/") && terminal.contains(third.get(..12).unwrap()),
        "{terminal:?}"
    );

    // A follower that began before the copy existed gets its lines too.
    shop.shell(
        "portolan compose logs -f --tail 0 web >log 2>&1 & follower=$!
         compose scale web=4
         until grep -q 'web-4 .*GET /marker' log; do compose exec -T --index 4 web curl -s localhost/marker >/dev/null || true; sleep 0.2; done
         kill $follower",
    );
    assert_eq!(running(hosts, "web"), ["shop-web-1", "shop-web-2", "shop-web-3", "shop-web-4"]);
}

fn survive_a_drain_and_a_power_cut(shop: &Project<'_>, hosts: &[Host]) {
    let (name, db) = (shop.field("db", "Host").remove(0), shop.host_of("db", hosts));
    let reason =
        format!("shop-db-1 can't move: {name} is drained, but volume shop_data is on {name}");
    shop.fails(&format!("portolan node drain {name}"), &[&reason, "has moved"]);
    assert_eq!(running(&[db], "web"), [""; 0]);
    shop.shell(&format!("{ROWS}; portolan node activate {name}"));

    let others: Vec<_> = hosts.iter().filter(|host| !std::ptr::eq(*host, db)).collect();
    let shop = &Project { prelude: "", ..shop.on(others[0]) };
    let migrated = shop.field("migrate", "StartedAt");
    db.power_off();
    shop.wait_for(
        &format!("compose ps db | grep '{name} is down, but volume shop_data is on {name}'"),
        seconds(40),
    );
    shop.fails("portolan status", &["shop-db-1 waits for its host"]);
    assert!(others.iter().all(|host| !host.run("docker volume ls").contains("shop_data")));
    db.power_on_with_agent();
    wait_for_cluster(others[0], 3, 3);
    shop.wait_for(ROWS, seconds(60));
    assert_eq!(shop.field("migrate", "StartedAt"), migrated);
    shop.shell("compose down -v");
    assert!(
        hosts
            .iter()
            .all(|host| host.run("docker volume ls -q --filter name=shop").stdout.is_empty())
    );
}
