//! Transfers between keepers on real folders, through the streams that hosts have.

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use engines::Engines;
use engines::files::{
    Arrival, CopyName, Destination, Difference, Offer, Place, Remote, Request, Scanner, Search,
    Source, delivery_key, folder_name,
};
use engines::tunnel::Socket;
use engines::volumes::{self, receive};
use fleet_types::template::Delivery;
use futures::future::BoxFuture;
use tempfile::TempDir;
use tokio::task::JoinSet;

use super::{FileKeeper, READ_ONLY};

/// The hosts `h1` and `h2`, and a project's folder.
struct Fleet {
    folder: TempDir,
    keepers: BTreeMap<&'static str, FileKeeper>,
    tasks: parking_lot::Mutex<JoinSet<volumes::Result>>,
}

impl Engines for Fleet {
    fn connect<'a>(
        &'a self,
        _: &'a str,
    ) -> BoxFuture<'a, Result<bollard::Docker, bollard::errors::Error>> {
        Box::pin(async { Err(io::Error::other("these hosts have no Engine").into()) })
    }

    fn volumes<'a>(&'a self, host: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Socket>>> {
        let ((near, mut far), keeper) = (tokio::io::duplex(1 << 16), self.keepers[host].clone());
        self.tasks.lock().spawn(async move {
            let volumes::Request::Files { project, request } = receive(&mut far).await? else {
                panic!("a request for volumes");
            };
            let (input, output) = tokio::io::split(far);
            keeper.serve((&project, request), input, output).await
        });
        Box::pin(async { Ok(Box::new(near) as Box<_>) })
    }
}

impl Fleet {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("site")).unwrap();
        let keepers = ["h1", "h2"].map(|host| (host, FileKeeper::new(folder.path().join(host))));
        Self { folder, keepers: keepers.into(), tasks: parking_lot::Mutex::default() }
    }

    fn on<'a>(&'a self, host: &'a str) -> Remote<'a> {
        Remote { engines: self, project: "p", host }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    fn offer(&self, name: &str) -> Offer {
        let tree = Scanner::default().scan(&self.path(name)).unwrap().unwrap();
        Offer { tree, path: self.path(name), is_store: false }
    }

    /// The copy that a container on `h2` mounts.
    fn copy(&self) -> PathBuf {
        self.path("h2").join(READ_ONLY).join(folder_name(["p", "p-web-1", "x"])).join("0")
    }

    /// Sends the present state of an original to that copy, and returns the bytes that this takes.
    async fn follow(&self, name: &str) -> u64 {
        let copy = CopyName { instance: "p-web-1".into(), incarnation: "x".into(), index: 0 };
        let to =
            Destination::Latest { key: delivery_key(&Delivery::default()), copies: vec![copy] };
        let from = ("h1", Source::Path(self.path(name).display().to_string()));
        let arrival = self.on("h2").fetch(from, to, async {}).await.unwrap();
        let Arrival::Complete { bytes } = arrival else { panic!("{arrival:?}") };
        if !self.copy().exists() {
            assert!(self.keepers["h2"].provide("p", &Delivery::default(), &self.copy()).unwrap());
        }
        assert_eq!(id(&self.copy()), id(&self.path(name)));
        bytes
    }
}

fn id(path: &Path) -> String {
    Scanner::default().scan(path).unwrap().unwrap().id.clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_copy_follows_each_kind_of_edit_and_gets_only_the_changes() {
    let fleet = Fleet::new();
    for number in 0..1500 {
        fleet.write(&format!("site/{}/{number}", number % 7), format!("{number:01000}"));
    }
    fleet.write("site/kind", "a file");
    symlink("0", fleet.path("site/link")).unwrap();
    assert!(fleet.follow("site").await > 1_500_000);
    let mounted = fs::metadata(fleet.copy()).unwrap().ino();
    assert_eq!(fleet.follow("site").await, 0);
    fleet.write("site/3/3", "edited");
    assert!(fleet.follow("site").await < 150_000);

    fs::remove_file(fleet.path("site/kind")).unwrap();
    fleet.write("site/kind/inside", "a folder");
    // The link becomes a folder, and nothing may be written to where it has led.
    fs::remove_file(fleet.path("site/link")).unwrap();
    fleet.write("site/link/new", "");
    fs::remove_dir_all(fleet.path("site/1")).unwrap();
    fs::remove_dir_all(fleet.path("site/2")).unwrap();
    symlink("/nowhere", fleet.path("site/2")).unwrap();
    fs::set_permissions(fleet.path("site/0/0"), fs::Permissions::from_mode(0o700)).unwrap();
    fleet.follow("site").await;
    assert_eq!(fs::metadata(fleet.copy()).unwrap().ino(), mounted);
    let stored = fs::read_dir(fleet.path("h2/delivered-trees/p/objects")).unwrap().count();
    assert!(stored < 1100, "the store keeps {stored} files of earlier states");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_start_compares_a_copy_unless_this_agent_has_just_made_it() {
    let fleet = Fleet::new();
    fleet.write("site/page", "one");
    fleet.follow("site").await;
    let page = fleet.copy().join("page");
    let repairs = |keeper: &FileKeeper| {
        super::remove_all(&page).unwrap();
        assert!(keeper.provide("p", &Delivery::default(), &fleet.copy()).unwrap());
        page.exists()
    };
    assert!(repairs(&FileKeeper::new(fleet.path("h2"))), "after a crash");
    assert!(!repairs(&fleet.keepers["h2"]), "the first start");
    assert!(repairs(&fleet.keepers["h2"]), "a later start");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_mounted_file_is_changed_in_place() {
    let fleet = Fleet::new();
    fleet.write("app.conf", "a long first text");
    fleet.follow("app.conf").await;
    let mounted = fs::File::open(fleet.copy()).unwrap();
    fleet.write("app.conf", "short");
    fleet.follow("app.conf").await;
    assert_eq!(io::read_to_string(mounted).unwrap(), "short");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_file_that_gets_its_earlier_content_back_gets_a_later_time() {
    for mounted in ["site", "site/page"] {
        let fleet = Fleet::new();
        let copy = if mounted == "site" { fleet.copy().join("page") } else { fleet.copy() };
        // The store keeps the files of a deployed version.
        fleet.write("site/page", "one");
        fleet.on("h2").upload(fleet.offer(mounted), Destination::Store).await.unwrap();
        let mut times = Vec::new();
        for content in ["one", "edited", "one"] {
            fleet.write("site/page", content);
            fleet.follow(mounted).await;
            times.push(fs::metadata(&copy).unwrap().mtime());
        }
        assert!(times[0] < times[1] && times[1] < times[2], "{mounted}: {times:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_mounted_program_is_replaced_while_it_runs() {
    let fleet = Fleet::new();
    fs::copy("/bin/sleep", fleet.path("sleep")).unwrap();
    fleet.follow("sleep").await;
    let mut command = tokio::process::Command::new(fleet.copy());
    let _running = command.arg0("sleep").arg("600").kill_on_drop(true).spawn().unwrap();
    fleet.write("sleep", "the next version");
    fleet.follow("sleep").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_tree_is_stored_whole_or_not_at_all_and_stays_until_the_leader_has_named_it() {
    let fleet = Fleet::new();
    let (home, keeper) = (fleet.on("h1"), &fleet.keepers["h1"]);
    fleet.write("site/a", "one");
    fleet.write("site/b", "before");
    fleet.write("site/c", vec![1; 100_000]);
    let outdated = fleet.offer("site");
    fleet.write("site/b", "after");
    assert_eq!(home.upload(outdated, Destination::Store).await, Ok(Arrival::Changed("b".into())));
    assert_eq!(fs::read_dir(fleet.path("h1/delivered-trees/p/trees")).unwrap().count(), 0);

    let offer = fleet.offer("site");
    let tree = offer.tree.id.clone();
    assert_eq!(home.has_tree(&tree).await, Ok(false));
    let again = home.upload(offer, Destination::Store).await;
    assert!(matches!(again, Ok(Arrival::Complete { bytes: ..10_000 })), "{again:?}");
    let keep = |trees: &[&String]| {
        let trees = trees.iter().map(|id| (*id).clone()).collect();
        home.ask::<bool>(Request::Keep { trees, keys: [].into() })
    };
    assert_eq!((keep(&[]).await, keep(&[&tree]).await), (Ok(true), Ok(false)));
    assert_eq!(home.has_tree(&tree).await, Ok(true));
    let delivery = Delivery { tree: Some(tree), ..Delivery::default() };
    assert!(keeper.provide("p", &delivery, &fleet.path("copy")).unwrap());
    assert_eq!(keep(&[]).await, Ok(false));
    assert!(keeper.inventory().projects.is_empty());
    assert_eq!(id(&fleet.path("copy")), id(&fleet.path("site")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn data_has_one_place_and_is_never_overwritten() {
    let fleet = Fleet::new();
    let locate = async |host, own: Option<&str>, must_exist| {
        let (own, names) = (own.map(|name| fleet.path(name)), vec!["./data".to_owned()]);
        let search = Search { own, names, must_exist, ..Search::default() };
        fleet.on(host).ask::<Option<Place>>(Request::Locate(search)).await.unwrap()
    };
    assert_eq!(locate("h1", None, true).await, None, "the data of a reinstalled host is gone");
    let own = Some(Place::Project(fleet.path("site")));
    assert_eq!(locate("h1", Some("site"), true).await, own);
    assert_eq!(locate("h1", None, false).await, own, "a laptop comes second");
    let lasting = locate("h2", None, false).await.unwrap();
    assert_eq!(lasting, Place::Agent(fleet.path("h2/delivered-data/p")));
    assert_eq!(
        locate("h2", Some("site"), false).await.unwrap(),
        lasting,
        "a laptop has come first"
    );

    let data = lasting.path("./data");
    let to = Destination::Empty(data.display().to_string());
    fleet.write("site/a", "same");
    fleet.write("site/b", "same");
    fs::create_dir_all(&data).unwrap();
    fleet.on("h2").upload(fleet.offer("site"), to.clone()).await.unwrap();
    fs::write(data.join("a"), "written").unwrap();
    fleet.on("h2").upload(fleet.offer("site"), to).await.unwrap_err();
    assert_eq!(
        ["a", "b"].map(|name| fs::read_to_string(data.join(name)).unwrap()),
        ["written", "same"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_laptop_gets_no_new_place_while_the_folder_with_the_data_is_missing() {
    let fleet = Fleet::new();
    let locate = async |own: Option<&str>, keeps_folder| {
        let own = own.map(|name| fleet.path(name));
        let search = Search { own, keeps_folder, ..Search::default() };
        fleet.on("h1").ask::<Option<Place>>(Request::Locate(search)).await
    };
    let own = Ok(Some(Place::Project(fleet.path("site"))));
    assert_eq!(locate(Some("site"), false).await, own);
    locate(Some("checkout"), true).await.unwrap();
    fs::rename(fleet.path("site"), fleet.path("away")).unwrap();
    assert!(locate(None, false).await.unwrap_err().to_string().contains("site is missing"));
    fs::rename(fleet.path("away"), fleet.path("site")).unwrap();
    assert_eq!(locate(None, false).await, own);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_edit_of_a_writable_path_arrives_unless_a_container_has_changed_it_too() {
    let fleet = Fleet::new();
    let home = fleet.on("h1");
    let path = fleet.path("on-home").display().to_string();
    let compare = async || -> Difference {
        let tree = fleet.offer("site").tree;
        let request = Request::Compare {
            path: path.clone(),
            content: tree.content_id(),
            tree: tree.id.clone(),
        };
        home.ask(request).await.unwrap()
    };
    let send_edit =
        async || home.upload(fleet.offer("site"), Destination::Edit(path.clone())).await;

    fleet.write("site/conf", "the first text");
    fleet.write("site/kind/inside", "a folder");
    home.upload(fleet.offer("site"), Destination::Empty(path.clone())).await.unwrap();
    home.ask::<()>(Request::NoteSent(path.clone())).await.unwrap();
    assert_eq!(compare().await, Difference::Known);

    // A container that sets a mode changes no content, and keeps that mode.
    fs::set_permissions(fleet.path("on-home/conf"), fs::Permissions::from_mode(0o600)).unwrap();
    let mounted = fs::metadata(fleet.path("on-home/conf")).unwrap();
    fleet.write("site/conf", "second");
    fs::remove_dir_all(fleet.path("site/kind")).unwrap();
    symlink("conf", fleet.path("site/kind")).unwrap();
    fleet.write("site/new/file", "new");
    let files = vec!["conf".to_owned(), "kind/inside".to_owned()];
    assert_eq!(compare().await, Difference::Edited { files, count: 2 });
    send_edit().await.unwrap();
    assert_eq!(fleet.offer("on-home").tree.content_id(), fleet.offer("site").tree.content_id());
    let edited = fs::metadata(fleet.path("on-home/conf")).unwrap();
    assert_eq!((edited.ino(), edited.mode()), (mounted.ino(), mounted.mode()));

    fleet.write("on-home/rows", "of a container");
    assert_eq!(compare().await, Difference::Known);
    fleet.write("site/conf", "third");
    assert_eq!(compare().await, Difference::BothChanged);
    send_edit().await.unwrap_err();
    assert_eq!(fs::read_to_string(fleet.path("on-home/conf")).unwrap(), "second");

    let content = fleet.offer("site").tree.content_id();
    home.ask::<()>(Request::NoteKnown { path: path.clone(), content }).await.unwrap();
    assert_eq!(compare().await, Difference::Known);
}

#[test]
fn a_path_of_an_earlier_release_is_compared_by_the_id_of_its_tree() {
    let fleet = Fleet::new();
    let root = fleet.path("h1");
    let path = fleet.path("on-home").display().to_string();
    let compare = |text: &str| {
        fleet.write("local", text);
        let tree = fleet.offer("local").tree;
        super::edits::compare(&root, &path, &tree.content_id(), &tree.id).unwrap()
    };
    fleet.write("on-home", "sent");
    assert_eq!(compare("edited"), Difference::Unrelated);

    super::data::write_note(&super::data::note_path(&root, &path), &id(Path::new(&path))).unwrap();
    assert_eq!(compare("edited"), Difference::Edited { files: vec![String::new()], count: 1 });
    fleet.write("on-home", "of a container");
    assert_eq!(compare("sent"), Difference::Unedited);
}
