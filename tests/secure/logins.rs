//! A job of CI logs in with the JWT of an issuer on loopback, and deploys one project.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::{HeaderMap, Uri};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use portolan::lifecycle::Tasks;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey as _};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::fleet::{LIMIT, Member};
use super::token_projects::{server_for_deployments, up};
use crate::harness::{Agent, DENY_BY_DEFAULT, command, is_consul, until};

/// Publishes its key, and gives out JWTs as GitHub Actions does.
struct Issuer {
    url: String,
    key: Mutex<KeyPair>,
}

impl Issuer {
    async fn start(tasks: &Tasks) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let issuer =
            Arc::new(Self { url, key: Mutex::new(KeyPair::generate_for(&PKCS_ED25519).unwrap()) });
        let routes = axum::Router::new().fallback(answer).with_state(Arc::clone(&issuer));
        tasks.spawn_until_shutdown(async { axum::serve(listener, routes).await.unwrap() });
        issuer
    }

    fn sign(&self, algorithm: &str, changes: &Value) -> String {
        let now = base::time::wall_seconds();
        let mut claims = json!({"iss": self.url, "aud": "portolan", "iat": now, "exp": now + 3600, "repository": "acme/shop"});
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let message = [json!({"alg": algorithm}), claims]
            .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        let signature = self.key.lock().sign(message.as_bytes()).unwrap();
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

async fn answer(
    State(issuer): State<Arc<Issuer>>,
    Query(query): Query<BTreeMap<String, String>>,
    headers: HeaderMap,
    uri: Uri,
) -> String {
    let key = URL_SAFE_NO_PAD.encode(issuer.key.lock().public_key_raw());
    let document = match uri.path() {
        "/.well-known/openid-configuration" => {
            json!({"issuer": issuer.url, "jwks_uri": format!("{}/keys", issuer.url)})
        }
        "/keys" => json!({"keys": [{"kty": "later"}, {"kty": "OKP", "crv": "Ed25519", "x": key}]}),
        "/job" if headers["authorization"] == "Bearer of-the-job" => {
            json!({"value": issuer.sign("EdDSA", &json!({"aud": query["audience"]}))})
        }
        _ => Value::Null,
    };
    document.to_string()
}

async fn start_server(issuer: &Issuer, tasks: &Tasks) -> Member {
    let server = server_for_deployments(tasks).await;
    // A token can deploy a known image without an Engine that describes it.
    let first = up("shop", &json!({"NetworkMode": "none"}));
    server.ask("PUT", "/v1/internal/compose/project/shop", &first).await;
    let wrong = json!({"JWKSURL": format!("{}/none", issuer.url)}).to_string();
    let (code, text) = server
        .admin(&["acl", "auth-method", "create", "-type=jwt", "-name=ci", "-config", &wrong])
        .await;
    assert!(code == 1 && text.contains("error checking JWKSURL"), "{text}");
    let config = json!({"OIDCDiscoveryURL": issuer.url, "BoundAudiences": ["portolan"], "JWTSupportedAlgs": ["EdDSA"],
        "ClaimMappings": {"repository": "repository"}});
    for line in [
        r#"acl policy create -name shop -rules {"deploy":{"shop":{"policy":"write"}}}"#,
        &format!("acl auth-method create -type jwt -name ci -max-token-ttl 1h -config {config}"),
        r#"acl binding-rule create -method ci -bind-type policy -bind-name shop -selector value.repository=="acme/shop""#,
    ] {
        server.run(&line.split(' ').collect::<Vec<_>>()).await;
    }
    server
}

/// Each one has a word of its refusal.
fn wrong_jwts(issuer: &Issuer, with_old_key: String) -> Vec<(String, &'static str)> {
    vec![
        (with_old_key, "no known key"),
        (issuer.sign("EdDSA", &json!({"iss": "other"})), "issuer"),
        (issuer.sign("EdDSA", &json!({"aud": "other"})), "audience"),
        (issuer.sign("EdDSA", &json!({"exp": 1})), "expired"),
        (issuer.sign("EdDSA", &json!({"repository": "acme/other"})), "no binding rule"),
        (issuer.sign("EdDSA", &json!({"exp": null})), "no end"),
        (issuer.sign("HS256", &json!({})), "algorithm"),
        (issuer.sign("none", &json!({})), "supported signature"),
    ]
}

#[tokio::test]
async fn a_job_logs_in_and_deploys_only_its_project() {
    if is_consul() {
        return;
    }
    let tasks = Tasks::new();
    let issuer = Issuer::start(&tasks).await;
    let server = start_server(&issuer, &tasks).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("token").display().to_string();
    let host = format!("https://{}:8501", server.agent.address());
    let job = [
        ("PORTOLAN_HOST", host.as_str()),
        ("CONSUL_HTTP_SSL_VERIFY", "false"),
        ("CONSUL_HTTP_TOKEN_FILE", &file),
    ];
    let login = async |variables: &[(&str, &str)]| {
        command(
            &["login", "-method=ci", "-token-sink-file", &file],
            &[&job[..], variables].concat(),
        )
        .await
    };
    let client = base::http_client::builder().danger_accept_invalid_certs(true).build().unwrap();
    let deploy = async |project: &str| {
        let request = client.put(format!("{host}/v1/internal/compose/project/{project}"));
        let request = request.body(up(project, &json!({"NetworkMode": "none"})).to_string());
        request
            .bearer_auth(std::fs::read_to_string(&file).unwrap())
            .send()
            .await
            .unwrap()
            .status()
            .as_u16()
    };
    let is_refused = || async { (deploy("shop").await == 403).then_some(()) };
    let is_deployed = || async { (deploy("shop").await == 200).then_some(()) };

    let url = format!("{}/job?api-version=2.0", issuer.url);
    let github = [
        ("ACTIONS_ID_TOKEN_REQUEST_URL", url.as_str()),
        ("ACTIONS_ID_TOKEN_REQUEST_TOKEN", "of-the-job"),
    ];
    assert_eq!(login(&github).await, (0, String::new()));
    assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    until("the project is deployed", LIMIT, is_deployed).await;
    assert_eq!(deploy("other").await, 403);
    assert_eq!(command(&["logout"], &job).await, (0, String::new()));
    until("the token has ended", LIMIT, is_refused).await;

    let with_old_key = issuer.sign("EdDSA", &json!({}));
    *issuer.key.lock() = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    assert_eq!(
        login(&[("PORTOLAN_ID_TOKEN", &issuer.sign("EdDSA", &json!({})))]).await,
        (0, String::new())
    );
    for (jwt, why) in wrong_jwts(&issuer, with_old_key) {
        let (code, text) = login(&[("PORTOLAN_ID_TOKEN", &jwt)]).await;
        assert!(code == 1 && text.contains("403") && text.contains(why), "{why}: {text}");
        assert!(!text.contains(&jwt) && !server.agent.log().contains(&jwt));
    }
    until("the second token deploys", LIMIT, is_deployed).await;
    server.run(&["acl", "auth-method", "delete", "-name=ci"]).await;
    until("the token has ended with its method", LIMIT, is_refused).await;
}

#[tokio::test]
async fn built_in_policies_show_their_rules() {
    if is_consul() {
        return;
    }
    let agent = Agent::dev_with(&[DENY_BY_DEFAULT]).await;
    let http = agent.http();
    let all = http.get("/v1/acl/templated-policies").await.json();
    let node = http.get("/v1/acl/templated-policy/name/builtin/node").await.json();
    assert_eq!(node, all["builtin/node"]);
    let preview = http
        .send("POST", "/v1/acl/templated-policy/preview/builtin/node", &[], r#"{"name":"h1"}"#)
        .await
        .unwrap()
        .json();
    assert_eq!(
        preview["Rules"],
        "\nnode \"h1\" {\n\tpolicy = \"write\"\n}\nservice_prefix \"\" {\n\tpolicy = \"read\"\n}"
    );

    http.put_ok("/v1/acl/role", r#"{"Name":"r","Policies":[{"Name":"builtin/global-read-only"}]}"#)
        .await;
    let token =
        r#"{"Roles":[{"Name":"r"}],"NodeIdentities":[{"NodeName":"h1","Datacenter":"dc1"}]}"#;
    let token = http.put_ok("/v1/acl/token", token).await;
    let path = format!("/v1/acl/token/{}?expanded=true", token["AccessorID"].as_str().unwrap());
    let expanded = http.get(&path).await.json();
    assert_eq!(expanded["ExpandedRoles"][0]["Name"], "r");
    assert_eq!(expanded["ExpandedPolicies"][0]["Name"], "builtin/global-read-only");
    assert_eq!(expanded["ExpandedPolicies"][1]["Rules"], preview["Rules"]);
    assert_eq!(expanded["AgentACLDefaultPolicy"], "deny");
}
