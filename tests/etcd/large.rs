//! A request that is larger than the commands of Consul's API, and than an ordinary frame between servers.

use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb::{PutRequest, RangeRequest};

use super::harness::{Endpoint, three_servers};
use crate::harness::until;

const LIMIT: Duration = Duration::from_mins(2);

#[tokio::test]
async fn a_large_write_at_a_follower_reaches_all_servers() {
    let cluster = three_servers(&["etcd { max_request_bytes = 20000000 }"]).await;
    let value = Bytes::from(vec![7; 17 << 20]);
    let follower = Endpoint::of(&cluster.servers[cluster.followers().await[0]]).connect().await;
    let put = PutRequest { key: "a".into(), value: value.clone(), ..PutRequest::default() };
    until("the write succeeds", LIMIT, || async { follower.kv().put(put.clone()).await.ok() })
        .await;
    for server in &cluster.servers {
        let channel = Endpoint::of(server).connect().await;
        let read = || async {
            let range = RangeRequest { key: "a".into(), ..RangeRequest::default() };
            channel.kv().max_decoding_message_size(usize::MAX).range(range).await.ok()
        };
        let found = until("the read succeeds", LIMIT, read).await.0.into_inner();
        assert!(found.kvs.iter().any(|pair| pair.value == value));
    }
}
