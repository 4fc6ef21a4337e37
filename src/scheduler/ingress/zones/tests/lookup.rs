//! Lookups at a resolver that has cached an absence, and at the name servers of two zones. All are mocks on loopback.

use std::net::{IpAddr, Ipv4Addr};

use base::lifecycle::Tasks;
use hickory_proto::op::{Message, MessageType, ResponseCode};
use hickory_proto::rr::rdata::{CNAME, NS};
use hickory_proto::rr::{RData, Record, RecordType};
use tokio::net::UdpSocket;

use crate::zones::Resolver;
use crate::zones::wire::{full_name, plain_name};

/// The last bytes of the addresses of the three servers.
const RESOLVER: u8 = 1;
const PARENT: u8 = 2;
const CHILD: u8 = 3;
const SITE: [u8; 4] = [192, 0, 2, 1];

fn loopback(server: u8) -> IpAddr {
    Ipv4Addr::new(127, 0, 53, server).into()
}

fn respond(server: u8, message: &mut Message) {
    let name = plain_name(message.queries[0].name());
    let kind = message.queries[0].query_type();
    let record = |owner: &str, data| Record::from_rdata(full_name(owner).unwrap(), 60, data);
    let name_server =
        |zone: &str| record(zone, RData::NS(NS(full_name(&format!("ns.{zone}")).unwrap())));
    let address = |address: IpAddr| record(&name, address.into());
    message.metadata.message_type = MessageType::Response;
    message.metadata.authoritative = server != RESOLVER;

    match (server, name.as_str(), kind) {
        (RESOLVER, "a.test", RecordType::NS) => message.answers.push(name_server("a.test")),
        (RESOLVER, "ns.a.test", RecordType::A) => message.answers.push(address(loopback(PARENT))),
        (RESOLVER, "ns.child.a.test", RecordType::A) => {
            message.answers.push(address(loopback(CHILD)));
        }
        (RESOLVER, "new.a.test", RecordType::ANY)
        | (PARENT, "new.a.test", RecordType::A)
        | (CHILD, _, RecordType::A) => {
            message.answers.push(address(SITE.into()));
        }
        (PARENT, "www.a.test", _) => {
            message
                .answers
                .push(record(&name, RData::CNAME(CNAME(full_name("new.a.test").unwrap()))));
        }
        (PARENT, "child.a.test", _) => {
            message.metadata.authoritative = false;
            message.authorities.push(name_server("child.a.test"));
        }
        (RESOLVER, "new.a.test", RecordType::A | RecordType::AAAA) | (_, "missing.a.test", _) => {
            message.metadata.response_code = ResponseCode::NXDomain;
        }
        _ => {}
    }
}

async fn start(tasks: &Tasks) -> Resolver {
    let mut port = 0;
    for server in [RESOLVER, PARENT, CHILD] {
        let socket = UdpSocket::bind((loopback(server), port)).await.unwrap();
        port = socket.local_addr().unwrap().port();
        tasks.spawn_until_shutdown(async move {
            let mut buffer = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
                let mut message = Message::from_vec(&buffer[..length]).unwrap();
                respond(server, &mut message);
                socket.send_to(&message.to_vec().unwrap(), client).await.unwrap();
            }
        });
    }
    Resolver { addresses: vec![loopback(RESOLVER)], port }
}

#[tokio::test]
async fn the_name_servers_of_a_zone_know_what_the_resolver_denies() {
    let tasks = Tasks::new();
    let resolver = start(&tasks).await;
    assert_eq!(resolver.resolve("new.a.test").await.unwrap().addresses, [].into());

    for name in ["new.a.test", "www.a.test", "child.a.test"] {
        assert_eq!(resolver.ask_zone(name).await, Some([SITE.into()].into()), "{name}");
    }
    assert_eq!(resolver.ask_zone("missing.a.test").await, Some([].into()));
    assert_eq!(resolver.ask_zone("www.unknown.test").await, None);
}

#[tokio::test]
async fn a_host_that_may_ask_only_its_resolver_notices_a_new_name_too() {
    let tasks = Tasks::new();
    let resolver = start(&tasks).await;
    assert_eq!(resolver.look_past_cache("new.a.test").await, Some([SITE.into()].into()));
    assert_eq!(resolver.look_past_cache("missing.a.test").await, None);
    assert_eq!(resolver.look_past_cache("only-mail.a.test").await, None);
}
