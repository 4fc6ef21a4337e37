//! Runs the same commands of `etcdctl` against the real etcd and against a follower of ours, and compares
//! what they print.

use crate::etcd::harness::{Endpoint, Etcdctl, Release, three_servers};

/// One command a line. `!` marks one that fails, `<` begins its input, and `LEASE` stands for a lease's id.
const V3: &str = r#"put a 1
put a 2 --prev-kv
put b 3 --lease=LEASE
put b 4 --ignore-lease
!put c --ignore-value
!put c 1 --lease=1
get a --rev=2
get a --from-key --sort-by=MODIFY --order=DESCEND --limit=1
get a c --keys-only --consistency=s
txn<value("a") = "2";;put c 5;get c;;del a;;
txn<mod("a") > "100";;;del c;;
lease list
lease keep-alive --once LEASE
lease revoke LEASE
lease timetolive LEASE
!lease revoke LEASE
compaction 4 --physical
!get a --rev=3
!get a --rev=100
!watch a --rev=2
del a --prefix --prev-kv
lock one echo held
alarm list
alarm disarm
!auth enable
user add root:secret
user grant-role root root
user add reader:secret
role add readers
role grant-permission readers read a --prefix
user grant-role reader readers
user get reader --detail
auth enable
!get a
get a --user=reader:secret
!get a --user=reader:wrong
!put a 1 --user=reader:secret
auth disable --user=root:secret
role delete readers
user list"#;

const V2: &str = "set /folder/a 1
!mk /folder/a 2
update /folder/a 2
!set /folder/a 3 --swap-with-value=1
set /folder/a 3 --swap-with-value=2
get /folder/a
!get /folder
mkdir /folder/inner
ls / --recursive --sort -p
watch /folder --recursive --after-index=1
!rmdir /folder
rm /folder/a
rm /folder --recursive
!get /folder/a";

#[tokio::test]
async fn etcdctl_3_5_prints_the_same() {
    let Some(release) = Release::v3_5() else { return };
    compare(&release).await;
}

#[tokio::test]
async fn etcdctl_3_4_prints_the_same() {
    let Some(release) = Release::v3_4() else { return };
    compare(&release).await;
}

async fn compare(release: &Release) {
    let (real, cluster) =
        tokio::join!(release.start(&["--enable-v2", "--bcrypt-cost=4"]), three_servers(&[]));
    let follower = Endpoint::of(&cluster.servers[cluster.followers().await[0]]);
    let (real, ours) = (release.etcdctl(real.endpoint()), release.etcdctl(follower));
    let (expected, printed) = tokio::join!(transcript(&real), transcript(&ours));
    for (printed, expected) in printed.iter().zip(&expected) {
        assert_eq!(printed, expected);
    }

    assert_eq!(ours.ok(&["member", "list"]).await.matches(", started, ").count(), 3);
    assert_eq!(ours.ok(&["endpoint", "status", "--cluster"]).await.matches("true").count(), 1);
    ours.ok(&["endpoint", "health", "--cluster"]).await;
    ours.ok(&["defrag", "--cluster"]).await;
    assert!(ours.v2().ok(&["cluster-health"]).await.ends_with("cluster is healthy"));
    assert_eq!(ours.v2().ok(&["member", "list"]).await.matches("isLeader=true").count(), 1);
    let mut observer = ours.spawn(&["elect", "--listen", "election"]);
    let mut candidate = ours.spawn(&["elect", "election", "first"]);
    assert_eq!(observer.line().await, candidate.line().await);
    assert_eq!(observer.line().await, "first");
}

async fn transcript(etcdctl: &Etcdctl) -> Vec<String> {
    let granted = etcdctl.ok(&["lease", "grant", "900"]).await;
    let lease = granted.split(' ').nth(1).expect("the output has an id");
    let mut printed = Vec::new();
    for line in V3.lines() {
        printed.push(run(etcdctl, &line.replace("LEASE", lease)).await.replace(lease, "LEASE"));
    }
    // Otherwise each command would choose a server, which may not have the last write yet.
    let v2 = etcdctl.v2().with(&["--no-sync"]);
    for line in V2.lines() {
        printed.push(run(&v2, line).await);
    }
    printed
}

async fn run(etcdctl: &Etcdctl, line: &str) -> String {
    let (command, input) = line.split_once('<').unwrap_or((line, ""));
    let args: Vec<_> = command.trim_start_matches('!').split(' ').collect();
    if !command.starts_with('!') {
        return format!(
            "{line}: {}",
            etcdctl.ok_with_input(&args, &input.replace(';', "\n")).await
        );
    }
    // The client's log has times, and an error of v2 ends with the index, which etcd's members use too.
    let output = etcdctl.fails(&args).await;
    let errors = output.lines().filter(|line| !line.starts_with('{'));
    let errors: Vec<_> =
        errors.map(|error| error.rsplit_once(" [").map_or(error, |(text, _)| text)).collect();
    format!("{line}: {errors:?}")
}
