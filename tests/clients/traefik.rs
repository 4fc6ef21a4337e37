//! Runs Traefik with its provider for Consul's catalog, with a token and over HTTPS.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;
use tokio::process::Command;

use super::program::Program;
use crate::harness::{Http, Login, free_address, is_consul, skip, until};
use crate::real_clients::peers;

const LIMIT: Duration = Duration::from_mins(1);
/// Traefik's documentation names no rules. These are what Consul's names for the routes of the
/// catalog and of health. The one service that is denied must get no route.
const RULES: &str = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }
    service "hidden" { policy = "deny" }"#;

#[tokio::test]
async fn traefik_routes_to_the_services_that_its_token_may_read() {
    let program = peers().join("recipes/bin/traefik");
    if !program.exists() || is_consul() {
        let why = "Traefik not fetched (tests/peers/get)";
        return skip("traefik_routes_to_the_services_that_its_token_may_read", why);
    }
    let (cluster, login) = Login::start_cluster(RULES).await;
    let server = &cluster.servers[0];
    // The service behind Traefik is the server's own HTTP port, which names the leader to everybody.
    for name in ["hidden", "web"] {
        let tags = [format!("traefik.http.routers.{name}.rule=Header(`Site`, `{name}`)")];
        let service = json!({"Service": name, "Port": 8500, "Tags": tags});
        let body = json!({"Node": "h1", "Address": server.address(), "Service": service});
        server.http().put_ok("/v1/catalog/register", &body.to_string()).await;
    }
    let address = SocketAddr::from((free_address(), 8080));
    let endpoint = json!({"address": format!("{}:8501", server.address()), "scheme": "https",
        "token": Login::TOKEN, "tls": {"ca": login.ca_file()}});
    let settings = json!({
        "global": {"checkNewVersion": false, "sendAnonymousUsage": false},
        "entryPoints": {"web": {"address": address}},
        "providers": {"providersThrottleDuration": "10ms",
            "consulCatalog": {"endpoint": endpoint, "watch": true}},
    });
    let folder = TempDir::with_prefix("portolan-client-").expect("a temporary folder");
    let _traefik = Program::start_in("traefik", folder, |folder| {
        let file = folder.join("traefik.yml");
        std::fs::write(&file, settings.to_string()).expect("the settings are written");
        let mut command = Command::new(program);
        command.arg(format!("--configFile={}", file.display()));
        command
    });
    let http = Http::new(address);
    let answers = async |site: &str, status: u16| {
        let reply = http.send("GET", "/v1/status/leader", &[("Site", site)], "").await;
        reply.ok().filter(|reply| reply.status == status)
    };
    until("Traefik has the route", LIMIT, || answers("web", 200)).await;
    assert!(answers("hidden", 404).await.is_some(), "Traefik knows a service that is denied");
    server.http().put_ok("/v1/catalog/deregister", r#"{"Node":"h1","ServiceID":"web"}"#).await;
    until("Traefik drops the route", LIMIT, || answers("web", 404)).await;
}
