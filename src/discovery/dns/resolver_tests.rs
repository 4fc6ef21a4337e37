//! Tests of the resolver: cached answers and prepared queries.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::RecordType;
use hickory_proto::rr::rdata::opt::{ClientSubnet, EdnsCode, EdnsOption};

use super::options::Options;
use super::resolve::Resolver;
use super::response::Transport;
use super::server_tests::{TestServer, answers, question, with_edns};
use super::test_catalog::{LOCAL, TestCatalog};

#[tokio::test]
async fn prepared_queries_are_executed() {
    let service_ttl = [("web".to_owned(), Duration::from_secs(5))].into();
    let server =
        TestServer::start(Options { node_name: "n2".into(), service_ttl, ..Options::default() })
            .await;
    let (one, other) = ("10.0.0.1", "10.9.9.9");
    let ok = ResponseCode::NoError;
    // (name, code, answers, TTL); the order of the answers is random in the first three rows
    let table = [
        ("kept.a.while", ok, vec![one, other], Some(13)),
        ("KEPT.A.while", ok, vec![one, other], Some(13)),
        ("_kept.a.while._tcp", ok, vec![one, other], Some(13)),
        ("here", ok, vec![other, one], Some(5)),
        ("there", ok, vec![other, one], Some(5)),
        ("asker", ok, vec![other, one], Some(5)),
        ("nobody", ResponseCode::NXDomain, vec![], None),
        ("none", ResponseCode::NXDomain, vec![], None),
        ("torn", ResponseCode::ServFail, vec![], None),
    ];
    for (name, code, expected, ttl) in table {
        let mut request =
            with_edns(question(&format!("{name}.query.consul."), RecordType::A), 1232);
        let subnet = ClientSubnet::new("fd00::2".parse().unwrap(), 128, 0);
        request.edns.as_mut().unwrap().options_mut().insert(EdnsOption::Subnet(subnet));
        let reply = server.udp(&request).await;
        assert_eq!(reply.metadata.response_code, code, "{name}");
        let mut lines: Vec<String> = reply.answers.iter().map(|r| r.data.to_string()).collect();
        if ttl == Some(13) {
            lines.sort();
        }
        assert_eq!(lines, expected, "{name}");
        assert_eq!(reply.answers.first().map(|record| record.ttl), ttl, "{name}");
        let edns = reply.edns.unwrap();
        let Some(EdnsOption::Subnet(subnet)) = edns.option(EdnsCode::Subnet) else {
            panic!("{name}: no client subnet")
        };
        // The order of the answers is valid only for the client's network, but an error is valid
        // for all clients.
        assert_eq!(subnet.scope_prefix(), if code == ok { 128 } else { 0 }, "{name}");
    }
}

/// A repeated question needs no read until the index of the service changes, even if the spelling
/// or the transport of the question is different. The response has the spelling of the question and
/// the size that the client accepts.
#[tokio::test]
async fn cached_answers_are_used_until_the_index_changes() {
    let catalog = TestCatalog::default();
    let resolver = Resolver::new(Arc::new(Options::default()), catalog.clone());
    let ask = async |name: &str, kind, bytes: Option<u16>, by| {
        let plain = question(name, kind);
        let request = bytes.map_or(plain.clone(), |bytes| with_edns(plain.clone(), bytes));
        let response = resolver.respond(&request.to_vec().unwrap(), by, LOCAL).await.unwrap();
        let message = Message::from_vec(&response.bytes).unwrap();
        assert_eq!(message.queries, request.queries);
        assert!(message.answers.iter().all(|record| record.name == request.queries[0].name));
        (message, response.cache)
    };
    let (first, cache) = ask("big.service.consul.", RecordType::SRV, None, Transport::Tcp).await;
    assert_eq!((first.answers.len(), cache), (200, Some("miss")));
    let (again, cache) = ask("BIG.Service.consul.", RecordType::SRV, None, Transport::Tcp).await;
    assert_eq!((answers(&again), cache), (answers(&first), Some("hit")));
    assert_ne!(again.answers, first.answers, "the order is new");
    let (small, cache) = ask("big.service.consul.", RecordType::SRV, None, Transport::Udp).await;
    assert_eq!((small.answers.len(), small.metadata.truncation, cache), (3, true, Some("hit")));
    let (edns, cache) =
        ask("big.service.consul.", RecordType::SRV, Some(1232), Transport::Udp).await;
    assert!(edns.answers.len() > 10 && cache == Some("hit"), "{}", edns.answers.len());
    let reads = || catalog.reads.load(Ordering::Relaxed);
    assert_eq!(reads(), 2, "the result of the first read was large, so it was read again");
    for (name, kind) in [
        ("big.service.consul.", RecordType::A),
        ("v1.0.big.service.consul.", RecordType::SRV),
        ("v2.big.service.consul.", RecordType::SRV),
    ] {
        assert_ne!(ask(name, kind, None, Transport::Tcp).await.1, Some("hit"), "{name} {kind}");
    }
    let before = reads();
    catalog.index.store(9, Ordering::Relaxed);
    let (_, cache) = ask("big.service.consul.", RecordType::SRV, None, Transport::Tcp).await;
    assert_eq!((cache, reads()), (Some("miss"), before + 1), "the size of the answer is known");
    let (_, cache) = ask("own.service.consul.", RecordType::A, None, Transport::Tcp).await;
    assert_eq!(cache, None, "an answer for one spelling is not cached");
}

/// A repeated request is answered without parsing, as long as the service does not change.
#[tokio::test]
async fn repeated_request_is_answered_from_the_cache() {
    let catalog = TestCatalog::default();
    let resolver = Resolver::new(Arc::new(Options::default()), catalog.clone());
    let again = |request: &Message| {
        let response =
            resolver.respond_from_cache(&request.to_vec().unwrap(), Transport::Udp, LOCAL);
        response.map(|response| (Message::from_vec(&response.bytes).unwrap(), response.cache))
    };
    let first = with_edns(question("web.service.consul.", RecordType::SRV), 1232);
    assert!(again(&first).is_none(), "the request is new");
    let response = resolver.respond(&first.to_vec().unwrap(), Transport::Udp, LOCAL).await.unwrap();
    let response = Message::from_vec(&response.bytes).unwrap();
    let mut second = first.clone();
    second.metadata.id = 1;
    let (reply, cache) = again(&second).unwrap();
    assert_eq!((reply.metadata.id, cache), (1, Some("hit")));
    assert_eq!((answers(&reply), &reply.edns), (answers(&response), &response.edns));
    second.metadata.recursion_desired = false;
    assert!(again(&second).is_none(), "the request has other flags");

    catalog.index.store(9, Ordering::Relaxed);
    assert!(again(&first).is_none(), "the service changed");
    resolver.respond(&first.to_vec().unwrap(), Transport::Udp, LOCAL).await.unwrap();
    assert!(again(&first).is_some());

    let mut once = first.clone();
    let subnet = ClientSubnet::new("fd00::2".parse().unwrap(), 128, 0);
    once.edns.as_mut().unwrap().options_mut().insert(EdnsOption::Subnet(subnet));
    resolver.respond(&once.to_vec().unwrap(), Transport::Udp, LOCAL).await.unwrap();
    assert!(again(&once).is_none(), "requests with options are not cached");
}

/// The response from an encoded answer has the same content as the response that is encoded from
/// records.
#[tokio::test]
async fn encoded_answer_gives_the_same_response_as_records() {
    for options in [
        Options::default(),
        Options { disable_compression: true, ..Options::default() },
        Options { udp_answer_limit: 8, a_record_limit: 50, ..Options::default() },
        Options { node_meta_txt: false, domain: ".".to_owned(), ..Options::default() },
    ] {
        let zone = if options.domain == "." { "" } else { "consul." };
        let resolver = Resolver::new(Arc::new(options.clone()), TestCatalog::default());
        for (service, kind, bytes, by) in [
            ("web", RecordType::A, None, Transport::Udp),
            ("web", RecordType::SRV, None, Transport::Udp),
            ("web", RecordType::SRV, Some(1232), Transport::Udp),
            ("web", RecordType::ANY, Some(1232), Transport::Udp),
            ("big", RecordType::A, None, Transport::Udp),
            ("big", RecordType::A, Some(1232), Transport::Udp),
            ("big", RecordType::SRV, None, Transport::Udp),
            ("big", RecordType::SRV, Some(512), Transport::Udp),
            ("big", RecordType::SRV, Some(1232), Transport::Udp),
            ("big", RecordType::SRV, Some(4096), Transport::Udp),
            ("big", RecordType::SRV, None, Transport::Tcp),
        ] {
            let plain = question(&format!("{service}.service.{zone}"), kind);
            let request = bytes.map_or(plain.clone(), |bytes| with_edns(plain.clone(), bytes));
            let raw = request.to_vec().unwrap();
            let (records, encoded) = resolver.respond_both_ways(&raw, by).await;
            let what = format!("{service} {kind} {bytes:?} {by:?} {options:?}");
            assert!(records.len().abs_diff(encoded.len()) <= 16, "{what}: {records:?} {encoded:?}");
            let (records, encoded) =
                (Message::from_vec(&records).unwrap(), Message::from_vec(&encoded).unwrap());
            let shape =
                |m: &Message| (m.answers.len(), m.additionals.len(), m.metadata, m.edns.clone());
            assert_eq!(shape(&encoded), shape(&records), "{what}");
            if !records.metadata.truncation && options.a_record_limit == 0 {
                assert_eq!(answers(&encoded), answers(&records), "{what}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_datacenter_holds_up_only_its_own_questions() {
    let catalog = TestCatalog::default();
    let resolver = Resolver::new(Arc::new(Options::default()), catalog.clone());
    let ask = async |datacenter: &str| {
        let request = question(&format!("big.service.{datacenter}.consul."), RecordType::A);
        let began = base::time::now();
        let response = resolver.respond(&request.to_vec().unwrap(), Transport::Tcp, LOCAL).await;
        let reply = Message::from_vec(&response.unwrap().bytes).unwrap();
        (reply.metadata.response_code, !began.elapsed().is_zero())
    };
    assert_eq!(ask("dc2").await, (ResponseCode::NoError, false));
    assert_eq!(catalog.reads.load(Ordering::Relaxed), 1, "a large answer takes one round trip too");

    let names = std::iter::repeat_n("silent", 600).chain(["dc1", "dc2"]);
    let outcomes = futures::future::join_all(names.map(|name| Box::pin(ask(name)))).await;
    let (silent, others) = outcomes.split_at(600);
    assert!(silent.iter().all(|(code, _)| *code == ResponseCode::ServFail));
    assert_eq!(silent.iter().filter(|(_, has_waited)| *has_waited).count(), 256);
    assert_eq!(others, [(ResponseCode::NoError, false); 2]);
}
