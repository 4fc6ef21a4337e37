//! Decides whether a word is allowed, and chooses its answer.

use std::path::PathBuf;

use support::tasks::blocking;

use super::{listings, reports};
use crate::{Mode, Server};

/// These words show paths or sessions, or change something.
const PRIVATE: [&str; 6] = ["cons", "crst", "dump", "srst", "wchc", "wchp"];
pub(super) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests\n";

/// The options of the four-letter words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WordOptions {
    /// The words that are answered besides `srvr`. `*` stands for all, but where anonymous clients are refused,
    /// not for those that show paths or sessions or that reset statistics.
    pub allowed: Vec<String>,
    /// The folder of the data, whose size `dirs` reports.
    pub data_dir: Option<PathBuf>,
    /// The folder of the log, if it is another.
    pub log_dir: Option<PathBuf>,
}

impl Default for WordOptions {
    fn default() -> Self {
        Self { allowed: vec!["*".to_owned()], data_dir: None, log_dir: None }
    }
}

impl WordOptions {
    /// All words.
    pub const ALL: [&str; 18] = [
        "conf", "cons", "crst", "dirs", "dump", "envi", "gtmk", "hash", "isro", "mntr", "ruok",
        "srst", "srvr", "stat", "stmk", "wchc", "wchp", "wchs",
    ];

    fn allows(&self, word: &str, refuses_anonymous: bool) -> bool {
        let lists = |name: &str| self.allowed.iter().any(|allowed| allowed == name);
        let must_be_named = refuses_anonymous && PRIVATE.contains(&word);
        word == "srvr" || lists(word) || (lists("*") && !must_be_named)
    }
}

pub(crate) fn is_word(bytes: [u8; 4]) -> bool {
    WordOptions::ALL.iter().any(|word| word.as_bytes() == bytes)
}

pub(crate) async fn answer(server: &Server, word: [u8; 4]) -> String {
    let word = str::from_utf8(&word).unwrap_or_default();
    if !server.options().words.allows(word, server.ensemble().refuses_anonymous()) {
        return format!("{word} is not executed because it is not in the whitelist.\n");
    }
    let is_serving = !matches!(server.ensemble().mode(), Mode::Looking);
    match word {
        "ruok" => "imok".to_owned(),
        "isro" => if is_serving { "rw" } else { "null" }.to_owned(),
        // Both answer with the trace mask that is in effect, and nothing is traced.
        "gtmk" | "stmk" => "0".to_owned(),
        "envi" => in_turn(server, |_| reports::environment().text).await,
        _ if !is_serving => NOT_SERVING.to_owned(),
        "srvr" => reports::summary(server, ""),
        "stat" => {
            in_turn(server, |server| reports::summary(server, &listings::clients(server))).await
        }
        "mntr" => in_turn(server, |server| reports::monitor(server).text).await,
        "conf" => in_turn(server, reports::configuration).await,
        "dirs" => in_turn(server, reports::folders).await,
        "cons" => in_turn(server, listings::connections).await,
        "dump" => in_turn(server, listings::sessions).await,
        "wchs" => in_turn(server, listings::watch_summary).await,
        "wchc" => in_turn(server, listings::watches_by_session).await,
        "wchp" => in_turn(server, listings::watches_by_path).await,
        "srst" => {
            server.statistics().reset();
            "Server stats reset.\n".to_owned()
        }
        "crst" => {
            for connection in server.connections() {
                connection.reset();
            }
            "Connection stats reset.\n".to_owned()
        }
        // This is `hash`, which is also empty in a ZooKeeper that keeps no digests.
        _ => String::new(),
    }
}

/// Makes an answer that reads files or may be long. Only one thread does that at a time.
pub(super) async fn in_turn(
    server: &Server,
    make: impl FnOnce(&Server) -> String + Send + 'static,
) -> String {
    let (turn, server) = (server.statistics().turn().await, server.clone());
    let work = move || {
        let _turn = turn;
        make(&server)
    };
    blocking(work).await.unwrap_or_else(|_| NOT_SERVING.to_owned())
}
