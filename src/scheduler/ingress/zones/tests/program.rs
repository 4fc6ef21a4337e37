//! The provider `exec`, with scripts that keep their records in a file.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;

use fleet_types::ingress::{Provider, Zone};
use tempfile::TempDir;

use super::zone;
use crate::zones::commands::try_key;
use crate::zones::{can_prove, locate_proof};

/// A zone whose records are in the file `records` of the folder.
pub(crate) fn start(records: &str) -> (TempDir, Zone) {
    let folder = TempDir::new().unwrap();
    std::fs::write(folder.path().join("records"), records).unwrap();
    let program = folder.path().join("provider");
    symlink(concat!(env!("CARGO_MANIFEST_DIR"), "/zones/tests/provider"), &program).unwrap();
    (folder, zone(Provider::Exec { program: program.display().to_string() }))
}

#[tokio::test]
async fn the_test_of_the_key_leaves_nothing() {
    let (folder, mut zone) = start("");
    zone.keeps_addresses = true;
    try_key("a.test", &mut zone).await.unwrap();
    assert_eq!(std::fs::read_to_string(folder.path().join("records")).unwrap(), "");
}

#[tokio::test]
async fn a_failure_is_named_without_the_key() {
    let (_folder, mut zone) = start("_acme-challenge.a.test ???\n");
    assert!(
        try_key("a.test", &mut zone).await.unwrap_err().to_string().ends_with("not TYPE VALUE")
    );

    zone.key.0 = "user=ann\npassword=a-wrong-one".to_owned();
    let error = try_key("a.test", &mut zone).await.unwrap_err().to_string();
    assert!(
        error.contains("list has failed with exit status: 3") && !error.contains("wrong-one"),
        "{error}"
    );
}

#[tokio::test]
async fn a_challenge_follows_its_cname_only_into_a_known_zone() {
    let (_folder, zone) = start(
        "_acme-challenge.in.a.test CNAME Proofs.a.test.\n_acme-challenge.out.a.test CNAME b.test.\n",
    );
    let zones = BTreeMap::from([("a.test".to_owned(), zone)]);

    assert_eq!(locate_proof(&zones, "*.a.test").await.unwrap(), "_acme-challenge.a.test");
    assert_eq!(locate_proof(&zones, "in.a.test").await.unwrap(), "proofs.a.test");
    assert!(can_prove(&zones, "in.a.test").await.unwrap());
    assert!(!can_prove(&zones, "out.a.test").await.unwrap());
}
