//! Tests of the service mesh endpoints. There is no mesh: proxies are stored as plain data, and the
//! other endpoints return empty results or clear errors.

use super::table::Expected::{Any, Is, Json, Like};
use super::table::{Row, delete, get, put, run_table};

const NO_MESH: &str = "Connect must be enabled in order to use this endpoint";

const PROXIES: &[Row] = &[
    get("no proxies of a service", "/v1/catalog/connect/web")
        .returns(200, Json("[]"))
        .returns_headers(&[("x-consul-index", "*"), ("x-consul-effective-consistency", "leader")]),
    get("proxies without a service name", "/v1/catalog/connect/").returns(400, Is("Missing service name")),
    get("proxy health without a service name", "/v1/health/connect/").returns(400, Is("Missing service name")),
    put("a node with a service", "/v1/catalog/register",
        r#"{"Node":"far","Address":"10.0.0.1","Service":{"Service":"web","Port":80}}"#)
        .returns(200, Any),
    put("a proxy of the service", "/v1/catalog/register",
        r#"{"Node":"far","Address":"10.0.0.1","Service":{"Service":"web-proxy","ID":"p","Port":81,
        "Kind":"connect-proxy","Proxy":{"DestinationServiceName":"web"}}}"#)
        .returns(200, Any),
    put("a Connect-native service", "/v1/catalog/register",
        r#"{"Node":"far","Address":"10.0.0.1","Service":{"Service":"native","Port":82,
        "Connect":{"Native":true}}}"#)
        .returns(200, Any),
    get("the proxy", "/v1/catalog/connect/web").returns(200, Like(
        r#"[{"Node":"far","ServiceKind":"connect-proxy","ServiceID":"p","ServiceName":"web-proxy",
        "ServiceProxy":{"DestinationServiceName":"web","MeshGateway":{},"Expose":{}},"ServiceConnect":{}}]"#,
    )),
    get("the health of a Connect-native service", "/v1/health/connect/native").returns(200, Like(
        r#"[{"Node":{"Node":"far"},"Service":{"Service":"native","Connect":{"Native":true}},"Checks":[]}]"#,
    )),
    get("only the proxy is listed, not its service", "/v1/health/connect/web?passing").returns(200, Like(
        r#"[{"Service":{"Service":"web-proxy"}}]"#,
    )),
    put("a proxy without a destination", "/v1/agent/service/register", r#"{"Name":"bad","Kind":"connect-proxy","Port":2}"#)
        .returns(400, Is(
            "1 error occurred:\n\t* Proxy.DestinationServiceName must be non-empty for Connect proxy services\n\n",
        )),
    put("a proxy on this host", "/v1/agent/service/register",
        r#"{"Name":"own-proxy","Kind":"connect-proxy","Port":2,"Proxy":{"DestinationServiceName":"own"}}"#)
        .returns(200, Any),
    get("the local proxy is returned as registered", "/v1/agent/service/own-proxy").returns(200, Json(
        r#"{"Kind":"connect-proxy","ID":"own-proxy","Service":"own-proxy","Tags":[],"Meta":{},"Port":2,"Address":"",
        "Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,"ContentHash":"*",
        "Proxy":{"DestinationServiceName":"own","MeshGateway":{},"Expose":{}}}"#,
    )),
];

const UNSUPPORTED: &[Row] = &[
    get("a service has no ingress gateways", "/v1/health/ingress/web")
        .returns(200, Json("[]"))
        .returns_headers(&[("x-consul-index", "1"), ("x-consul-effective-consistency", "leader")]),
    get("ingress without a service name", "/v1/health/ingress/")
        .returns(400, Is("Missing service name")),
    get("a gateway has no services", "/v1/catalog/gateway-services/web")
        .returns(200, Json("null"))
        .returns_headers(&[("x-consul-index", "1")]),
    get("gateway services without a name", "/v1/catalog/gateway-services/")
        .returns(400, Is("Missing gateway name")),
    get("entries of a kind", "/v1/config/service-defaults")
        .returns(200, Json("[]"))
        .returns_headers(&[("x-consul-index", "1")]),
    get("entries without a kind", "/v1/config/").returns(200, Json("[]")),
    get("entries of an unknown kind", "/v1/config/bogus")
        .returns(500, Is("invalid config entry kind: bogus")),
    get("an entry", "/v1/config/service-defaults/web")
        .returns(404, Is("Config entry not found for \"service-defaults\" / \"web\""))
        .returns_headers(&[("x-consul-index", "1")]),
    get("GET on /v1/config", "/v1/config").returns(405, Is("method GET not allowed")),
    put("an entry cannot be written", "/v1/config", r#"{"Kind":"service-defaults","Name":"a"}"#)
        .returns(501, Is(NO_MESH))
        .consul_returns(200, Any),
    delete("deleting an entry succeeds", "/v1/config/service-defaults/a").returns(200, Json("{}")),
    delete("deleting an entry needs a name", "/v1/config/service-defaults")
        .returns(404, Is("Must provide both a kind and name to delete")),
    get("intentions", "/v1/connect/intentions")
        .returns(200, Json("[]"))
        .returns_headers(&[("x-consul-index", "1")]),
    get("a match without `by`", "/v1/connect/intentions/match")
        .returns(500, Is("required query parameter 'by' not set")),
    get("a match without `name`", "/v1/connect/intentions/match?by=source")
        .returns(500, Is("required query parameter 'name' not set")),
    get("a match", "/v1/connect/intentions/match?by=source&name=web")
        .returns(200, Json(r#"{"web":null}"#)),
    get("a check without `source`", "/v1/connect/intentions/check")
        .returns(500, Is("required query parameter 'source' not set")),
    get("a check", "/v1/connect/intentions/check?source=a&destination=b")
        .returns(200, Json(r#"{"Allowed":true}"#)),
    get("an invalid intention id", "/v1/connect/intentions/abc").returns(
        400,
        Is("Bad request: failed intention lookup: index error: UUID must be 36 characters"),
    ),
    get("roots", "/v1/connect/ca/roots").returns(501, Is(NO_MESH)).consul_returns(200, Any),
    get("roots by the agent", "/v1/agent/connect/ca/roots")
        .returns(501, Is(NO_MESH))
        .consul_returns(200, Any),
    get("a discovery chain", "/v1/discovery-chain/web")
        .returns(501, Is(NO_MESH))
        .consul_returns(200, Any),
    get("the data of the web interface", "/v1/internal/ui/services")
        .returns(404, Any)
        .consul_returns(200, Any),
];

#[tokio::test]
async fn proxies_are_data() {
    run_table(PROXIES).await;
}

#[tokio::test]
async fn mesh_endpoints_return_empty_results_or_errors() {
    run_table(UNSUPPORTED).await;
}
