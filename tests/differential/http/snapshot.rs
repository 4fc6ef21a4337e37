//! Compares `/v1/snapshot`: saving, the contents of an archive, restoring, and invalid archives.

use std::io::Read as _;

use crate::harness::{Http, Reply};

use super::ask::{Payload, Request, get, other, post, put};
use super::intended::{ACL_POLICY, ARCHIVE_ERROR_TEXT, STRICT};
use super::run::Pair;

const REFUSED: &[Request] = &[
    get("/v1/snapshot?dc=nowhere"),
    put("/v1/snapshot?dc=nowhere", "x"),
    put("/v1/snapshot", "").differs(&[&ARCHIVE_ERROR_TEXT]),
    put("/v1/snapshot", "nope"),
    other("PUT", "/v1/snapshot", Payload::Fill(1000)),
    post("/v1/snapshot", ""),
    other("DELETE", "/v1/snapshot", Payload::Text("")),
    get("/v1/snapshot?stale&consistent").differs(&[&STRICT]),
];

const AFTER_RESTORE: &[Request] = &[
    get("/v1/kv/kept"),
    get("/v1/kv/later"),
    get("/v1/catalog/node/far"),
    get("/v1/status/leader"),
];

/// Returns the header names of the response, the file names in the archive in order, and the field
/// names of its metadata.
fn archive_layout(reply: &Reply) -> (Vec<String>, Vec<String>, Vec<String>) {
    let names = reply.headers.keys().filter(|name| *name != "x-consul-default-acl-policy");
    let names = names.filter(|name| *name != "date" && *name != "content-length");
    let names: Vec<String> = names.filter(|name| *name != "transfer-encoding").cloned().collect();
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(reply.body.as_slice()));
    let (mut files, mut fields) = (Vec::new(), Vec::new());
    for entry in archive.entries().expect("an archive") {
        let mut entry = entry.expect("an entry");
        let name = entry.path().expect("a name").display().to_string();
        if name == "meta.json" {
            let mut text = String::new();
            entry.read_to_string(&mut text).expect("text");
            let json: serde_json::Value = serde_json::from_str(&text).expect("JSON");
            fields.extend(json.as_object().expect("the value is an object").keys().cloned());
        }
        files.push(name);
    }
    (names, files, fields)
}

async fn fill_and_save(http: &Http) -> Reply {
    http.put_ok("/v1/kv/kept", "x").await;
    let far = r#"{"Node":"far","Address":"10.0.0.9","Service":{"Service":"web"}}"#;
    http.put_ok("/v1/catalog/register", far).await;
    let saved = http.get("/v1/snapshot").await;
    http.put_ok("/v1/kv/later", "x").await;
    http.put_ok("/v1/kv/kept", "changed").await;
    saved
}

#[tokio::test]
async fn snapshot() {
    let Some(mut pair) = Pair::start("snapshot", &[&ACL_POLICY], &[]).await else { return };
    let [consul, own] = pair.clients().map(Clone::clone);
    let (theirs, ours) = (fill_and_save(&consul).await, fill_and_save(&own).await);
    pair.same("status of an archive", &theirs.status, &ours.status);
    let (a, b) = (archive_layout(&theirs), archive_layout(&ours));
    pair.same("headers of an archive", &a.0, &b.0);
    pair.same("files of an archive", &a.1, &b.1);
    pair.same("fields of an archive's metadata", &a.2, &b.2);
    let a = consul.send_bytes("PUT", "/v1/snapshot", theirs.body.clone()).await;
    let b = own.send_bytes("PUT", "/v1/snapshot", ours.body.clone()).await;
    pair.same("restored", &(a.status, a.text()), &(b.status, b.text()));
    pair.send_all(AFTER_RESTORE).await;
    let cut = |bytes: &[u8]| bytes.get(..bytes.len() / 2).unwrap_or_default().to_vec();
    let a = consul.send_bytes("PUT", "/v1/snapshot", cut(&theirs.body)).await;
    let b = own.send_bytes("PUT", "/v1/snapshot", cut(&ours.body)).await;
    let outcome = |reply: &Reply| (reply.status, reply.text().starts_with("failed to "));
    pair.same("half an archive", &outcome(&a), &outcome(&b));
    pair.send_all(REFUSED).await;
    pair.send_all(AFTER_RESTORE).await;
    pair.end();
}
