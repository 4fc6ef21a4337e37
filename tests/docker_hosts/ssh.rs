//! A machine that is no member works on a cluster through a real `sshd`.

use super::harness::{Engine, Host, Hosts, seconds};
use crate::harness::skip;

/// Where `engines get` unpacks the server.
pub(super) const SSHD: &str = "${PEERS:-$HOME/.cache/portolan-peers}/sshd";

/// Gives a host its own users, who all have the folder /run/home.
const USERS: &str = r"
    mkdir /run/home
    printf '%s:*:%s:%s::/run/home:/bin/sh\n' root 0 0 sshd 100 100 admin 4000 4000 guest 4001 4001 >/run/passwd
    printf 'root:x:0:\nportolan:x:850:admin\n' >/run/group
    mount --bind /run/passwd /etc/passwd
    mount --bind /run/group /etc/group";

#[test]
fn a_laptop_administers_a_cluster_over_ssh() {
    let Some(hosts) = Hosts::boot([Engine::V28; 2]) else { return };
    let [server, laptop] = hosts.all();
    if !server.try_run(&format!("test -d {SSHD}")).succeeded() {
        return skip("contexts", "there is no sshd yet: run 'tests/hosts/engines get'");
    }
    set_up_ssh(server, laptop, &hosts.folder().join("key").display().to_string());
    let config = format!("-config-dir={}", server.file("config").display());
    server.run(&format!(
        r#"mkdir {0}; echo 'data_dir = "{1}"' >{0}/own.hcl; portolan cluster create -traffic=false -no-start {config} -bind={2}"#,
        server.file("config").display(),
        server.file("agent").display(),
        server.address()
    ));
    server.start_agent(&format!("-docker {config}"));
    server.wait_for_text("portolan node ls", "certified", seconds(30));

    let at = server.address();
    let run =
        |line: &str| laptop.try_run(&format!("export HOME=/run/home XDG_CONFIG_HOME=; {line}"));
    let assert_prints = |line: &str, text: &str, is_success: bool| {
        let output = run(line);
        assert!(output.contains(text) && output.succeeded() == is_success, "{text:?}: {output:?}");
    };
    assert_prints(&format!("portolan context add prod ssh://admin@{at}"), "Added prod", true);
    assert_prints("portolan context use prod && portolan context ls", "prod *", true);
    server.wait_for_text("portolan status", "All is well", seconds(30));
    assert_prints("portolan status", "All is well", true);
    assert_prints("portolan node ls", "certified", true);
    assert_prints("portolan cluster token", &format!("portolan cluster join {at},dc1,"), true);
    let text = "$(touch /run/home/ran); `false` \"";
    assert_prints(&format!("portolan kv put 'a;b' '{text}'"), "Success", true);
    assert_eq!(server.run("test ! -e /run/home/ran; portolan kv get 'a;b'").stdout, text);

    ctrl_c_reaches_the_container(laptop);
    assert_prints("portolan kv put a b", "Cluster: prod (ssh://", true);
    assert_prints(
        "portolan context use default && portolan node ls -context prod",
        "certified",
        true,
    );
    super::compose::team::production_runs_what_was_asked_for(server, laptop);
    assert_prints("portolan context use prod", "prod", true);

    let through = |address: &str| format!("PORTOLAN_HOST='{address}' portolan node ls");
    assert_prints(&through(&format!("ssh://guest@{at}")), "usermod -aG portolan", false);
    assert_prints(&through(&format!("ssh://admin@{at}:23")), "Connection refused", false);
    assert_prints(&through("ssh://-oProxyCommand=id"), "ssh://[USER@]HOST[:PORT]", false);
    assert_prints("portolan context rm prod && portolan node ls", "127.0.0.1:8500", false);

    // The first server refuses the connection, and the second one accepts it and stays silent.
    server.run("setsid nc -dkl 24 </dev/null >/dev/null 2>&1 & true");
    server.wait_for_success("ss -ltn | grep ':24 '", seconds(10));
    let all = format!("ssh://admin@{at}:23 ssh://admin@{at}:24 ssh://admin@{at}");
    assert_prints(&format!("portolan context add all {all} && portolan context ls"), &all, true);
    let write = "PORTOLAN_CONTEXT=all timeout 25 portolan kv put several yes";
    assert_prints(write, &format!("using ssh://admin@{at}."), true);
    assert_eq!(server.run("portolan kv get several").stdout, "yes");
    assert_prints(&format!("portolan context add gone ssh://{at}:23 ssh://{at}:26"), "Added", true);
    assert_prints("PORTOLAN_CONTEXT=gone portolan kv get a", "no server of the context", false);
}

/// A terminal sends Ctrl-C to a whole group of processes, which has `ssh` too.
fn ctrl_c_reaches_the_container(laptop: &Host) {
    let job = "trap 'echo last words; exit 9' INT; echo ready; while :; do sleep 0.1; done";
    let file = laptop.file("job.yaml");
    let yaml = format!("services: {{job: {{image: 'box:1', command: [sh, -c, {job:?}]}}}}");
    std::fs::write(&file, yaml).unwrap();
    let output = laptop.try_run(&format!(
        "export HOME=/run/home XDG_CONFIG_HOME=; cd; set -m
         portolan compose -p job -f {} run --rm -T job </dev/null &>said &
         until grep -qs ^ready said || ! kill -0 $!; do sleep 0.1; done
         kill -INT -- -$!; wait $! || echo code $?; cat said",
        file.display()
    ));
    assert!(output.contains("code 9") && output.contains("last words"), "{output:?}");
}

/// Every user of the server accepts the laptop's key, and the laptop knows the key of each host.
pub(super) fn set_up_ssh(server: &Host, laptop: &Host, key: &str) {
    laptop.run(&format!(
        "{USERS}
         ssh-keygen -q -t ed25519 -N '' -f {key}
         mkdir /run/home/.ssh
         cp {key} /run/home/.ssh/id_ed25519
         echo \"* $(cat {key}.pub)\" >/run/home/.ssh/known_hosts"
    ));
    start_sshd(server, key);
}

/// Lets the laptop of [`set_up_ssh`] in, until the host loses its power.
pub(super) fn start_sshd(server: &Host, key: &str) {
    server.run(&format!(
        "{USERS}
         mkdir /run/sshd /run/bin
         chmod 777 /run/home
         touch /run/bin/portolan
         mount --bind \"$(command -v portolan)\" /run/bin/portolan
         LD_LIBRARY_PATH=$(echo {SSHD}/usr/lib/*-linux-gnu) {SSHD}/usr/sbin/sshd -f /dev/null -h {key} \
             -o AuthorizedKeysFile={key}.pub -o StrictModes=no -o SetEnv=PATH=/run/bin"
    ));
}
