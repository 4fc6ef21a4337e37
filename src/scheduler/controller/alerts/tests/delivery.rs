//! Outboxes, forms, and requests to a server of the test.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::alerts::admin::{choose_name, parse};
use crate::alerts::courier;
use crate::alerts::forms::request;
use crate::alerts::records::{
    ALERTS_A_MESSAGE_MAX, Alert, Form, Kind, Message, Outbox, PATIENCE_SECONDS, Subject, Webhook,
    new_alert,
};
use crate::alerts::send::{SendError, send};

fn alert(host: usize, text: &str) -> Alert {
    new_alert(
        Subject { host: format!("h{host}"), ..Subject::of(Kind::HostDown) },
        text.to_owned(),
        60,
    )
}

fn body(form: Form, alerts: Vec<Alert>) -> String {
    let webhook = Webhook { form, datacenter: "dc1".to_owned(), ..Webhook::default() };
    request(&webhook, &Message::new(alerts, 0), 120).body
}

#[test]
fn the_first_message_never_changes_and_the_rest_is_bounded() {
    let mut outbox = Outbox::default();
    outbox.push(&[alert(0, "")], 0);
    let first = outbox.first.clone().unwrap();
    for host in 1..=ALERTS_A_MESSAGE_MAX + 5 {
        outbox.push(&[alert(host, "")], 9);
    }
    outbox.settle(&first.id, Some("no".to_owned()), PATIENCE_SECONDS - 1);
    outbox.settle("another", None, 0);
    assert_eq!(outbox.first.as_ref(), Some(&first));
    outbox.settle(&first.id, Some("no".to_owned()), PATIENCE_SECONDS);
    let next = outbox.first.clone().unwrap();
    assert_eq!(
        (next.alerts.len(), next.dropped, &*next.alerts[0].subject.host),
        (ALERTS_A_MESSAGE_MAX, 6, "h6")
    );
    outbox.settle(&next.id, None, 0);
    assert_eq!(outbox, Outbox::default());
}

#[test]
fn the_url_decides_the_form() {
    for (url, form, path) in [
        ("https://hooks.slack.com/services/a", Form::Slack, "/services/a"),
        ("https://ptb.discord.com/api/webhooks/1/a", Form::Discord, "/1/a"),
        ("https://discord.com/api/webhooks/1/a/slack", Form::Slack, "/a/slack"),
        ("https://nodiscord.com/a", Form::Json, ".com/a"),
        ("https://ntfy.sh/a", Form::Ntfy, ".sh/a"),
        ("http://u:p@a:9093", Form::Alertmanager, ":9093/api/v2/alerts"),
        ("https://a/b/api/v2/alerts/", Form::Alertmanager, "a/b/api/v2/alerts"),
    ] {
        let webhook = parse(url, None).unwrap();
        assert!(webhook.form == form && webhook.url.ends_with(path), "{url}: {}", webhook.url);
    }
    for url in [
        "secret",
        "file:///secret",
        "https://a/secret\nhttps://b",
        &format!("http://a/{}", "secret".repeat(400)),
    ] {
        assert!(!parse(url, None).err().unwrap().to_string().contains("secret"));
    }
}

#[test]
fn a_url_is_added_once_under_a_free_name() {
    let [one, other] = ["http://a/", "http://b/"].map(|url| parse(url, None).unwrap());
    let name = |new, wanted| choose_name(&[("json", &one)].into(), new, wanted).ok();
    assert_eq!(
        [name(&one, None), name(&other, None)],
        ["json", "json-2"].map(|name| Some(name.to_owned()))
    );
    let refused =
        [name(&one, Some("x")), name(&other, Some("json")), name(&other, Some("http://b/"))];
    assert_eq!(refused, [None, None, None]);
}

#[test]
fn text_stays_text_and_a_storm_fits_into_a_chat() {
    let hostile = "<!channel> @everyone ``` <http://a|b> &";
    let field = |form, name: &str, alerts| {
        serde_json::from_str::<Value>(&body(form, alerts)).unwrap()[name].take()
    };
    let slack = "[dc1] ALERT: &lt;!channel&gt; @\u{200b}everyone ``` &lt;http://a|b&gt; &amp;";
    assert_eq!(field(Form::Slack, "text", vec![alert(1, hostile)]), slack);
    let discord = "```\n[dc1] ALERT: <!channel> @\u{200b}everyone ''' <http://a|b> &\n```";
    assert_eq!(field(Form::Discord, "content", vec![alert(1, hostile)]), discord);
    assert_eq!(
        field(Form::Discord, "allowed_mentions", vec![alert(1, "")]),
        json!({ "parse": [] })
    );
    assert_eq!(body(Form::Ntfy, vec![alert(1, "a").ended(99)]), "[dc1] OVER: a");

    let storm = |text: &str| (0..ALERTS_A_MESSAGE_MAX).map(|host| alert(host, text)).collect();
    for text in [hostile, &"@".repeat(400)] {
        let content = field(Form::Discord, "content", storm(text));
        let content = content.as_str().unwrap();
        assert!(
            content.len() < 2000 && content.starts_with("```\n[dc1] alerts: 200 new, 0 over\n")
        );
        assert!(content.ends_with(" host_down; see \"portolan alert ls\"\n```"), "{content}");
        assert!(body(Form::Ntfy, storm(text)).len() < 4096);
    }
}

#[test]
fn alertmanager_gets_the_last_state_of_each_subject() {
    let (one, other) = (alert(1, "a"), alert(2, "b"));
    let sent = body(Form::Alertmanager, vec![one.clone(), other, one.ended(90)]);
    let sent: Vec<Value> = serde_json::from_str(&sent).unwrap();
    let ends: Vec<_> = sent.iter().map(|alert| &alert["endsAt"]).collect();
    assert_eq!(ends, ["1970-01-01T00:01:30Z", "1970-01-01T01:02:00Z"]);
    let labels = json!({ "alertname": "host_down", "severity": "critical", "host": "h1", "job": "portolan", "datacenter": "dc1" });
    assert_eq!(sent[0]["labels"], labels);
}

/// Sends a message to a server that gives this answer. Returns the request too.
async fn exchange(answer: &str) -> (Result<(), SendError>, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://user:secret@{}/secret", listener.local_addr().unwrap());
    let serve = async {
        let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
        while !request.ends_with(b"}") {
            assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
        }
        stream.write_all(answer.as_bytes()).await.unwrap();
        String::from_utf8(request).unwrap()
    };
    let (webhook, message) =
        (parse(&url, None).unwrap(), Message { id: "m1".to_owned(), ..Message::default() });
    tokio::join!(send(&webhook, &message), serve)
}

#[tokio::test]
async fn failures_are_explained_without_the_url_and_pauses_grow() {
    let (result, request) = exchange("HTTP/1.1 204 No Content\r\n\r\n").await;
    assert!(result.is_ok() && request.contains("idempotency-key: m1\r\n"), "{request}");
    assert!(request.contains("authorization: Basic dXNlcjpzZWNyZXQ=\r\n"), "{request}");
    for (answer, text, pauses) in [
        ("HTTP/1.1 307 Go\r\nLocation: /secret\r\n\r\n", "redirects are not followed", [1, 8, 300]),
        ("HTTP/1.1 404 secret\r\n\r\n/secret", "it answers 404 Not Found", [1, 8, 300]),
        ("HTTP/1.1 429 Slow\r\nRetry-After: 5\r\n\r\n", "429", [5, 8, 300]),
        ("HTTP/1.1 503 No\r\nRetry-After: Fri, 01 Jan 2100 00:00:00 GMT\r\n\r\n", "503", [3600; 3]),
        ("HTTP/1.1 429 Slow\r\nRetry-After: -1e999\r\n\r\n", "429", [1, 8, 300]),
        ("", "it can't be reached: ", [1, 8, 300]),
    ] {
        let error = exchange(answer).await.0.unwrap_err();
        let said = error.to_string();
        assert!(
            said.contains(text) && !said.contains("secret") && !said.contains("127."),
            "{said}"
        );
        assert_eq!(
            [0, 3, 99].map(|failures| courier::pause(failures, &error)),
            pauses.map(Duration::from_secs)
        );
    }
}

#[tokio::test]
async fn alertmanager_gets_times_on_its_own_clock() {
    for (date, day) in [("Fri, 01 Jan 2100", "2100-01-01"), ("Sat, 01 Jan 2000", "2000-01-01")] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/api/v2/alerts", listener.local_addr().unwrap());
        let serve = async |status: u16, end: &[u8]| {
            let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
            while !request.ends_with(end) {
                assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
            }
            let answer = format!("HTTP/1.0 {status} A\r\nDate: {date} 12:30:00 GMT\r\n\r\n");
            stream.write_all(answer.as_bytes()).await.unwrap();
            String::from_utf8(request).unwrap()
        };
        let both = async {
            serve(405, b"\r\n\r\n").await;
            serve(200, b"]").await
        };
        let since = base::time::wall_seconds();
        let [open, over] = [1, 2].map(|host| Alert { since, ..alert(host, "a") });
        let (webhook, message) =
            (parse(&url, None).unwrap(), Message::new(vec![open, over.ended(since)], 0));
        let (result, request) = tokio::join!(send(&webhook, &message), both);
        result.unwrap();
        for (field, time) in [("startsAt", "12:"), ("endsAt", "13:30"), ("endsAt", "12:")] {
            assert!(request.contains(&format!(r#""{field}":"{day}T{time}"#)), "{request}");
        }
    }
}
