//! The provider `cloudflare`, against a mock that answers as the API's reference says.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use base::lifecycle::Tasks;
use fleet_types::ingress::{Provider, Zone};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{KEY, zone};
use crate::zones::commands::try_key;
use crate::zones::{Editor, ZoneError};

/// The mock has short pages, whatever a client asks for.
const RECORDS_A_PAGE: usize = 2;

#[derive(Default)]
pub(crate) struct Account {
    pub records: Vec<Value>,
    last_id: u32,
    /// The status and the body of all further answers.
    fault: Option<(StatusCode, String)>,
}

type Shared = Arc<Mutex<Account>>;

fn refusal(code: u32, message: &str) -> String {
    json!({"success": false, "errors": [{"code": code, "message": message}], "result": null})
        .to_string()
}

async fn answer(
    State(account): State<Shared>,
    Query(query): Query<BTreeMap<String, String>>,
    (method, uri, headers): (Method, Uri, HeaderMap),
    body: String,
) -> Response {
    let mut account = account.lock();
    if let Some((status, body)) = account.fault.clone() {
        return (status, [("Retry-After", "77")], body).into_response();
    }
    if headers["Authorization"] != format!("Bearer {KEY}") {
        return (StatusCode::FORBIDDEN, refusal(9109, "Invalid access token")).into_response();
    }

    let (mut result, mut pages) = (json!([]), 1);
    match (method.as_str(), uri.path()) {
        ("GET", "/v4/zones") if query["name"] == "a.test" => {
            result = json!([
                {"id": "z1", "name": "a.test", "status": "active"},
                {"id": "z2", "name": "a.test", "status": "pending"},
            ]);
        }
        ("GET", "/v4/zones") => {}
        ("GET", "/v4/zones/z1/dns_records") => {
            let all: Vec<_> =
                account.records.iter().filter(|own| own["name"] == query["name"]).collect();
            let page = all.chunks(RECORDS_A_PAGE).nth(query["page"].parse::<usize>().unwrap() - 1);
            (result, pages) = (json!(page.unwrap_or_default()), all.len().div_ceil(RECORDS_A_PAGE));
        }
        ("POST", "/v4/zones/z1/dns_records") => {
            account.last_id += 1;
            result = serde_json::from_str(&body).unwrap();
            result["id"] = account.last_id.to_string().into();
            account.records.push(result.clone());
        }
        ("PATCH", path) => {
            let id = path.strip_prefix("/v4/zones/z1/dns_records/").unwrap();
            let record = account.records.iter_mut().find(|own| own["id"] == id).unwrap();
            for (field, value) in serde_json::from_str::<BTreeMap<String, Value>>(&body).unwrap() {
                record[field] = value;
            }
        }
        ("DELETE", path) => {
            let id = path.strip_prefix("/v4/zones/z1/dns_records/").unwrap();
            account.records.retain(|own| own["id"] != id);
            return json!({"result": {"id": id}}).to_string().into_response();
        }
        _ => return (StatusCode::NOT_FOUND, refusal(7003, "No route for the URI")).into_response(),
    }
    let info = json!({"total_pages": pages});
    json!({"success": true, "errors": [], "result": result, "result_info": info})
        .to_string()
        .into_response()
}

/// Starts the mock, and adds its zone.
pub(crate) async fn start(tasks: &Tasks) -> (Shared, Zone) {
    let (account, listener) = (Shared::default(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let endpoint = format!("http://{}/v4/", listener.local_addr().unwrap());
    let router = Router::new().fallback(answer).with_state(Arc::clone(&account));
    tasks.spawn_until_shutdown(async { axum::serve(listener, router).await.unwrap() });

    let mut zone = zone(Provider::Cloudflare { endpoint, id: String::new() });
    try_key("a.test", &mut zone).await.unwrap();
    (account, zone)
}

/// `CONTENT TTL PROXIED` of each address record.
pub(crate) fn contents(account: &Shared) -> Vec<String> {
    let records = account.lock().records.clone().into_iter().filter(|record| record["type"] == "A");
    records
        .map(|own| {
            format!("{} {} {}", own["content"].as_str().unwrap(), own["ttl"], own["proxied"])
        })
        .collect()
}

#[tokio::test]
async fn a_wrong_token_or_zone_is_found_out_at_once() {
    let tasks = Tasks::new();
    let (account, mut zone) = start(&tasks).await;
    assert_eq!(account.lock().records, [Value::Null; 0], "the test of the key leaves nothing");
    assert!(
        try_key("b.test", &mut zone).await.unwrap_err().to_string().contains("sees no zone b.test")
    );

    zone.key.0 = "another".to_owned();
    let error = try_key("a.test", &mut zone).await.unwrap_err();
    assert_eq!(error.to_string(), "Cloudflare refuses: Invalid access token (code 9109)");
}

#[tokio::test]
async fn no_error_counts_as_an_empty_name_or_shows_the_token() {
    let tasks = Tasks::new();
    let (account, zone) = start(&tasks).await;
    for (status, body, expected) in [
        (429, refusal(971, "Please wait"), ZoneError::Busy(Duration::from_secs(77))),
        (
            502,
            "<html>".to_owned(),
            ZoneError::failed("Cloudflare answers with status 502 Bad Gateway, and no result"),
        ),
        (
            200,
            r#"{"success": false}"#.to_owned(),
            ZoneError::failed("Cloudflare refuses with status 200 OK"),
        ),
        (400, refusal(6111, KEY), ZoneError::failed("Cloudflare refuses: *** (code 6111)")),
    ] {
        account.lock().fault = Some((StatusCode::from_u16(status).unwrap(), body));
        assert_eq!(
            Editor::open("a.test", &zone).await.unwrap().list("a.test").await,
            Err(expected)
        );
    }
}
