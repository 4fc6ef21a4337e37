//! Who gets into the web interface, and that it shows and changes only what the API would.

use reqwest::header::{CONTENT_SECURITY_POLICY, COOKIE, SET_COOKIE};

use crate::harness::{Agent, DENY_BY_DEFAULT, Web, create_token, is_consul};

const TOKEN: &str = "11111111-1111-1111-1111-111111111111";

/// A browser with one cookie.
#[derive(Default)]
struct Visitor {
    cookie: String,
}

impl Visitor {
    /// The status and the body. With a form, this is a `POST`.
    async fn send(&mut self, url: &str, form: Option<&str>) -> (u16, String) {
        let client = base::http_client::builder().redirect(reqwest::redirect::Policy::none());
        let client = client.build().unwrap();
        let request =
            form.map_or_else(|| client.get(url), |it| client.post(url).body(it.to_owned()));
        let answer = request.header(COOKIE, &self.cookie).send().await.unwrap();
        let header = |name| answer.headers().get(name).map(|it| it.to_str().unwrap());
        if let Some((cookie, rest)) = header(SET_COOKIE).and_then(|it| it.split_once(';')) {
            assert!(rest.contains("HttpOnly") && !cookie.contains(TOKEN), "{rest}");
            cookie.clone_into(&mut self.cookie);
        }
        let policy = header(CONTENT_SECURITY_POLICY).map(str::to_owned);
        let (status, body) = (answer.status().as_u16(), answer.text().await.unwrap());
        assert!(!body.contains("<html") || policy.unwrap().starts_with("default-src 'none'"));
        assert!(!body.contains(TOKEN), "{body}");
        (status, body)
    }

    /// The first field of a form of this visitor.
    async fn proof(&mut self, url: &str) -> String {
        let (_, page) = self.send(url, None).await;
        let value = page.split_once(r#"name="proof" value=""#).expect(&page).1;
        format!("proof={}", value.split('"').next().unwrap())
    }
}

#[tokio::test]
async fn the_port_of_an_agent_gives_only_the_rights_of_the_token() {
    if is_consul() {
        return;
    }
    let agent = Agent::dev_with(&[DENY_BY_DEFAULT]).await;
    let http = agent.http();
    create_token(
        &agent,
        TOKEN,
        r#"key_prefix "mine" { policy = "write" } key "shared" { policy = "read" }"#,
    )
    .await;
    for key in ["mine", "shared", "theirs"] {
        http.put_ok(&format!("/v1/kv/{key}"), "value").await;
    }
    let root = b"GET / HTTP/1.0\r\nHost: localhost\r\nAccept: text/html,*/*\r\n\r\n";
    assert!(http.raw(root).await.unwrap().to_lowercase().contains("location: ui/"));
    assert_eq!(http.get("/").await.status, 404);
    let url = |page: &str| format!("http://{}/ui/{page}", http.address());
    let (mut user, mut stranger) = (Visitor::default(), Visitor::default());
    let (_, keys) = user.send(&url("keys"), None).await;
    assert!(keys.contains("There is no key here") && keys.contains("./sign-in"), "{keys}");
    let proof = user.proof(&url("sign-in")).await;
    assert_eq!(user.send(&url("sign-in"), Some(&format!("{proof}&token=wrong"))).await.0, 409);
    assert_eq!(user.send(&url("sign-in"), Some(&format!("{proof}&token={TOKEN}"))).await.0, 303);
    let (_, keys) = user.send(&url("keys"), None).await;
    assert!(keys.contains("name=shared") && !keys.contains("theirs"), "{keys}");
    for page in
        ["", "key?name=theirs", "projects", "container?project=a&name=b", "volumes", "networks"]
    {
        assert_eq!(user.send(&url(page), None).await.0, 403, "{page}");
    }

    let (own, foreign) = (user.proof(&url("edit")).await, stranger.proof(&url("edit")).await);
    let form = |proof: &str, key: &str| format!("{proof}&index=0&flags=0&value=new&key={key}");
    for (proof, key, status) in [
        ("", "mine/a", 409),
        (&foreign, "mine/a", 409),
        (&own, "other", 409),
        (&own, "mine//../b", 303),
    ] {
        assert_eq!(user.send(&url("edit"), Some(&form(proof, key))).await.0, status, "{key}");
    }
    assert_eq!(user.send(&url("drain?name=n1"), Some(&own)).await.0, 403);
    let keys = http.get("/v1/kv/?keys").await.json();
    assert_eq!(keys, serde_json::json!(["mine", "mine//../b", "serving", "shared", "theirs"]));
    // Without the right to nodes there are no checks, which must not look like health.
    let reader = "22222222-2222-2222-2222-222222222222";
    create_token(&agent, reader, r#"service_prefix "" { policy = "read" }"#).await;
    stranger.send(&url("sign-in"), Some(&format!("{foreign}&token={reader}"))).await;
    let (_, services) = stranger.send(&url("services"), None).await;
    assert!(services.contains("not known") && !services.contains("passing"), "{services}");
    assert_eq!(user.send(&url("sign-out"), Some(&own)).await.0, 303);
    assert_eq!(user.send(&url("key?name=mine"), None).await.0, 403);
}

#[tokio::test]
async fn the_link_of_the_command_works_once_and_a_port_has_no_pages_unless_told() {
    if is_consul() {
        return;
    }
    let agent = Agent::dev_with(&["ui_config { enabled = false }"]).await;
    assert_eq!(agent.http().get("/ui/").await.status, 404);
    let web = Web::start(&agent.http().address().to_string());
    assert!(web.link.starts_with("http://127.0.0.1:"), "{}", web.link);
    let (mut user, mut stranger) = (Visitor::default(), Visitor::default());
    assert_eq!(stranger.send(&web.url("keys?code=guess"), None).await.0, 403);
    assert_eq!(user.send(&web.link, None).await.0, 303);
    assert_eq!(stranger.send(&web.link, None).await.0, 403);
    assert_eq!(stranger.send(&web.url("edit"), Some("key=a")).await.0, 403);
    let (status, page) = user.send(&web.url(""), None).await;
    assert!(status == 200 && page.contains("Compose projects are not checked here"), "{page}");
}

#[tokio::test]
async fn without_access_control_no_page_offers_to_sign_in() {
    if is_consul() {
        return;
    }
    let agent = Agent::dev().await;
    let keys = agent.http().get("/ui/keys").await.text();
    assert!(keys.contains("name=serving") && !keys.contains("sign-in"), "{keys}");
}
