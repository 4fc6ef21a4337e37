//! Random operations. The fixture compares the tree with its rows after each one.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use zookeeper_proto::{Acl, CreateMode, ErrorCode, Id, Op};

use super::fixture::{Fixture, OPEN, create, delete, reloaded, set};
use crate::{Outcome, Tree, Write};

const PATHS: &str = "/ /a /a/b /a/b/c /a/ /a- /a-/b /a0 /a0/b //a a /zookeeper /zookeeper/quota/a \
    /zookeeper/quota/a/zookeeper_limits /zookeeper/quota/a/zookeeper_stats";

fn random_op(rng: &mut StdRng) -> Op {
    let paths: Vec<_> = PATHS.split(' ').collect();
    let path = paths[rng.random_range(0..paths.len())];
    match rng.random_range(0..16) {
        flags @ 0..10 => {
            create(path, CreateMode::from_flags(flags).unwrap_or(CreateMode::Persistent))
        }
        10 => set(path, "countHardLimit=5"),
        11 => Op::SetData { path: path.to_owned(), data: None, version: 0 },
        12 => Op::SetAcl {
            path: path.to_owned(),
            acl: vec![Acl { perms: Acl::ALL, id: Id::new("auth", "") }],
            version: -1,
        },
        _ => delete(path),
    }
}

fn check_listings(tree: &Tree) {
    let ids = [Id::new("super", "")];
    for node in tree.nodes.iter() {
        let prefix = format!("{}/", node.path().trim_end_matches('/'));
        let mut below: Vec<_> = tree
            .nodes
            .iter()
            .skip(1)
            .filter_map(|other| other.path().strip_prefix(&prefix))
            .collect();
        assert_eq!(tree.descendant_count(node.path(), &ids), Ok(below.len().try_into().unwrap()));
        below.retain(|rest| !rest.contains('/'));
        assert_eq!(tree.children(node.path(), &ids).unwrap().0.as_slice(), below);
    }
}

#[test]
fn the_rows_load_as_an_equal_tree_and_a_failed_multi_leaves_nothing() {
    let mut undone = 0;
    for seed in 0..8 {
        let (rng, mut fixture) = (&mut StdRng::seed_from_u64(seed), Fixture::new());
        fixture.policy.enforce_quotas = true;
        fixture.policy.container_delay_ms = 300;
        for _ in 0..100 {
            let ops = vec![random_op(rng), random_op(rng), random_op(rng)];
            let (zxid, before) = (fixture.tree.zxid(), reloaded(&fixture.tree));
            let writes = if rng.random() {
                vec![Write::Multi(ops)]
            } else {
                ops.into_iter().map(Write::One).collect()
            };
            match fixture.write(writes) {
                Ok(Outcome::MultiFailed { index, .. }) => {
                    undone += index;
                    assert!(
                        crate::rows::all(&before)
                            .skip(1)
                            .eq(crate::rows::all(&fixture.tree).skip(1))
                    );
                    assert_eq!(fixture.tree.events_after(zxid).unwrap().count(), 0);
                }
                Err(ErrorCode::SessionExpired) => fixture.session = fixture.connect(OPEN).unwrap(),
                _ if rng.random_bool(0.02) => fixture.restore(before),
                _ => {}
            }
            fixture.wait(rng.random_range(0..400));
        }
        check_listings(&fixture.tree);
    }
    assert!(undone > 50, "{undone}");
}
