//! `/v2/members` and `/v2/machines`.

use axum::body::Body;
use axum::response::IntoResponse as _;
use base::go_json::Fields;
use etcd_proto::Error;
use hyper::StatusCode;
use serde_json::{Value, json};

use super::client::Need;
use super::json::line;
use super::refusal::{Answer, Refusal};
use super::router::Call;
use crate::unavailable::read_failed;
use crate::{ClusterError, Member, MemberChange};

/// The size of a body with peer URLs, in bytes.
const BODY_BYTES_MAX: usize = 64 * 1024;

pub(super) async fn machines(call: &Call) -> Answer {
    call.method("GET,HEAD")?;
    let members = call.etcd.cluster.members().await;
    let mut urls: Vec<_> = members.into_iter().flat_map(|member| member.client_urls).collect();
    urls.sort();
    Ok(urls.join(", ").into_response())
}

/// `name` is the rest of the path.
pub(super) async fn answer(call: &Call, name: &str, body: Body) -> Answer {
    let method = call.method("GET,POST,DELETE,PUT")?;
    if method == "GET" {
        return get(call, name).await;
    }
    // No keyspace checks this right again, so the local users must be up to date.
    call.etcd.v2.barrier().await.map_err(read_failed)?;
    call.require(Need::Root)?;
    let id = u64::from_str_radix(name, 16)
        .map_err(|_invalid| refusal(&Error::MemberNotFound.into(), name));
    let change = match method {
        "POST" => MemberChange::Add { peer_urls: peer_urls(call, body).await?, is_learner: false },
        _ if name.is_empty() => return Err(Refusal::Method("GET,POST")),
        "PUT" => MemberChange::Update { id: id?, peer_urls: peer_urls(call, body).await? },
        _ => MemberChange::Remove(id?),
    };
    let changed = call.etcd.cluster.change(change).await.map_err(|error| refusal(&error, name))?;
    Ok(match method {
        "POST" => line(StatusCode::CREATED, &show(&changed.member)),
        _ => StatusCode::NO_CONTENT.into_response(),
    })
}

async fn get(call: &Call, name: &str) -> Answer {
    let members = call.etcd.cluster.members().await;
    let leader = call.etcd.cluster.raft().leader;
    match (name, members.iter().find(|member| Some(member.id) == leader)) {
        ("", _) => Ok(line(
            StatusCode::OK,
            &json!({ "members": members.iter().map(show).collect::<Value>() }),
        )),
        ("leader", Some(leader)) => Ok(line(StatusCode::OK, &show(leader))),
        ("leader", None) => {
            Err(Refusal::Message(StatusCode::SERVICE_UNAVAILABLE, "During election".to_owned()))
        }
        _ => Err(Refusal::Message(StatusCode::NOT_FOUND, "Not found".to_owned())),
    }
}

fn show(member: &Member) -> Value {
    json!({
        "id": format!("{:x}", member.id),
        "name": member.name,
        "peerURLs": member.peer_urls,
        "clientURLs": member.client_urls,
    })
}

async fn peer_urls(call: &Call, body: Body) -> Result<Vec<String>, Refusal> {
    let content_type = call.content_type();
    if content_type != "application/json" {
        let message = format!("Bad Content-Type {content_type}, accept application/json");
        return Err(Refusal::Message(StatusCode::UNSUPPORTED_MEDIA_TYPE, message));
    }
    let body = call.read(body, BODY_BYTES_MAX).await?;
    let value =
        serde_json::from_slice(&body).map_err(|error| Refusal::bad_request(error.to_string()))?;
    let urls = Fields::plain(&value, "member").and_then(|mut fields| fields.strings("peerURLs"));
    Ok(urls.map_err(|error| Refusal::bad_request(error.to_string()))?.unwrap_or_default())
}

fn refusal(error: &ClusterError, id: &str) -> Refusal {
    let (status, message) = match error {
        ClusterError::Etcd(Error::MemberNotFound) => {
            (StatusCode::NOT_FOUND, format!("No such member: {id}"))
        }
        ClusterError::Etcd(Error::MemberExist) => {
            (StatusCode::CONFLICT, "membership: ID exists".to_owned())
        }
        ClusterError::Etcd(Error::PeerUrlExist) => {
            (StatusCode::CONFLICT, "membership: peerURL exists".to_owned())
        }
        ClusterError::Etcd(Error::MemberBadUrls) => (StatusCode::BAD_REQUEST, error.to_string()),
        ClusterError::Etcd(_) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        _ => (StatusCode::CONFLICT, error.to_string()),
    };
    Refusal::Message(status, message)
}
