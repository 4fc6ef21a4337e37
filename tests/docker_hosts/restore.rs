//! After a restore, a host publishes its containers again, also if it changes one of them before it has
//! noticed the restore.

use super::harness::{Hosts, seconds, wait_until};

/// Runs on the hosts of `attach`, which have the network `shop`.
pub(super) fn a_change_just_after_a_restore_does_not_hide_it(hosts: &Hosts<2>) {
    let [h1, h2] = hosts.all();
    let start = |name: &str| format!("docker run -d --name {name} --network shop box:1 sleep 1000");
    let has_name = |name: &str, expected: bool| {
        let lookup = format!("docker exec asking nslookup -type=a -timeout=1 {name}.");
        let is_found = || h1.try_run(&lookup).contains("Address: 10.");
        wait_until(&format!("{name} has an address: {expected}"), seconds(20), is_found, |found| {
            *found == expected
        });
    };
    h1.run(&start("asking"));
    for name in ["gone", "leaving"] {
        h2.run(&start(name));
        has_name(name, true);
    }
    let file = hosts.folder().join("backup").display().to_string();
    h2.run(&format!("portolan snapshot save {file}"));
    h2.run("docker rm -f gone");
    h2.run(&start("late"));
    has_name("late", true);

    h2.run(&format!("portolan snapshot restore {file} && docker network disconnect shop leaving"));
    has_name("late", true);
    has_name("gone", false);
}
