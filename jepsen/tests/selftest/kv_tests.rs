//! Tests the two checkers for key-value histories.

use portolan_jepsen::checkers::{Verdict, certificate, wgl};
use portolan_jepsen::history::{Answer, Level, Op, Outcome};

use crate::kv::{Profile, history};
use crate::kv_anomalies::ANOMALIES;
use crate::rng::Rng;
use crate::{assert_invalid, assert_valid};

const PLAIN: Profile = Profile {
    ops: 300,
    clients: 6,
    keys: 5,
    unknown: 5,
    failed: 5,
    global: false,
    without_revision: 0,
    stale: 10,
    multi_key: 15,
};

fn profiles() -> [Profile; 4] {
    [
        PLAIN,
        Profile { global: true, ..PLAIN },
        Profile { without_revision: 60, ..PLAIN },
        Profile { without_revision: 100, keys: 2, clients: 10, ..PLAIN },
    ]
}

fn options(profile: Profile) -> certificate::Options {
    certificate::Options { store_is_global: profile.global, ..Default::default() }
}

#[test]
fn valid_histories_pass_the_certificate() {
    for seed in 0..400 {
        for (index, profile) in profiles().into_iter().enumerate() {
            let verdict = certificate::check(&history(seed, profile), &options(profile));
            assert_valid(&verdict, &format!("seed {seed} of shape {index}"));
        }
    }
}

#[test]
fn valid_histories_pass_wgl() {
    let options = wgl::Options::default();
    for seed in 0..200 {
        for profile in profiles() {
            let profile = Profile { ops: 120, clients: 4, unknown: 2, ..profile };
            let verdict = wgl::check(&history(seed, profile), &options);
            assert_valid(&verdict, &format!("seed {seed}"));
        }
    }
}

#[test]
fn broken_histories_fail_the_certificate() {
    for (name, inject) in ANOMALIES {
        let mut count = 0;
        for seed in 0..400 {
            let profile = profiles()[usize::try_from(seed % 3).expect("it is small")];
            let mut ops = history(seed, profile);
            let mut rng = Rng::new(seed + 7);
            if inject(&mut ops, &mut rng).is_some() {
                assert_invalid(
                    &certificate::check(&ops, &options(profile)),
                    &format!("{name}, seed {seed}"),
                );
                count += 1;
            }
        }
        println!("{name}: {count} broken histories rejected");
        assert!(count >= 40, "{name} broke only {count}");
    }
}

#[test]
fn wgl_finds_anomalies_without_revisions() {
    for (name, inject) in ANOMALIES.into_iter().take(5) {
        let mut count = 0;
        for seed in 0..120 {
            let profile =
                Profile { ops: 100, clients: 3, unknown: 2, multi_key: 0, stale: 0, ..PLAIN };
            let mut ops = history(seed, profile);
            if inject(&mut ops, &mut Rng::new(seed)).is_some() {
                assert_invalid(
                    &wgl::check(&ops, &wgl::Options::default()),
                    &format!("{name}, {seed}"),
                );
                assert_invalid(
                    &certificate::check(&ops, &options(profile)),
                    &format!("{name}, {seed}"),
                );
                count += 1;
            }
        }
        assert!(count >= 20, "{name} broke only {count}");
    }
}

/// One read is changed to return another state that its key once had. The result may or may not be
/// valid, but the checkers must agree. A history that passes the certificate must pass WGL, and the
/// converse must hold if no writes overlap.
#[test]
fn both_checkers_agree_on_random_mutations() {
    let (mut both, mut broken) = (0, 0);
    for seed in 0..3_000 {
        let one_writer = seed % 2 == 0;
        let clients = if one_writer { 1 } else { 4 };
        let profile = Profile {
            ops: 40,
            clients,
            keys: 1,
            unknown: 0,
            global: true,
            multi_key: 0,
            stale: 0,
            ..PLAIN
        };
        let mut ops = history(seed, profile);
        let mut rng = Rng::new(seed);
        mutate_reads(&mut ops, &mut rng, one_writer);
        let options = certificate::Options::default();
        let certified = certificate::check(&ops, &options);
        let ordered = wgl::check(&ops, &wgl::Options::default());
        if certified == Verdict::Valid {
            assert_valid(&ordered, &format!("certified, seed {seed}"));
            both += 1;
        } else {
            if one_writer {
                assert_invalid(
                    &ordered,
                    &format!("not certified, seed {seed}: {}", crate::describe(&certified)),
                );
            }
            broken += 1;
        }
    }
    println!("{both} valid, {broken} not");
    assert!(both > 300 && broken > 300, "{both} valid, {broken} not");
}

/// Gives one read the answer of another. With `stretch`, all reads also take longer and get their
/// own clients.
fn mutate_reads(ops: &mut [Op], rng: &mut Rng, stretch: bool) {
    let reads: Vec<usize> = (0..ops.len())
        .filter(|&index| matches!(ops[index].outcome, Outcome::Ok(Answer::Value { .. })))
        .collect();
    for &index in reads.iter().filter(|_| stretch) {
        ops[index].client = 1_000 + u32::try_from(index).expect("it is small");
        ops[index].invoked = ops[index].invoked.saturating_sub(rng.below(600));
        ops[index].completed += rng.below(600);
    }
    if let (Some(&one), Some(&other)) = (rng.pick(&reads), rng.pick(&reads)) {
        ops[one].outcome = ops[other].outcome.clone();
    }
}

/// Calibrates the checker with reads that are known to be stale, by requiring them to be
/// linearizable.
#[test]
fn stale_reads_fail_if_linearizability_is_required() {
    let strict = certificate::Options {
        linearizable: vec![Level::Default, Level::Strong, Level::Stale],
        ..Default::default()
    };
    for seed in 0..50 {
        let ops = history(seed, Profile { stale: 40, ..PLAIN });
        assert_valid(&certificate::check(&ops, &certificate::Options::default()), "as they are");
        assert_invalid(&certificate::check(&ops, &strict), "as if they were current");
    }
}

/// Checks a history of `JEPSEN_BENCH_OPS` operations and prints how long that took.
#[test]
#[expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "it measures the machine")]
fn certificate_throughput() {
    let size = std::env::var("JEPSEN_BENCH_OPS").ok().and_then(|size| size.parse().ok());
    let ops = size.unwrap_or(20_000);
    let ops = history(1, Profile { ops, clients: 50, keys: 1_000, multi_key: 0, ..PLAIN });
    let start = std::time::Instant::now();
    let verdict = certificate::check(&ops, &certificate::Options::default());
    let time = start.elapsed();
    assert_valid(&verdict, "a long history");
    let rate = ops.len() as u128 * 1_000_000_000 / time.as_nanos().max(1);
    println!("{} operations in {time:?}, {rate} a second", ops.len());
}
