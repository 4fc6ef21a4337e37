//! Calls any method of one server with a request in JSON, over gRPC or through the gateway.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::sync::LazyLock;

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::{Value, json};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;

use super::normal_form::normalize;
use crate::etcd::harness::{Channel, Endpoint};

static DESCRIPTORS: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(etcd_proto::DESCRIPTORS).unwrap());

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Protocol {
    Grpc,
    Gateway,
}

/// A client of the real etcd or of ours.
pub(super) struct Side {
    endpoint: Endpoint,
    protocol: Protocol,
    channel: Channel,
    http: reqwest::Client,
    /// The last token of each user. One who never logged in sends the name as the token.
    tokens: BTreeMap<String, String>,
}

impl Side {
    pub(super) async fn connect(endpoint: Endpoint, protocol: Protocol) -> Self {
        let http = base::http_client::builder().build().unwrap();
        Self {
            endpoint,
            protocol,
            channel: endpoint.connect().await,
            http,
            tokens: BTreeMap::new(),
        }
    }

    /// Returns the first answer or the error, in normal form.
    pub(super) async fn call(
        &mut self,
        user: Option<&str>,
        method: &str,
        request: &Value,
    ) -> Value {
        let token = user.map(|user| self.tokens.get(user).map_or(user, String::as_str));
        let mut answer = match self.protocol {
            Protocol::Grpc => {
                let mut answers = self.open(token, method, stream::iter([request.clone()])).await;
                answers.next().await.unwrap_or_default()
            }
            Protocol::Gateway => self.post(token, method, request).await,
        };
        if let (Some(name), Some(token)) = (request["name"].as_str(), answer["token"].as_str()) {
            self.tokens.insert(name.to_owned(), token.to_owned());
        }
        normalize(&mut answer);
        answer
    }

    /// Begins a call over gRPC. On the wire, a unary call is a stream of one message.
    pub(super) async fn open(
        &self,
        token: Option<&str>,
        name: &str,
        requests: impl Stream<Item = Value> + Send + 'static,
    ) -> BoxStream<'static, Value> {
        let method = DESCRIPTORS
            .services()
            .filter(|service| service.name() != "Health")
            .find_map(|service| service.methods().find(|method| method.name() == name));
        let method = method.unwrap_or_else(|| panic!("there is no method {name}"));
        let path = format!("/{}/{name}", method.parent_service().full_name()).parse().unwrap();
        let input = method.input();
        let requests = requests
            .map(move |request| DynamicMessage::deserialize(input.clone(), request).unwrap());
        let channel =
            token.map_or_else(|| self.channel.clone(), |token| self.channel.with_token(token));
        let mut client = tonic::client::Grpc::new(channel);
        let error = |status: Status| {
            assert!(status.source().is_none(), "the connection has failed: {status:?}");
            json!({"code": i32::from(status.code()), "message": status.message()})
        };
        match client.streaming(tonic::Request::new(requests), path, ToJson(method.output())).await {
            Ok(answers) => {
                answers.into_inner().map(move |answer| answer.unwrap_or_else(error)).boxed()
            }
            Err(status) => stream::iter([error(status)]).boxed(),
        }
    }

    async fn post(&self, token: Option<&str>, method: &str, request: &Value) -> Value {
        let url = format!("{}/v3/{}", self.endpoint.url(), gateway_path(method));
        let mut request = self.http.post(url).body(request.to_string());
        if let Some(token) = token {
            request = request.header("authorization", token);
        }
        let mut response = request.send().await.expect("the server answers");
        let mut body = Vec::new();
        while !body.contains(&b'\n')
            && let Some(chunk) = response.chunk().await.unwrap()
        {
            body.extend(chunk);
        }
        let first = serde_json::Deserializer::from_slice(&body).into_iter().next();
        let mut answer: Value = first.and_then(Result::ok).unwrap_or_default();
        answer["status"] = response.status().as_u16().into();
        // Debian's build of etcd lacks the second copy of the text, which upstream's has and clients read.
        if answer["error"] == answer["message"] {
            answer.as_object_mut().unwrap().remove("error");
        }
        answer
    }
}

fn gateway_path(method: &str) -> String {
    let name = method.to_lowercase();
    let path = match method {
        "Authenticate" => "auth/authenticate",
        "Compact" => "kv/compaction",
        "RoleGrantPermission" => "auth/role/grant",
        "RoleRevokePermission" => "auth/role/revoke",
        "UserChangePassword" => "auth/user/changepw",
        "UserGrantRole" => "auth/user/grant",
        "UserRevokeRole" => "auth/user/revoke",
        "Watch" => "watch",
        "Alarm" | "Defragment" => return format!("maintenance/{name}"),
        "Campaign" | "Leader" | "Observe" | "Proclaim" | "Resign" => {
            return format!("election/{name}");
        }
        "Lock" | "Unlock" => return format!("lock/{name}"),
        _ => {
            let folders = [
                ("auth", "auth"),
                ("lease", "lease"),
                ("role", "auth/role"),
                ("user", "auth/user"),
                ("", "kv"),
            ];
            let below = |(prefix, folder)| Some(format!("{folder}/{}", name.strip_prefix(prefix)?));
            return folders.into_iter().find_map(below).unwrap();
        }
    };
    path.to_owned()
}

/// Decodes answers of this type into the JSON that the gateway would send.
struct ToJson(MessageDescriptor);

impl Codec for ToJson {
    type Encode = DynamicMessage;
    type Decode = Value;
    type Encoder = ProstEncoder<DynamicMessage>;
    type Decoder = Self;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(tonic::codec::BufferSettings::default())
    }

    fn decoder(&mut self) -> Self {
        Self(self.0.clone())
    }
}

impl Decoder for ToJson {
    type Item = Value;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<Value>, Status> {
        let message = DynamicMessage::decode(self.0.clone(), bytes).expect("the answer is valid");
        assert_eq!(
            message.unknown_fields().count(),
            0,
            "our definitions lack a field: {message:?}"
        );
        let options = SerializeOptions::new().use_proto_field_name(true);
        Ok(Some(message.serialize_with_options(serde_json::value::Serializer, &options).unwrap()))
    }
}
