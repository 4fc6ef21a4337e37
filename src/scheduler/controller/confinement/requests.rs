//! The list of the requests that a token for single projects may send to an Engine (pure).

use std::collections::BTreeMap;

use fleet_types::images::Reference;
use hyper::{Method, Uri};
use reqwest::Url;

use super::readers::Subject;

/// What has to be checked for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Version,
    /// It asks about a container.
    Container(Subject),
    ChangeContainer,
    /// These four reach into a container.
    Download,
    Upload,
    Attach,
    CreateExec,
    StartExec,
    Exec,
    /// A list or a stream that a filter limits to a project.
    Filtered(Subject),
    InspectVolume,
    RemoveVolume,
    UsersOfVolume,
    Network,
    InspectImage,
    ListImages,
    AskRegistry,
    Pull,
    Mark,
    Unmark,
}

/// The method, the path with `*` for a name, and the parameters.
const ALLOWED: [(&str, &str, &str, Kind); 30] = [
    ("GET", "/version", "", Kind::Version),
    ("GET", "/events", "filters since until", Kind::Filtered(Subject::Events)),
    ("GET", "/containers/json", "all filters size", Kind::UsersOfVolume),
    ("GET", "/containers/*/json", "", Kind::Container(Subject::Container)),
    (
        "GET",
        "/containers/*/logs",
        "follow since stderr stdout tail timestamps until",
        Kind::Container(Subject::Log),
    ),
    ("GET", "/containers/*/top", "", Kind::Container(Subject::Processes)),
    ("POST", "/containers/*/wait", "condition", Kind::Container(Subject::Exit)),
    ("POST", "/containers/*/start", "", Kind::ChangeContainer),
    ("POST", "/containers/*/kill", "signal", Kind::ChangeContainer),
    ("POST", "/containers/*/pause", "", Kind::ChangeContainer),
    ("POST", "/containers/*/unpause", "", Kind::ChangeContainer),
    ("POST", "/containers/*/resize", "h w", Kind::ChangeContainer),
    ("DELETE", "/containers/*", "force link v", Kind::ChangeContainer),
    ("GET HEAD", "/containers/*/archive", "path", Kind::Download),
    ("PUT", "/containers/*/archive", "copyUIDGID noOverwriteDirNonDir path", Kind::Upload),
    ("POST", "/containers/*/attach", "detachKeys stderr stdin stdout stream", Kind::Attach),
    ("POST", "/containers/*/exec", "", Kind::CreateExec),
    ("POST", "/exec/*/start", "", Kind::StartExec),
    ("POST", "/exec/*/resize", "h w", Kind::Exec),
    ("GET", "/exec/*/json", "", Kind::Exec),
    ("GET", "/volumes", "filters", Kind::Filtered(Subject::Volumes)),
    ("GET", "/volumes/*", "", Kind::InspectVolume),
    ("DELETE", "/volumes/*", "", Kind::RemoveVolume),
    ("GET", "/networks/*", "", Kind::Network),
    ("GET", "/images/json", "all digests", Kind::ListImages),
    ("GET", "/images/*/json", "", Kind::InspectImage),
    ("GET", "/distribution/*/json", "", Kind::AskRegistry),
    ("POST", "/images/create", "fromImage platform tag", Kind::Pull),
    ("POST", "/images/*/tag", "repo tag", Kind::Mark),
    ("DELETE", "/images/*", "noprune", Kind::Unmark),
];

/// The method and the path of each request that the gate may pass on, with `*` for a name.
pub fn engine_requests() -> impl Iterator<Item = (&'static str, &'static str)> {
    ALLOWED.iter().flat_map(|(methods, path, ..)| methods.split(' ').map(|method| (method, *path)))
}

/// A request that is on the list.
#[derive(Debug)]
pub(super) struct Listed {
    pub(super) kind: Kind,
    /// The container, exec, volume or image.
    pub(super) name: String,
    pub(super) parameters: BTreeMap<String, String>,
    url: Url,
}

impl Listed {
    /// Finds a request in the list.
    pub(super) fn find(method: &Method, uri: &Uri) -> Option<Self> {
        let url = Url::parse(&format!("http://docker{}", uri.path_and_query()?)).ok()?;
        let versioned = url.path().strip_prefix("/v1.");
        let path = versioned.map_or(url.path(), |rest| rest.trim_start_matches(char::is_numeric));
        let has = |words: &str, word: &str| words.split_whitespace().any(|known| known == word);
        let mut rows = ALLOWED.iter().filter(|(methods, ..)| has(methods, method.as_str()));
        let (name, known, kind) = rows
            .find_map(|(_, pattern, known, kind)| Some((name_in(pattern, path)?, known, *kind)))?;
        let mut parameters = BTreeMap::new();
        for (key, value) in url.query_pairs() {
            if has(known, &key) {
                parameters.entry(key.into_owned()).or_insert(value.into_owned());
            } else if !matches!(&*value, "" | "false") {
                return None; // clients also send the options that are not set
            }
        }
        Some(Self { kind, name: name.to_owned(), parameters, url })
    }

    pub(super) fn parameter(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    /// The values of one filter.
    pub(super) fn filter(&self, name: &str) -> Vec<String> {
        let all = serde_json::from_str::<BTreeMap<String, _>>(self.parameter("filters"));
        all.ok().and_then(|mut all| all.remove(name)).unwrap_or_default()
    }

    /// The path and the parameters for the Engine.
    pub(super) fn target(&self) -> String {
        let mut url = self.url.clone();
        url.query_pairs_mut().clear().extend_pairs(&self.parameters);
        format!("{}?{}", url.path(), url.query().unwrap_or_default())
    }
}

/// What stands for the `*` of a pattern. Containers have to be named by their ids, which never change their meaning.
fn name_in<'a>(pattern: &str, path: &'a str) -> Option<&'a str> {
    let Some((start, end)) = pattern.split_once('*') else {
        return (pattern == path).then_some("");
    };
    let name = path.strip_prefix(start)?.strip_suffix(end)?;
    let is_valid = match start {
        "/containers/" | "/exec/" => {
            name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
        }
        "/volumes/" | "/networks/" => fleet_commands::is_name(name),
        _ => Reference::parse(name).is_ok(),
    };
    is_valid.then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(line: &str) -> Option<Listed> {
        let line = line.replace("ID", &"a".repeat(64));
        let (method, uri) = line.split_once(' ').unwrap();
        Listed::find(&method.parse().unwrap(), &uri.parse().unwrap())
    }

    #[test]
    fn what_the_list_lacks_is_refused() {
        for line in [
            "POST /v1.47/containers/create",
            "POST /containers/ID/update",
            "POST /containers/ID/rename?name=a",
            "GET /containers/ID/export",
            "GET /containers/ID/top?ps_args=e",
            "GET /containers/shop-web-1/json",
            "GET /containers/ID/attach/ws",
            "GET /images/a/../../info",
            "GET /images/a%2F..%2F..%2Fcontainers/json",
            "GET /images/a/get",
            "POST /images/a/push",
            "POST /images/load",
            "POST /images/create?fromSrc=-&repo=a",
            "DELETE /images/a?force=1",
            "POST /build",
            "POST /session",
            "POST /grpc",
            "POST /commit?container=ID",
            "POST /volumes/create",
            "POST /networks/a/connect",
            "POST /plugins/pull",
        ] {
            assert!(find(line).is_none(), "{line}");
        }
    }

    #[test]
    fn the_engine_gets_only_what_was_checked() {
        let pull = find("POST /v1.47/images/create?fromImage=a&fromImage=b&fromSrc=&tag=1;repo=c");
        assert_eq!(pull.unwrap().target(), "/v1.47/images/create?fromImage=a&tag=1%3Brepo%3Dc");
        assert_eq!(
            find("GET /images/../containers/ID/json").unwrap().kind,
            Kind::Container(Subject::Container)
        );
    }
}
