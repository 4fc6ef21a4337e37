//! Tests of the harness itself.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;

use super::{Engine, Hosts, seconds};

#[test]
fn hosts_have_the_chosen_engines_and_are_removed_after_a_panic() {
    let Some(hosts) = Hosts::boot([Engine::V26, Engine::V20]) else { return };
    for (host, major) in hosts.all().iter().zip(["26.", "20."]) {
        let version = host.run("docker version --format '{{.Server.Version}}'");
        assert!(version.stdout.starts_with(major), "{version:?}");
    }
    hosts.all()[0].start_agent("-server -bootstrap-expect=1");
    let first_process = std::fs::read_to_string(hosts.all()[0].file("pid")).unwrap();
    let paths = [hosts.folder().to_owned(), Path::new("/proc").join(first_process.trim())];
    assert!(paths.iter().all(|path| path.exists()), "{paths:?}");

    let failing_test = AssertUnwindSafe(move || {
        let _hosts = hosts;
        resume_unwind(Box::new("a failure on purpose"))
    });
    assert!(catch_unwind::<_, ()>(failing_test).is_err());
    assert!(!paths.iter().any(|path| path.exists()), "one of {paths:?} is left over");
}

#[test]
fn each_host_has_files_of_its_own_that_outlast_a_power_cut() {
    let Some(hosts) = Hosts::boot([Engine::Absent; 2]) else { return };
    let [h1, h2] = hosts.all();
    h1.run("echo mine >/srv/only-on-h1");
    assert_eq!(h2.run("ls /srv").stdout, "");
    assert!(!Path::new("/srv/only-on-h1").exists());
    h1.power_off();
    h1.power_on();
    assert_eq!(h1.run("cat /srv/only-on-h1").stdout, "mine");
}

#[test]
fn an_agent_keeps_its_data_over_a_kill_a_stop_and_a_power_cut() {
    let Some(hosts) = Hosts::boot([Engine::V28]) else { return };
    let [host] = hosts.all();
    host.start_agent("-server -bootstrap-expect=1");
    host.wait_for_success("portolan kv put color blue", seconds(30));
    let restart_and_read = || {
        assert!(!host.try_run("portolan members").succeeded(), "the agent still answers");
        host.restart_agent();
        assert_eq!(host.wait_for_success("portolan kv get color", seconds(30)).stdout, "blue");
    };

    host.kill_agent();
    restart_and_read();
    assert!(host.stop_agent().success());
    restart_and_read();
    host.power_off();
    host.power_on();
    restart_and_read();
}
