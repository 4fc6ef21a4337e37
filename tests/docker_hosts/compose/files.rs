//! The paths of a project: what can be written exists once, and what is read-only follows its source.

use tokio::time::Instant;

use super::fleet::{NO_RESOLVER, Project, start_cluster};
use crate::docker_hosts::harness::{Engine, Host, Hosts, seconds, wait_until};
use crate::docker_hosts::ssh::{SSHD, set_up_ssh};
use crate::harness::{setting, skip};

/// `./site` is too large for a template, and the others are part of it.
const SITE: &str = "
services:
  web:
    image: box:1
    command: [sh, -c, '! grep -q bad /app.conf && cp /app.conf /started && exec httpd -f']
    stop_signal: KILL
    volumes: ['./app.conf:/app.conf:ro', './certs:/certs:ro', './site:/site:ro', './live:/site/mode:ro']
    deploy: {replicas: 3, update_config: {monitor: 1s}}
";
const NOTES: &str = "
services:
  app: {image: 'box:1', command: sleep 1000, stop_signal: KILL, volumes: ['./db:/db']}
";
/// A global service gets a writable file as all services of earlier releases did.
const ON_H2: &str =
    "deploy: {mode: global, placement: {constraints: [node.hostname==h2]}}, volumes:";

#[test]
fn data_stays_at_home_and_read_only_paths_follow_their_source() {
    let engines = [Engine::V28, Engine::V28, Engine::V28, Engine::Absent];
    let Some(hosts) = Hosts::boot_with(engines, NO_RESOLVER) else { return };
    let [h1, h2, h3, laptop] = hosts.all();
    let all = [h1, h2, h3];
    start_cluster(&all, 3);
    let site =
        Project { prelude: "export XDG_CACHE_HOME=/run/cache", ..Project::new(h1, "site", SITE) };
    follow_edits(&site, &all);
    keep_installations_apart(&site.on(h2));
    replace_under_mount(&site);
    roll_back(&site, &all);
    bring_home(&Project::new(h1, "notes", NOTES), h2);
    wait_for_disk(&Project::new(h1, "disk", &NOTES.replace("./db:", "./mnt/db:")));
    if h1.try_run(&format!("test -d {SSHD}")).succeeded() {
        set_up_ssh(h1, laptop, &hosts.folder().join("key").display().to_string());
        deploy_from_laptop(laptop, h1);
    } else {
        skip("files from a laptop", "there is no sshd yet: run 'tests/hosts/engines get'");
    }
    if let Some(files) = setting("PORTOLAN_FILES") {
        measure(&all, files.parse().unwrap());
    }

    // A new copy gets the latest state, and not what was deployed, although the original is gone.
    site.shell("echo last | tee certs/site.pem >site/index.html");
    wait_for_copies(&all, "/certs/site.pem /site/index.html", "last last");
    for host in [h2, h3] {
        wait_until(
            "the leader names all trees",
            seconds(20),
            || stored(host),
            |all| all.contains("latest/") && !all.contains("offered/"),
        );
    }
    h1.power_off();
    wait_for_copies(&[h2, h3], "/certs/site.pem /site/index.html", "last last");
    site.on(h2).shell("compose down");
    for host in [h2, h3] {
        let files = host.file("agent/compose/delivered-trees/site");
        wait_until("the host deletes the files", seconds(20), || files.exists(), |exists| !exists);
    }
}

/// The paths and sizes in a host's store of the project `site`, without its objects. Empty if there is no store.
fn stored(host: &Host) -> String {
    let store = host.file("agent/compose/delivered-trees/site");
    let find = "-name objects -prune -o -printf '%P %s\\n'";
    host.try_run(&format!("find {} {find}", store.display())).stdout
}

/// What each running copy of `web` reads in these files.
fn copies(hosts: &[&Host], files: &str) -> Vec<String> {
    let line = format!(
        "for id in $(docker ps -q --filter label=com.docker.compose.project=site); do
             docker exec $id cat {files} 2>&1 | xargs || true
         done"
    );
    let of = |host: &&Host| host.run(&line).stdout.lines().map(str::to_owned).collect::<Vec<_>>();
    hosts.iter().flat_map(of).collect()
}

#[track_caller]
fn wait_for_copies(hosts: &[&Host], files: &str, expected: &str) {
    let what = format!("three copies read {expected:?}");
    wait_until(&what, seconds(40), || copies(hosts, files), |found| *found == [expected; 3]);
}

fn follow_edits(site: &Project<'_>, hosts: &[&Host]) {
    site.shell(
        "mkdir certs site; echo live >live; echo test >site/mode; echo one | tee app.conf certs/site.pem >site/index.html
         head -c 3M /dev/urandom >site/photo.jpg; compose up -d --wait",
    );
    let mut places = site.field("web", "Host");
    places.sort();
    assert_eq!(places, ["h1", "h2", "h3"]);
    assert_eq!(copies(hosts, "/app.conf /certs/site.pem /site/index.html"), ["one one one"; 3]);
    wait_for_copies(hosts, "/started", "one");

    // No command of ours is involved, as in the cron job that renews a certificate.
    site.shell(
        "echo renewed >new; mv new certs/site.pem; echo added | tee site/mode >site/news.html",
    );
    // The edit of a file under another mount must not remove that mount.
    wait_for_copies(hosts, "/certs/site.pem /site/news.html /site/mode", "renewed added live");
    // These commands don't wait for the next look at the files.
    site.shell("echo edited >app.conf; compose restart web");
    wait_for_copies(hosts, "/started", "edited");
    let read = site.shell(
        "for n in 1 2 3; do echo $n >site/news.html; compose exec -T --index $n web cat /site/news.html; done",
    );
    assert_eq!(read.stdout, "1\n2\n3");
    // A path that can't be sent any more doesn't lock the user out.
    let warned = site.shell(
        "mkfifo site/pipe; for n in 1 2 3; do compose exec -T --index $n web true; done; rm site/pipe",
    );
    assert!(warned.contains("the container may have older files"), "{warned:?}");
    let again = site.shell("compose up -d --wait");
    assert!(again.contains("./site: sent 1 kB to h1"), "{again:?}");
}

/// The new file has the deployed content, so only its inode shows that the mount is outdated.
fn replace_under_mount(site: &Project<'_>) {
    let sentence = "on h1 still has the old ./app.conf";
    let status = || site.shell("portolan status || true").contains(sentence);
    assert!(!status());
    site.shell("cp -p app.conf new; mv new app.conf");
    wait_until("status names the file", seconds(30), status, |is_named| *is_named);
    let warned = site.shell("for n in 1 2 3; do compose exec -T --index $n web true; done");
    assert!(warned.stderr.contains(sentence), "{warned:?}");
    site.shell("compose restart web");
    wait_until("status no longer names it", seconds(30), status, |is_named| !is_named);
    // A script doesn't wait until the host has noticed its checkout.
    site.shell(
        "cp -p app.conf new; mv new app.conf; compose up -d --wait
         test /proc/$(docker inspect -f '{{.State.Pid}}' $(docker ps -qf name=site-web))/root/app.conf -ef app.conf",
    );
}

fn roll_back(site: &Project<'_>, hosts: &[&Host]) {
    let (files, expected) = ("/started /app.conf /site/index.html", "edited edited one");
    let back = site
        .shell("echo two | tee app.conf >site/index.html; compose up -d --wait; compose rollback");
    assert!(back.contains("web has ./app.conf, ./site of the restored version"), "{back:?}");
    wait_for_copies(hosts, files, expected);
    assert_eq!(site.shell("cat app.conf site/index.html").stdout, "two\ntwo");
    site.shell("echo still >certs/site.pem");
    wait_for_copies(hosts, &format!("{files} /certs/site.pem"), &format!("{expected} still"));

    site.shell("compose up -d --wait");
    site.fails(
        "echo bad >app.conf; compose up -d --wait",
        &["web has ./app.conf of the restored version"],
    );
    wait_for_copies(hosts, files, "two two two");
    assert_eq!(site.shell("cat app.conf").stdout, "bad");
}

fn bring_home(notes: &Project<'_>, h2: &Host) {
    notes.write("compose.yaml", &NOTES.replace("volumes:", ON_H2));
    notes.shell(
        "echo first >db; compose up -d --wait; compose exec -T app sh -c 'echo second >>/db'",
    );
    assert_eq!(notes.shell("cat db").stdout, "first");
    notes.write("compose.yaml", NOTES);
    let copy = h2.file("agent/compose/delivered-writable").display().to_string();
    notes.fails("echo other >db; compose up -d", &["h1:/srv/notes/db", &format!("h2:{copy}")]);
    let home = notes.shell("echo first >db; compose up -d --wait");
    assert!(home.contains("app has changed it on h2") && home.contains("add :ro"), "{home:?}");
    assert_eq!(notes.field("app", "Host"), ["h1"]);
    let rows = notes.shell(
        "compose exec -T app sh -c 'echo third >>/db'; compose down; compose up -d --wait
         compose exec -T app cat /db | cmp - db; xargs <db",
    );
    assert_eq!(rows.stdout, "first second third");
}

fn wait_for_disk(project: &Project<'_>) {
    const MISSING: &str = "was on the disk at /srv/disk/mnt, and no disk is mounted";
    let note = project.host.file("agent/compose/guarded.json");
    project.shell("mkdir mnt; mkfs.ext4 -q image 8M; mount -o loop image mnt; compose up -d");
    project.wait_for(&format!("grep -q /srv/disk/mnt {}", note.display()), seconds(10));

    project.fails("compose stop; umount mnt; compose start", &[MISSING]);
    project.fails("compose run --rm -T app true", &[MISSING]);
    project.shell("compose down app; compose up -d; compose down");
}

fn deploy_from_laptop(laptop: &Host, home: &Host) {
    let prelude = format!(
        "export HOME=/run/home XDG_CACHE_HOME= PORTOLAN_HOST=ssh://root@{}",
        home.address()
    );
    let yaml = NOTES.replace("'./db:/db'", "'./db:/db', './conf:/conf', './large:/large:ro'");
    let blog = Project { prelude: &prelude, ..Project::new(laptop, "blog", &yaml) };
    let place = home.file("agent/compose/delivered-data/blog/project/db");
    let first = blog.shell(
        "mkdir db; echo first | tee conf >db/rows; head -c 2M /dev/urandom >large; compose up -d --wait
         compose exec -T app cat /large | cmp - large
         compose exec -T app sh -c 'echo second >>/db/rows'; compose down",
    );
    assert!(first.contains(&format!("lives at h1:{}", place.display())), "{first:?}");

    // An edit arrives unless a container has changed the path too, and a refused command sends nothing.
    blog.fails("echo other >db/rows; echo new >conf; compose up -d", &["--accept ./db\""]);
    assert_eq!(std::fs::read_to_string(place.with_file_name("conf")).unwrap(), "first\n");
    let second =
        blog.shell("compose up -d --wait --accept ./db; compose exec -T app cat /db/rows /conf");
    assert_eq!(second.stdout, "first\nsecond\nnew");

    // With `:ro`, only what no container has changed comes from the laptop again.
    blog.write("compose.yaml", &yaml.replace(":/db'", ":/db:ro'").replace(":/conf'", ":/conf:ro'"));
    let third = blog
        .shell("echo edited >conf; compose up -d --wait; compose exec -T app cat /db/rows /conf");
    assert_eq!(third.stdout, "first\nsecond\nedited");
    assert!(third.contains("./db: containers have written it, so it lives at h1:"), "{third:?}");

    // A project that has begun on the home host keeps its data there.
    let notes = Project { prelude: &prelude, ..Project::new(laptop, "notes", NOTES) };
    notes.fails("echo other >db; compose up -d", &["--accept ./db\""]);
    let rows =
        notes.shell("compose up -d --wait --accept ./db; compose exec -T app cat /db | xargs");
    assert!(rows.stdout == "first second third" && rows.contains("h1:/srv/notes/db"), "{rows:?}");
}

/// Times a folder with so many files of 10 kB on its way to two more hosts, beside `tar | nc`.
fn measure(hosts: &[&Host], files: u32) {
    let yaml = "services: {web: {image: 'box:1', command: sleep 1000, stop_signal: KILL, scale: 3, volumes: ['./site:/site:ro']}}";
    let project = |name| Project {
        prelude: "export XDG_CACHE_HOME=/run/cache",
        ..Project::new(hosts[0], name, yaml)
    };
    let (large, empty) = (project("large"), project("empty"));
    large.shell(&format!(
        "for n in $(seq 100); do mkdir -p site/$n; head -c {files}00 /dev/urandom | split -b 10000 - site/$n/; done
         sync; sleep 3"
    ));
    empty.shell("mkdir site; touch site/one");
    let time = |what: &str, project: &Project<'_>, line: &str| {
        let began = Instant::now();
        let output = project.shell(line);
        let sent = output.stderr.lines().find(|line| line.contains("kB")).unwrap_or_default();
        println!("{what}: {:.2} s {sent}", began.elapsed().as_secs_f64());
    };
    std::thread::scope(|scope| {
        for host in &hosts[1..] {
            scope.spawn(|| {
                host.run("mkdir /srv/tar; nc -dl 9000 | (tar -xC /srv/tar; sync -f /srv/tar)")
            });
            host.wait_for_success("ss -ltn | grep :9000", seconds(10));
        }
        let send = |host: &&Host| format!("tar -c site | nc -N {} 9000 &\n", host.address());
        time(
            "tar | nc, and sync",
            &large,
            &(hosts[1..].iter().map(send).collect::<String>() + "wait"),
        );
    });
    for what in ["the first up", "an unchanged up"] {
        time(&format!("{what} with one file"), &empty, "compose up -d");
        time(&format!("{what} with {files} files"), &large, "compose up -d");
        large.shell("sync; sleep 3");
    }
    time("an up after an edit", &large, "echo edited >site/1/aa; compose up -d");
    for project in [large, empty] {
        project.shell("compose down");
    }
}

/// Docker Compose runs a project with the same name and folder on this host.
fn keep_installations_apart(twin: &Project<'_>) {
    twin.write("compose.yaml", "services: {web: {image: 'box:1'}}");
    twin.shell(
        "docker run -d --name twin --network none -l com.docker.compose.project=site -l com.docker.compose.service=web \
             -l com.docker.compose.config-hash=1 -l com.docker.compose.oneoff=False box:1 sleep 1000",
    );
    let refusal = "{ compose --dry-run down 2>&1 || true; } | grep 'second installation'";
    twin.wait_for(refusal, seconds(30));
    twin.shell("docker rm -f twin; rm compose.yaml");
}
