//! Tests which image a dry run of `up` chooses, against Engines that only answer questions.

use std::collections::BTreeMap;
use std::io;

use base::lifecycle::Tasks;
use bollard::Docker;
use engines::Engines;
use engines::tunnel::Socket;
use fleet_types::api::{FleetView, HostView};
use fleet_types::{Image, Platform};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::json;

use super::context::{Context, EngineStreams};
use super::credentials::Keychain;
use super::holds::{HOLD_INTERVAL, keep_holding};
use super::options::Rebuild::{IfNeeded, Never};
use super::options::{Options, Rebuild};
use super::resolve::{Origin, resolve};
use crate::fake_engine;

/// Each word of the text, such as `h1:2`, says that the name `shop-web` on an Engine points at an
/// image. An image is one digit, which is also the second in which it was built. `h1:(2)` has no name,
/// and `h1:2!` is incomplete. The last field lists the hosts that were asked.
struct Fakes(&'static str, Tasks, Mutex<Vec<String>>);

fn id(image: &str) -> String {
    format!("sha256:{}", image.repeat(64))
}

fn platform(host: &str) -> Platform {
    let architecture = if host == "arm" { "arm64" } else { "amd64" };
    Platform { os: "linux".to_owned(), architecture: architecture.to_owned() }
}

fn fleet(hosts: &[&str], down: &str) -> FleetView {
    let hosts = hosts.iter().map(|&name| {
        let mut view = HostView { is_up: name != down, ..HostView::default() };
        view.host.platform = platform(name);
        (name.to_owned(), view)
    });
    FleetView { server: "h1".to_owned(), hosts: hosts.collect(), ..FleetView::default() }
}

fn project(build: compose::Build) -> compose::Project {
    let web = compose::Service { name: "web".to_owned(), build: Some(build), ..Default::default() };
    let services = [("web".to_owned(), web)].into();
    compose::Project { name: "shop".to_owned(), services, ..Default::default() }
}

fn answer(images: &str, host: &str, path: &str) -> Option<serde_json::Value> {
    if path.ends_with("/info") || path.ends_with("/version") {
        return Some(json!({"ID": host, "ApiVersion": "1.45"}));
    }
    let mut own = images.split(' ').filter_map(|word| word.strip_prefix(host)?.strip_prefix(':'));
    own.find_map(|word| {
        let (word, is_complete) = (word.trim_end_matches('!'), !word.ends_with('!'));
        let image = word.trim_matches(['(', ')']);
        let is_asked = path.contains(&id(image)) || (word == image && path.contains("/shop-web/"));
        let created = format!("1970-01-01T00:00:0{image}Z");
        let cpu = platform(host).architecture;
        let root = if is_complete { json!({"Type": "layers"}) } else { json!({}) };
        let found = json!({"Id": id(image), "Created": created, "Os": "linux", "Architecture": cpu,
            "RootFS": root});
        is_asked.then_some(found)
    })
}

impl Engines for Fakes {
    fn connect<'a>(
        &'a self,
        host: &'a str,
    ) -> BoxFuture<'a, Result<Docker, bollard::errors::Error>> {
        self.2.lock().push(host.to_owned());
        let (images, host) = (self.0, host.to_owned());
        fake_engine::connect(&self.1, move |path| answer(images, &host, path))
    }
}

impl EngineStreams for Fakes {
    fn open_stream<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        panic!("a dry run builds nothing")
    }
}

/// Returns the origin, the image and its source. The stored image is 5, and `h1` is the home host.
async fn chosen(images: &'static str, seen: Option<&str>, down: &str, build: Rebuild) -> String {
    let stored = seen.map(|seen| Image {
        name: "shop-web".to_owned(),
        id: id("5"),
        source: "h1".to_owned(),
        resolved_at: 6,
        tags_seen: seen.split_once('=').map(|(e, i)| (e.to_owned(), id(i))).into_iter().collect(),
        ..Image::default()
    });
    let project = project(compose::Build::default());
    let engines = Fakes(images, Tasks::new(), Mutex::default());
    let context = Context {
        engines: &engines,
        fleet: &fleet(&["h1", "h2", "h3"], down),
        home: "h1",
        stored: &stored.map(|image| ("web".to_owned(), image)).into_iter().collect(),
        local: Some(&engines.connect("laptop").await.unwrap()),
        ordered: Some(&BTreeMap::new()),
        is_on_server: false,
        keychain: &Keychain::new(BTreeMap::new()),
        progress: &|_| (),
    };
    let options = Options { is_dry_run: true, build, ..Options::default() };
    let web = resolve(&project, &context, &options).await.unwrap().remove("web").unwrap();
    let image = web.image.id.chars().last().unwrap_or('-');
    format!("{:?} {image} {}", web.origin, web.image.source)
}

#[tokio::test]
async fn a_host_that_has_only_a_part_of_an_image_is_no_source() {
    assert_eq!(chosen("h1:5! h2:5", Some("h1=5"), "", IfNeeded).await, "Stored 5 h2");
}

#[tokio::test]
async fn an_ordered_build_on_a_dead_host_is_not_deployed() {
    let order = Image {
        name: "shop-web".to_owned(),
        id: id("5"),
        source: "h1".to_owned(),
        ..Image::default()
    };
    let context = Context {
        engines: &Fakes("h1:5", Tasks::new(), Mutex::default()),
        fleet: &fleet(&["h1", "h2"], "h1"),
        home: "h2",
        stored: &BTreeMap::new(),
        local: None,
        ordered: Some(&[("web".to_owned(), order)].into()),
        is_on_server: false,
        keychain: &Keychain::new(BTreeMap::new()),
        progress: &|_| (),
    };
    let (project, options) =
        (project(compose::Build::default()), Options { is_dry_run: true, ..Options::default() });
    let error = resolve(&project, &context, &options).await.unwrap_err().to_string();
    assert!(error.contains("on a host that is down"), "{error}");
}

#[tokio::test]
async fn a_new_project_takes_the_image_of_its_home_host_first() {
    for (images, build, expected) in [
        ("", IfNeeded, "Built - h1"),
        ("h1:1 h2:2", IfNeeded, "Found 1 h1"),
        ("h2:1 h3:2", IfNeeded, "Found 2 h3"),
        ("laptop:1", IfNeeded, "Built - h1"),
        ("laptop:1", Never, "Copied 1 h1"),
        ("h1:2 laptop:1", IfNeeded, "Found 2 h1"),
        ("h1:1 laptop:2", IfNeeded, "Built - h1"),
        ("h1:1 laptop:2", Never, "Copied 2 h1"),
    ] {
        assert_eq!(chosen(images, None, "", build).await, expected, "{images}");
    }
}

#[tokio::test]
async fn the_stored_image_stays_until_a_user_makes_another_by_hand() {
    for (images, seen, down, build, expected) in [
        ("h1:5 h2:7", "h1=5", "", Never, "Stored 5 h1"),
        ("h1:7", "h1=5", "", Never, "Found 7 h1"),
        ("h1:7 h1:(5)", "h1=5", "", IfNeeded, "Stored 5 h1"),
        ("h1:3 h1:(5)", "h1=5", "", Never, "Found 3 h1"),
        ("h1:3 h1:(5)", "h1=3", "", Never, "Stored 5 h1"),
        ("h1:5 laptop:3", "h1=5", "", IfNeeded, "Stored 5 h1"),
        ("h1:5 laptop:7", "h1=5", "", IfNeeded, "Built - h1"),
        ("h1:5 laptop:7", "h1=5", "", Never, "Copied 7 h1"),
        ("h1:5 laptop:7", "engine:laptop=7", "", IfNeeded, "Stored 5 h1"),
        ("h2:3 h3:(5)", "h1=5", "h1", IfNeeded, "Stored 5 h3"),
        ("h2:3", "h1=5", "h1", IfNeeded, "Stored 5 h1"),
        ("h2:3", "h1=5", "", IfNeeded, "Built - h1"),
    ] {
        assert_eq!(
            chosen(images, Some(seen), down, build).await,
            expected,
            "{images} after {seen}"
        );
    }
}

/// Calls `test` with a fleet of two platforms, whose stored image 5 was built for both.
async fn in_mixed_fleet(engines: &Fakes, down: &str, test: impl AsyncFnOnce(&Context<'_>)) {
    let image = Image {
        name: "shop-web".to_owned(),
        id: id("5"),
        source: "h1".to_owned(),
        platforms: ["h1", "arm"].map(platform).into(),
        ..Image::default()
    };
    let context = Context {
        engines,
        fleet: &fleet(&["h1", "h2", "arm"], down),
        home: "h1",
        stored: &[("web".to_owned(), image)].into(),
        local: None,
        ordered: Some(&BTreeMap::new()),
        is_on_server: false,
        keychain: &Keychain::new(BTreeMap::new()),
        progress: &|_| (),
    };
    Box::pin(test(&context)).await;
}

#[tokio::test]
async fn a_lost_build_for_one_platform_is_built_again_or_left_out() {
    let platforms = ["linux/amd64", "linux/arm64"].map(str::to_owned).into();
    let project = project(compose::Build { platforms, ..compose::Build::default() });
    let usual = Options::default().build;
    for (images, down, build, expected) in [
        ("h1:5 arm:5", "", usual, (Origin::Stored, 2)),
        ("h1:5", "", usual, (Origin::Built, 2)),
        ("arm:5", "", usual, (Origin::Built, 2)),
        ("h1:5", "arm", usual, (Origin::Stored, 2)),
        ("h1:5", "", Never, (Origin::Stored, 1)),
    ] {
        let options = Options { is_dry_run: true, build, ..Options::default() };
        in_mixed_fleet(&Fakes(images, Tasks::new(), Mutex::default()), down, async |context| {
            let web = &resolve(&project, context, &options).await.unwrap()["web"];
            assert_eq!((web.origin, web.image.platforms.len()), expected, "{images}");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_image_is_held_on_the_builder_of_each_platform() {
    let engines = Fakes("h1:5 arm:5", Tasks::new(), Mutex::default());
    in_mixed_fleet(&engines, "", async |context| {
        let done = Mutex::new(vec![context.stored["web"].clone()]);
        tokio::select! {
            () = tokio::time::sleep(HOLD_INTERVAL * 3 / 2) => {}
            never = keep_holding(context, &done) => match never {},
        }
    })
    .await;
    assert_eq!(*engines.2.lock(), ["h1", "arm"]);
}
