//! The order of the routines, and the check of what clients see.

use std::cell::Cell;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::harness::{Rng, program, until};

const LIMIT: Duration = Duration::from_mins(2);
/// How long a member may take for a read. One that doesn't serve may keep the connection waiting.
const READ_TIME: Duration = Duration::from_secs(5);
const READ_PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
pub(super) enum Routine {
    /// A running member is removed and added again.
    RemoveAndAdd,
    WipeOne,
    /// The only member that keeps its data has missed a write.
    WipeMajority,
    /// One member goes on alone, and then the others return with their data.
    Force,
    RestoreBackup,
    RestoreFolder,
}

pub(super) trait Member: Sized {
    fn found() -> [Self; 3];
    fn host(&self) -> Ipv4Addr;
    async fn wait_until_ready(&self);
    /// The counter, or 0 if the store lacks it.
    async fn read(host: Ipv4Addr) -> Option<u64>;
    async fn write(host: Ipv4Addr, count: u64) -> Option<()>;
    /// All three run before and after this.
    async fn follow(routine: Routine, members: &mut [Self; 3], counter: &Counter);
}

#[derive(Default)]
pub(super) struct Counter {
    last: Cell<u64>,
    /// What clients must see at least.
    pub(super) floor: Cell<u64>,
    restores: Cell<u64>,
}

impl Counter {
    /// The operator gives up the writes after this one.
    pub(super) fn allow(&self, count: u64) {
        self.floor.set(count);
        self.restores.set(self.restores.get() + 1);
    }

    pub(super) async fn raise<M: Member>(&self, member: &M) {
        let count = self.last.get() + 1;
        self.last.set(count);
        until("a write succeeds", LIMIT, || M::write(member.host(), count)).await;
        self.floor.set(count);
    }

    async fn read<M: Member>(&self, host: Ipv4Addr) -> Option<u64> {
        let before = self.floor.get();
        let restores = self.restores.get();
        let seen = timeout(READ_TIME, M::read(host)).await.ok()??;
        assert!(
            seen >= before || restores != self.restores.get(),
            "{host} serves {seen} after the write of {before}"
        );
        Some(seen)
    }

    async fn keep_reading<M: Member>(&self, host: Ipv4Addr) {
        loop {
            self.read::<M>(host).await;
            sleep(READ_PAUSE).await;
        }
    }

    async fn assert_everywhere<M: Member>(&self, members: &[M]) {
        for member in members {
            member.wait_until_ready().await;
            let (seen, _) =
                until("the member serves", LIMIT, || self.read::<M>(member.host())).await;
            assert_eq!(seen, self.floor.get(), "at {}", member.host());
        }
    }
}

fn setting(name: &str) -> u64 {
    std::env::var_os(name).map_or(1, |text| text.to_str().unwrap().parse().unwrap())
}

/// Each round has every routine once.
pub(super) async fn run<M: Member>() {
    use Routine::{Force, RemoveAndAdd, RestoreBackup, RestoreFolder, WipeMajority, WipeOne};
    let mut rng = Rng::new(setting("PORTOLAN_ROUTINES_SEED"));
    let mut members = M::found();
    let counter = Counter::default();
    let readers =
        join_all(members.each_ref().map(|member| counter.keep_reading::<M>(member.host())));
    let operator = async {
        for _ in 0..setting("PORTOLAN_ROUTINES_ROUNDS") {
            let mut routines =
                vec![RemoveAndAdd, WipeOne, WipeMajority, Force, RestoreBackup, RestoreFolder];
            while !routines.is_empty() {
                let routine = routines.remove(rng.below(routines.len()));
                counter.raise(&members[0]).await;
                counter.assert_everywhere(&members).await;
                members.swap(0, rng.below(3));
                eprintln!("{routine:?} with {:?}", members.each_ref().map(M::host));
                Box::pin(M::follow(routine, &mut members, &counter)).await;
                counter.assert_everywhere(&members).await;
            }
        }
    };
    tokio::select! {
        _ = readers => {}
        () = Box::pin(operator) => {}
    }
}

/// A shell for the first commands under a heading of a page, with the programs of `tools`.
pub(super) fn recipe(page: &str, heading: &str, tools: &Path) -> Command {
    let (_, section) = page.split_once(&format!("# {heading}\n")).unwrap();
    let script = section.split_once("```sh\n").unwrap().1.split_once("```").unwrap().0;
    let mut command = Command::new("/bin/bash");
    command
        .env_clear()
        .kill_on_drop(true)
        .env("PATH", format!("{}:/usr/bin:/bin", tools.display()));
    command
        .env("PORTOLAN", program())
        .arg("-euc")
        .arg(format!("portolan() {{ \"$PORTOLAN\" \"$@\"; }}\n{script}"));
    command
}

/// Repeats commands, which an election may interrupt.
pub(super) async fn insist(command: impl Fn() -> Command) {
    let succeeds = || async { command().status().await.unwrap().success().then_some(()) };
    until("the commands of the page succeed", LIMIT, succeeds).await;
}
