//! The table of planted bugs.

/// The kind of test that should find a planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layer {
    /// A unit or property test of the module.
    Unit,
    /// The real code runs on a simulated disk, network and clock.
    Simulation,
    /// The simulation takes data from several servers at once.
    Recovery,
    /// Real processes are killed, paused and partitioned, and their history is checked.
    Processes,
    /// Real processes run on a disk that loses power.
    PowerCut,
}

/// One planted bug.
#[derive(Clone, Copy, Debug)]
pub struct Bug {
    /// The bug's name in `PORTOLAN_PLANTED`. In lower case, it is also the name of its patch.
    pub number: &'static str,
    /// The defect. The first line of the patch repeats this text.
    pub description: &'static str,
    /// The files that the patch changes, separated by commas.
    pub files: &'static str,
    /// How the bug appears to a client, or in a comparison of replicas.
    pub symptom: &'static str,
    /// The kinds of tests that should find the bug, most likely first.
    pub expected: &'static [Layer],
}

/// All planted bugs, sorted by number.
pub const BUGS: &[Bug] = &[
    Bug {
        number: "B01",
        description: "a group of writes is acknowledged before it is written and synced",
        files: "raft/src/wal/writer.rs",
        symptom: "acknowledged write lost",
        expected: &[Layer::PowerCut, Layer::Processes, Layer::Simulation],
    },
    Bug {
        number: "B02",
        description: "a granted vote is not persisted",
        files: "raft/src/wal/handle.rs",
        symptom: "two leaders of one term, after a restart between two votes",
        expected: &[Layer::Simulation, Layer::PowerCut],
    },
    Bug {
        number: "B03",
        description: "a joint configuration is stored and sent as only its last set, so servers other than the proposer count a single majority (openraft's own quorum count can't be patched)",
        files: "raft/src/types.rs",
        symptom: "commit or election without a majority of the old set",
        expected: &[Layer::Simulation, Layer::Unit],
    },
    Bug {
        number: "B04",
        description: "at startup the whole log counts as committed, regardless of its terms (openraft's own commit rule can't be patched)",
        files: "raft/src/log.rs",
        symptom: "the next leader overwrites an applied entry: replicas differ",
        expected: &[Layer::Simulation, Layer::Processes],
    },
    Bug {
        number: "B05",
        description: "a linearizable read uses the local commit index",
        files: "raft/src/barrier.rs",
        symptom: "stale read",
        expected: &[Layer::Processes, Layer::Simulation],
    },
    Bug {
        number: "B06",
        description: "a linearizable read does not wait until its index is applied locally",
        files: "raft/src/handle.rs",
        symptom: "stale read on a follower",
        expected: &[Layer::Processes, Layer::Simulation],
    },
    Bug {
        number: "B07",
        description: "a leader grants a read index because it was once elected, without confirming its majority",
        files: "raft/src/read_index.rs",
        symptom: "stale read of a paused or cut-off leader",
        expected: &[Layer::Simulation, Layer::Processes],
    },
    Bug {
        number: "B08",
        description: "the applied position is written with a batch, but its rows are written later and separately",
        files: "src/store/state/engine.rs, src/store/state/machine.rs",
        symptom: "entries skipped after a crash: replicas differ",
        expected: &[Layer::Simulation, Layer::Processes],
    },
    Bug {
        number: "B09",
        description: "a state installed from a snapshot has no sessions",
        files: "src/store/state/machine.rs, src/store/state/tables/mod.rs",
        symptom: "session lost, replicas differ",
        expected: &[Layer::Unit, Layer::Simulation, Layer::Processes],
    },
    Bug {
        number: "B10",
        description: "a blocking read treats the first change after its index as already seen",
        files: "src/store/server/replica/read.rs",
        symptom: "a blocking read wakes late or never after a change",
        expected: &[Layer::Processes, Layer::Simulation],
    },
    Bug {
        number: "B11",
        description: "a publication wakes only eight subscriptions and silently drops the rest (the hub has no queues that could overflow)",
        files: "src/store/watch/hub.rs",
        symptom: "no wake-up after a change",
        expected: &[Layer::Processes, Layer::Unit],
    },
    Bug {
        number: "B12",
        description: "a response carries the store's current index instead of its own",
        files: "src/store/server/replica/read.rs",
        symptom: "a change between the read and its index is missed; the revisions contradict a replay",
        expected: &[Layer::Processes, Layer::Simulation],
    },
    Bug {
        number: "B13",
        description: "a proposed session expiry is not checked again when it is applied",
        files: "src/store/state/sessions.rs",
        symptom: "a renewed session expires before its TTL",
        expected: &[Layer::Unit, Layer::Simulation, Layer::Processes],
    },
    Bug {
        number: "B14",
        description: "cluster time is the leader's wall clock",
        files: "src/store/server/replica/clock.rs",
        symptom: "sessions end early when a clock jumps, or another server leads",
        expected: &[Layer::Simulation, Layer::Processes],
    },
    Bug {
        number: "B15",
        description: "any session may release a lock that is held",
        files: "src/store/state/kv.rs",
        symptom: "two holders of one lock",
        expected: &[Layer::Unit, Layer::Processes, Layer::Simulation],
    },
    Bug {
        number: "B16",
        description: "compare-and-set only checks that the key is the same, not that it is unchanged (the condition is an index, not a value)",
        files: "src/store/state/kv.rs",
        symptom: "lost update",
        expected: &[Layer::Unit, Layer::Processes, Layer::Simulation],
    },
    Bug {
        number: "B17",
        description: "a forwarded write without a response is sent again (there is no request table that could be lost)",
        files: "src/store/server/replica/write.rs",
        symptom: "a write is refused because of its own first attempt, or is applied twice",
        expected: &[Layer::Processes, Layer::Simulation],
    },
    Bug {
        number: "B18",
        description: "the keys of an ending session get their indexes in hash map order",
        files: "src/store/state/sessions.rs",
        symptom: "replicas differ after a session with two locks ended",
        expected: &[Layer::Simulation, Layer::Processes],
    },
    Bug {
        number: "B19",
        description: "a non-voter counts towards the quorum when a server is removed (openraft's own quorum count can't be patched)",
        files: "src/store/autopilot/plan.rs",
        symptom: "a removal loses the quorum",
        expected: &[Layer::Unit, Layer::Processes],
    },
    Bug {
        number: "B20",
        description: "a server without a known leader, such as a removed one, answers linearizable reads from its local state",
        files: "src/store/server/replica/read.rs",
        symptom: "stale read",
        expected: &[Layer::Processes, Layer::Simulation],
    },
    Bug {
        number: "B21",
        description: "reaping also removes recent tombstones, without advancing the reaped index",
        files: "src/store/state/kv.rs",
        symptom: "the index of a prefix decreases; a deletion is never reported",
        expected: &[Layer::Unit, Layer::Simulation],
    },
    Bug {
        number: "B22",
        description: "a cached DNS answer is served for its name regardless of the index",
        files: "src/discovery/dns/cache.rs",
        symptom: "a deregistered instance is still returned",
        expected: &[Layer::Unit, Layer::Processes],
    },
    Bug {
        number: "B24",
        description: "a failed sync of the log only causes a warning",
        files: "raft/src/wal/writer.rs",
        symptom: "acknowledged write lost after EIO and a power cut",
        expected: &[Layer::PowerCut, Layer::Simulation],
    },
    Bug {
        number: "B25",
        description: "pre-vote is disabled",
        files: "raft/src/liveness/campaign.rs",
        symptom: "a partitioned server deposes the leader when it reconnects",
        expected: &[Layer::Simulation, Layer::Processes],
    },
    Bug {
        number: "B26",
        description: "the writes of the scheduler's leader lack the condition that it still leads",
        files: "src/scheduler/controller/leader/run.rs",
        symptom: "a leader that has stood still overwrites the orders of the next one",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B27",
        description: "a host without a lease leaves its singletons running",
        files: "src/scheduler/host/agent/work.rs",
        symptom: "a singleton runs on two hosts at once",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B28",
        description: "a volume whose host is lost counts as new, and the checker of plans agrees",
        files: "src/scheduler/planner/check.rs, src/scheduler/planner/plan/pins.rs",
        symptom: "a database starts on another host with an empty volume",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B29",
        description: "a new leader removes copies before it has watched the load for the quiet time",
        files: "src/scheduler/planner/usage_history/demand.rs",
        symptom: "a service loses its copies seconds after a peak",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B30",
        description: "a job's run no longer holds up the next one once it has begun, and the checker of plans agrees",
        files: "src/scheduler/planner/check.rs, src/scheduler/planner/plan/jobs.rs",
        symptom: "two runs of a job overlap",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B31",
        description: "a move that is given up forgets that the new host may have a copy of the volume",
        files: "src/scheduler/planner/transfers/steps.rs",
        symptom: "two hosts have the volume, and one of them with old data",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B32",
        description: "a service with a writable path of the project fails over like one without data",
        files: "src/scheduler/planner/plan/pins.rs",
        symptom: "the checker of plans refuses to start it on another host",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B33",
        description: "a new machine with the name of the home host counts as the home host",
        files: "src/scheduler/planner/plan/pins.rs",
        symptom: "the checker of plans refuses to start a service there without its files",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B34",
        description: "a transaction of etcd checks only its first condition",
        files: "src/protocols/etcd/v3/txn/compare.rs",
        symptom: "a write succeeds although its key has changed",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B35",
        description: "after a snapshot of Raft, watches of etcd continue at the snapshot's revision",
        files: "src/protocols/etcd/api/watch/hub.rs",
        symptom: "a watch loses events",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B36",
        description: "the expiry of a lease of etcd ignores a renewal that has overtaken it",
        files: "src/protocols/etcd/v3/machine.rs",
        symptom: "a lease ends early",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B37",
        description: "a new leader gives ZooKeeper's clients no time to reconnect",
        files: "src/protocols/zookeeper/tree/sessions.rs",
        symptom: "an election ends a session",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B38",
        description: "an ephemeral node of ZooKeeper loses its owner when it is loaded",
        files: "src/protocols/zookeeper/tree/rows.rs",
        symptom: "a node outlives its session",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B39",
        description: "a reply of ZooKeeper overtakes the events with its own zxid",
        files: "src/protocols/zookeeper/api/mailbox.rs",
        symptom: "an answer shows a change before its event",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B40",
        description: "a follower whose disk was set back votes for a candidate without the lost entries",
        files: "raft/src/liveness/voter.rs",
        symptom: "acknowledged write lost",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B41",
        description: "a new leader ignores the renewals that the last one may have confirmed from memory",
        files: "src/store/server/replica/leader.rs",
        symptom: "a lease ends while its holder counts on it, so a singleton runs twice",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B42",
        description: "a vote that takes longer than 200 ms is thrown away",
        files: "raft/src/peer/client.rs",
        symptom: "slow machines elect no leader",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B43",
        description: "a server votes right after its start, before it can know that its disk was set back",
        files: "raft/src/liveness/voter.rs",
        symptom: "acknowledged write lost",
        expected: &[Layer::Unit],
    },
    Bug {
        number: "B44",
        description: "a doubtful backup pushes good ones out",
        files: "src/scheduler/backups/retention.rs",
        symptom: "the last good backup is deleted",
        expected: &[Layer::Unit],
    },
    Bug {
        number: "B45",
        description: "a restore orders backups by their times",
        files: "src/scheduler/backups/selection.rs",
        symptom: "after a jump of the clock, an older backup is restored",
        expected: &[Layer::Unit],
    },
    Bug {
        number: "B46",
        description: "a restored cluster writes into the repository of its source",
        files: "src/scheduler/backups/repositories.rs",
        symptom: "two clusters mix their backups",
        expected: &[Layer::Unit],
    },
    Bug {
        number: "B47",
        description: "the end of the log is not compared with the superblock",
        files: "raft/src/wal/recover.rs",
        symptom: "after the loss of one file, an acknowledged write is lost",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B48",
        description: "a repair forgets which entries it has dropped",
        files: "raft/src/healing/repair.rs",
        symptom: "a server that lags is elected, and an acknowledged write is lost",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B49",
        description: "any majority that answers settles a doubt",
        files: "raft/src/healing/settle.rs",
        symptom: "a write that only a stopped server still has is lost",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B50",
        description: "a pull on a laptop counts as a request for that image",
        files: "src/scheduler/types/images/choice.rs",
        symptom: "a database gets a new major version that nobody has asked for",
        expected: &[Layer::Unit],
    },
    Bug {
        number: "B51",
        description: "a rollback forgets which tags were seen",
        files: "src/scheduler/types/images/memory.rs",
        symptom: "an image that was rolled back is deployed again",
        expected: &[Layer::Unit],
    },
    Bug {
        number: "B52",
        description: "a former primary that was away is trusted when it returns",
        files: "src/scheduler/planner/plan/newest.rs",
        symptom: "clients reach a copy that lacks acknowledged rows",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B53",
        description: "after a stop, all copies of a database start at once",
        files: "src/scheduler/planner/plan/start_order.rs",
        symptom: "a copy with old data is elected",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B54",
        description: "a restored snapshot takes the records of a database back",
        files: "src/scheduler/planner/snapshots.rs",
        symptom: "the database goes on with the volume that led at the time of the snapshot",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B55",
        description: "an active host that reaches neither a quorum nor its standby host goes on serving",
        files: "src/scheduler/host/standby/fence.rs",
        symptom: "clients reach two hosts",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B56",
        description: "a standby that falls behind stays armed for an automatic failover",
        files: "src/scheduler/host/standby/fence.rs",
        symptom: "a failover loses more than max_loss",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B57",
        description: "a planned move sends no last snapshot",
        files: "src/scheduler/host/standby/data.rs",
        symptom: "a planned move loses acknowledged writes",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B58",
        description: "a voter that has lost entries takes none from a non-voter",
        files: "raft/src/healing/settle.rs",
        symptom: "advice gives up writes that a running server has",
        expected: &[Layer::Recovery],
    },
    Bug {
        number: "B59",
        description: "a leader's snapshot replaces the state without a comparison",
        files: "raft/src/healing/guard.rs",
        symptom: "committed writes are dropped without a copy",
        expected: &[Layer::Recovery],
    },
    Bug {
        number: "B60",
        description: "entries with the same term and index count as the same, whatever they write",
        files: "raft/src/healing/guard.rs, raft/src/healing/lineage.rs",
        symptom: "replicas differ, or committed writes are dropped",
        expected: &[Layer::Recovery],
    },
    Bug {
        number: "B61",
        description: "the comparison of replicas gets the same hash from every server",
        files: "src/store/server/replica/comparison.rs",
        symptom: "a replica that has lost a key stays unnoticed",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B62",
        description: "a cluster takes a name back from the one that was restored from its backup",
        files: "src/scheduler/ingress/dns/plan.rs",
        symptom: "visitors reach the lost site's old data again",
        expected: &[Layer::Unit],
    },
    Bug {
        number: "B63",
        description: "an address stays in DNS while its host serves, although its ports are closed",
        files: "src/scheduler/ingress/dns/listing.rs",
        symptom: "some visitors can't connect",
        expected: &[Layer::Unit],
    },
    Bug {
        number: "B64",
        description: "a host doesn't learn the newest stamp of a named volume",
        files: "src/scheduler/planner/plan/needed_volumes.rs",
        symptom: "a database runs on an older disk",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B65",
        description: "the only replica of a worker is not fenced",
        files: "src/scheduler/planner/plan/safeguards.rs",
        symptom: "two workers run while a host is cut off",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B66",
        description: "an active host takes older data for the newest",
        files: "src/scheduler/host/standby/descent.rs",
        symptom: "services run on the data of a disk image",
        expected: &[Layer::Simulation],
    },
    Bug {
        number: "B67",
        description: "the lease for a project's traffic never ends",
        files: "src/scheduler/host/standby/fence.rs",
        symptom: "clients reach two hosts while an agent hangs",
        expected: &[Layer::Simulation],
    },
];

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn read(path: &str) -> String {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("it is in the workspace");
        std::fs::read_to_string(root.join(path)).expect("a file of the repository can be read")
    }

    #[test]
    fn every_bug_has_a_matching_patch() {
        for bug in BUGS {
            let patch = read(&format!("jepsen/planted/{}.patch", bug.number.to_lowercase()));
            assert!(patch.contains(&format!("planted!(\"{}\")", bug.number)), "{}", bug.number);
            for file in bug.files.split(", ") {
                assert!(patch.contains(&format!("+++ b/{file}\n")), "{} is in {file}", bug.number);
            }
            assert!(
                patch.starts_with(&format!("{}: {}\n", bug.number, bug.description)),
                "{}",
                bug.number
            );
            assert!(!bug.expected.is_empty(), "{} can be found", bug.number);
        }
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/planted");
        let patches = std::fs::read_dir(folder).expect("the folder can be read").count();
        assert_eq!(
            patches,
            BUGS.len() + 1,
            "b00 adds the macro, and each other patch adds one bug"
        );
    }
}
