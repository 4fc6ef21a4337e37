//! Makes the random steps of one round, in a subtree of its own. They use few paths, so that they often meet.

use bytes::Bytes;
use zookeeper_proto::{Acl, Create, CreateKind, Id, Op, Request, SetWatches};

use super::requests::{add_watch, create, get, reads, set_quota};
use super::side::{LOGINS, Step};
use crate::harness::Rng;

/// No path lies below this one, so a container there never ends by itself.
const LEAF: &str = "/c";
const PATHS: [&str; 12] = [
    "",
    "/a",
    "/a",
    "/a",
    "/b",
    "/b",
    LEAF,
    "/a-",
    "/a/b",
    "/a/b",
    "/a/b/\u{e9}",
    "/a/b0000000000",
];
const ODD_PATHS: [&str; 8] = ["/", "/a/", "//a", "/.", "/a/..", "/a\0", "/\u{1}", "/none/a"];
const IDS: [(&str, &str); 8] = [
    ("world", "anyone"),
    ("world", "anyone"),
    ("auth", ""),
    ("auth", ""),
    ("digest", "alice:aYXlLOpEooaV1cRAvUL1fp9Qt7E="),
    ("ip", "127.0.0.0/8"),
    ("ip", "192.0.2.1"),
    ("sasl", "alice"),
];
const SOFT_QUOTA: &str = "count=2,bytes=5";
const HARD_QUOTA: &str = "count=-1,bytes=-1=;byteHardLimit=20;countHardLimit=8";
/// No node expires during a test.
const TTL: CreateKind = CreateKind::Ttl(1 << 30);

pub(super) struct Round<'a> {
    rng: &'a mut Rng,
    root: String,
    quota: Option<&'static str>,
    session: usize,
}

impl<'a> Round<'a> {
    pub(super) fn new(rng: &'a mut Rng, number: usize) -> Self {
        let quota = [None, Some(SOFT_QUOTA), None, Some(HARD_QUOTA)][number % 4];
        Self { rng, root: format!("/round{number}"), quota, session: 0 }
    }

    /// The steps, each with its session.
    pub(super) fn steps(mut self, count: usize) -> Vec<(usize, Step)> {
        let mut start = vec![create(&self.root, ""), create(&format!("{}/stays", self.root), "1")];
        start.extend(self.quota.iter().flat_map(|limits| set_quota(&self.root, limits)));
        let mut steps: Vec<_> = start.into_iter().map(|request| (0, Step::Call(request))).collect();
        for _ in 0..count {
            self.session = self.rng.below(LOGINS.len());
            steps.push((self.session, self.step()));
        }
        steps
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.rng.below(choices.len())].clone()
    }

    fn several<T>(&mut self, most: usize, make: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.rng.below(most + 1)).map(|_| make(self)).collect()
    }

    fn path(&mut self) -> String {
        let end = if self.rng.below(12) == 0 { self.pick(&ODD_PATHS) } else { self.pick(&PATHS) };
        format!("{}{end}", self.root)
    }

    /// A path, and the mode of the session's persistent watch there. It never has two modes; see `intended.rs`.
    fn watched_path(&mut self) -> (String, Option<i32>) {
        let end = self.pick(&PATHS);
        let sum: usize = end.bytes().chain(self.root.bytes()).map(usize::from).sum();
        (
            format!("{}{end}", self.root),
            [Some(0), None, Some(1), None, None][(sum + self.session) % 5],
        )
    }

    fn step(&mut self) -> Step {
        Step::Call(match self.rng.below(50) {
            0 => return Step::Replace,
            1..3 => return Step::Reconnect(self.watches(), self.rng.below(30)),
            3..21 => Request::Write(self.write()),
            // See `intended.rs` for hard quotas in a longer multi.
            21..26 => {
                Request::Multi(self.several(
                    if self.quota == Some(HARD_QUOTA) { 1 } else { 4 },
                    Self::part_of_multi,
                ))
            }
            26..28 => self.set_acl(),
            28..38 => self.watch(),
            38..40 => match self.watched_path() {
                (path, Some(1)) => Request::RemoveWatches { path, kind: 3 },
                (path, _) => Request::RemoveWatches { path, kind: self.pick(&[1, 2, 3]) },
            },
            40..42 => Request::MultiRead(self.several(4, Self::part_of_multi_read)),
            42 => get(&format!("/zookeeper/quota{}/zookeeper_stats", self.root), false),
            43 => self.pick(&[
                Request::WhoAmI,
                Request::Ping,
                Request::GetEphemerals { prefix: "/".to_owned() },
            ]),
            _ => {
                let choices = reads(&self.path());
                self.pick(&choices)
            }
        })
    }

    fn version(&mut self) -> i32 {
        self.pick(&[-1, -1, -1, -1, -1, 0, 0, 1, -2])
    }

    fn data(&mut self) -> Option<Bytes> {
        self.pick(&[None, Some(""), Some("1"), Some("\0 longer")]).map(Bytes::from)
    }

    fn acl(&mut self) -> Vec<Acl> {
        self.several(4, |round| {
            let ((scheme, id), some) = (round.pick(&IDS), round.rng.below(32).try_into().unwrap());
            Acl { perms: round.pick(&[Acl::ALL, some]), id: Id::new(scheme, id) }
        })
    }

    fn set_acl(&mut self) -> Request {
        let (path, mut acl) = (self.path(), self.acl());
        if path == self.root {
            acl.push(Acl { perms: Acl::CREATE | Acl::ADMIN, id: Id::anyone() });
        }
        Request::Write(Op::SetAcl { path, acl, version: self.version() })
    }

    fn write(&mut self) -> Op {
        let path = self.path();
        match self.rng.below(9) {
            0..2 => Op::Delete { path, version: self.version() },
            2..5 => Op::SetData { path, data: self.data(), version: self.version() },
            _ => {
                let (flags, kind) = match self.rng.below(8) {
                    0 => (self.pick(&[5, 6]), TTL),
                    1..5 if path.ends_with(LEAF) => (4, CreateKind::Container),
                    _ => (
                        self.pick(&[0, 0, 0, 0, 1, 1, 2, 3]),
                        self.pick(&[CreateKind::Plain, CreateKind::WithStat]),
                    ),
                };
                let acl = if self.rng.below(4) == 0 { self.acl() } else { Acl::open() };
                Op::Create(Create { path, data: self.data(), acl, flags, kind })
            }
        }
    }

    fn part_of_multi(&mut self) -> Op {
        if self.rng.below(5) == 0 {
            Op::Check { path: self.path(), version: self.version() }
        } else {
            self.write()
        }
    }

    fn part_of_multi_read(&mut self) -> Request {
        let (path, watch) = (self.path(), self.pick(&[false, true]));
        self.pick(&[get(&path, watch), Request::GetChildren { path, watch }])
    }

    fn watch(&mut self) -> Request {
        match (self.watched_path(), self.rng.below(5)) {
            ((path, Some(mode)), _) => add_watch(&path, mode),
            ((path, None), 0) => get(&path, true),
            ((path, None), 1) => Request::GetChildren { path, watch: true },
            ((path, None), 2) => Request::GetChildren2 { path, watch: true },
            ((path, None), _) => Request::Exists { path, watch: true },
        }
    }

    fn watches(&mut self) -> SetWatches {
        let mut watches = SetWatches::default();
        for (path, mode) in self.several(10, Self::watched_path) {
            let paths = match (mode, self.rng.below(3)) {
                (Some(0), _) => &mut watches.persistent,
                (Some(_), _) => &mut watches.recursive,
                (None, 0) => &mut watches.data,
                (None, 1) => &mut watches.exist,
                (None, _) => &mut watches.child,
            };
            paths.push(path);
        }
        watches
    }
}
