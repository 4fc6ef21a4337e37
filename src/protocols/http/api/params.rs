//! The parameters in the query string of a request. They are parsed as in Go, and say how to read
//! ([`ReadPlan`]) and which nodes and services to return ([`Selection`]).

use std::collections::BTreeSet;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::CACHE_CONTROL;
use base::go_format;
use base::model::{Check, CheckStatus, Consistency, Index, Instance, Node, ReadOptions, Service};
use percent_encoding::percent_decode_str;

use super::cache::{CacheControl, Cached};
use super::error::Failure;
use super::head;

/// The parameters, in the order in which they were sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Params(Vec<(String, String)>);

impl Params {
    /// Parses a query string. Returns `None` if a percent escape is invalid. Consul answers that
    /// with 500 and no body.
    pub(super) fn parse(query: Option<&str>) -> Option<Self> {
        let pairs = query.unwrap_or_default().split(['&', ';']).filter(|part| !part.is_empty());
        let pairs = pairs.map(|part| {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            Some((unescape(name)?, unescape(value)?))
        });
        pairs.collect::<Option<_>>().map(Self)
    }

    /// The first value of a parameter: `None` if the parameter is absent, empty if it has no value.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    /// Whether the request has the parameter, with or without a value.
    pub(super) fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// The names and values of all parameters, in the order in which they were sent.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Every value of a parameter.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    /// Fails if the request has more than one of these parameters. The text lists all parameters of
    /// the request, sorted by name.
    pub(super) fn conflict(&self, names: &[&str]) -> Result<(), Failure> {
        if names.iter().filter(|name| self.has(name)).count() < 2 {
            return Ok(());
        }
        Err(Failure::bad(format!("Conflicting flags: {}", self.encoded())))
    }

    /// The query string as Go writes it, with the parameters sorted by name.
    fn encoded(&self) -> String {
        let mut pairs: Vec<_> = self.0.iter().collect();
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
        let parts: Vec<_> = pairs
            .iter()
            .map(|(name, value)| format!("{}={}", escape(name), escape(value)))
            .collect();
        parts.join("&")
    }
}

/// The characters that Go does not escape in a query string.
const KEPT: &percent_encoding::AsciiSet =
    &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

fn escape(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, KEPT).to_string().replace("%20", "+")
}

fn unescape(part: &str) -> Option<String> {
    if !part.bytes().any(|byte| byte == b'%' || byte == b'+') {
        return Some(part.to_owned());
    }
    if !escapes_are_whole(part) {
        return None;
    }
    let spaced = part.replace('+', " ");
    Some(head::text(&percent_decode_str(&spaced).collect::<Vec<u8>>()))
}

/// Whether two hexadecimal digits follow each percent sign.
pub(super) fn escapes_are_whole(text: &str) -> bool {
    let mut parts = text.as_bytes().split(|byte| *byte == b'%');
    parts.next();
    let whole =
        |part: &[u8]| part.get(..2).is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit));
    parts.all(whole)
}

/// The settings for a read if its parameters don't choose others.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadDefaults {
    /// Maximum age of the data in answers of the catalog and health endpoints. With `None`, these
    /// answers have current data.
    pub discovery_max_stale: Option<Duration>,
    /// How long a blocking read waits.
    pub wait: Duration,
    /// Maximum time that a blocking read may wait.
    pub wait_max: Duration,
}

/// How to read the data, and what the headers of the answer say about the read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReadPlan {
    /// Consistency and wait, for the module `client`.
    pub options: ReadOptions,
    /// The consistency in words, for the header `X-Consul-Effective-Consistency`.
    pub word: &'static str,
    /// Which cached answers the client accepts.
    pub wish: CacheControl,
    /// Whether the answer came from the cache. `None` if the request did not ask for a cached
    /// answer.
    pub cached: Option<Cached>,
}

/// Turns the parameters `stale`, `consistent`, `cached`, `leader`, `max_stale`, `index` and `wait`,
/// and the header `Cache-Control`, into a plan.
pub(super) fn read_plan(
    params: &Params,
    headers: &HeaderMap,
    defaults: &ReadDefaults,
) -> Result<ReadPlan, Failure> {
    let (consistency, word) = consistency(params, defaults.discovery_max_stale)?;
    let wish = cache_control(headers)?;
    let (after, wait) = blocking(params)?;
    let wait = wait.unwrap_or(defaults.wait).min(defaults.wait_max);
    let wait = after.map(|_| wait);
    Ok(ReadPlan { options: ReadOptions { consistency, after, wait }, word, wish, cached: None })
}

fn consistency(
    params: &Params,
    discovery: Option<Duration>,
) -> Result<(Consistency, &'static str), Failure> {
    let consistent = params.has("consistent");
    let mut stale = params.has("stale");
    let mut max_stale = None;
    if let Some(text) = params.get("max_stale").filter(|text| !text.is_empty()) {
        let nanos = go_format::parse_duration_nanos(text).ok().ok_or_else(|| {
            Failure::bad(format!("Invalid max_stale value {}", go_format::quoted(text)))
        })?;
        if nanos > 0 {
            stale = true;
            max_stale = Some(Duration::from_millis(go_format::millis(nanos)));
        }
    }
    let chosen = stale || consistent || params.has("leader") || params.has("cached");
    if stale && consistent {
        return Err(Failure::bad("Cannot specify ?stale with ?consistent, conflicting semantics."));
    }
    if consistent && params.has("cached") {
        return Err(Failure::bad(
            "Cannot specify ?cached with ?consistent, conflicting semantics.",
        ));
    }
    let discovery = discovery.filter(|bound| !chosen && !bound.is_zero());
    Ok(match (max_stale.or(discovery), stale) {
        (Some(bound), _) => (Consistency::StaleWithin(bound), "stale"),
        (None, true) => (Consistency::Stale, "stale"),
        (None, false) if consistent => (Consistency::Linearizable, "consistent"),
        (None, false) => (Consistency::Linearizable, "leader"),
    })
}

/// Parses the directives of `Cache-Control` that Consul knows, and `no-cache`. In Consul,
/// `must-revalidate` asks for a fresh answer. In Portolan, `no-cache` does the same. Unknown
/// directives are ignored, and so are negative numbers. Invalid numbers are refused.
fn cache_control(headers: &HeaderMap) -> Result<CacheControl, Failure> {
    let mut wish = CacheControl::default();
    let Some(header) = headers.get(CACHE_CONTROL) else { return Ok(wish) };
    let text = header.to_str().unwrap_or_default().to_ascii_lowercase();
    let seconds = |value: &str| {
        let number = value.parse::<i64>().ok();
        let number = number.ok_or_else(|| Failure::bad("Invalid Cache-Control header."))?;
        Ok::<_, Failure>(u64::try_from(number).ok().map(Duration::from_secs))
    };
    for part in text.split(',').map(str::trim) {
        if part == "must-revalidate" || part == "no-cache" {
            wish.revalidate = true;
        } else if let Some(value) = part.strip_prefix("max-age=") {
            wish.max_age = seconds(value)?;
            // An age of zero asks for a fresh answer too.
            wish.revalidate |= wish.max_age.is_some_and(|age| age.is_zero());
        } else if let Some(value) = part.strip_prefix("stale-if-error=") {
            wish.stale_if_error = seconds(value)?;
        }
    }
    Ok(wish)
}

/// Parses the parameters `index` and `wait`.
fn blocking(params: &Params) -> Result<(Option<Index>, Option<Duration>), Failure> {
    let mut wait = None;
    if let Some(text) = params.get("wait").filter(|text| !text.is_empty()) {
        let nanos = go_format::parse_duration_nanos(text)
            .ok()
            .ok_or_else(|| Failure::bad("Invalid wait time"))?;
        wait = Some(Duration::from_millis(go_format::millis(nanos))).filter(|wait| !wait.is_zero());
    }
    let mut after = None;
    if let Some(text) = params.get("index").filter(|text| !text.is_empty()) {
        let index =
            go_format::parse_unsigned(text).ok().ok_or_else(|| Failure::bad("Invalid index"))?;
        after = Some(Index(index)).filter(|index| index.0 > 0);
    }
    Ok((after, wait))
}

/// The nodes and services that the parameters of a request select.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Selection {
    /// `node_meta` and `tags` are sets. So if a request repeats a value thousands of times, the
    /// value is compared with each record only once.
    node_meta: BTreeSet<(String, String)>,
    tags: BTreeSet<String>,
    passing: bool,
}

impl Selection {
    /// Parses `node-meta` and `tag`.
    pub(super) fn of(params: &Params) -> Self {
        let node_meta = params.all("node-meta").map(|pair| {
            let (name, value) = pair.split_once(':').unwrap_or((pair, ""));
            (name.to_owned(), value.to_owned())
        });
        Self {
            node_meta: node_meta.collect(),
            tags: params.all("tag").map(str::to_lowercase).collect(),
            passing: false,
        }
    }

    /// Parses `node-meta`, `tag` and `passing`. Only `instance` applies `passing`, because only
    /// instances have checks.
    pub(super) fn with_health(params: &Params) -> Result<Self, Failure> {
        let passing = match params.get("passing") {
            None => false,
            Some("") => true,
            Some(text) => go_format::parse_bool(text)
                .ok_or_else(|| Failure::bad("Invalid value for ?passing"))?,
        };
        Ok(Self { passing, ..Self::of(params) })
    }

    /// Whether nodes are selected by their metadata.
    pub(super) fn by_node(&self) -> bool {
        !self.node_meta.is_empty()
    }

    /// Whether the node has all the wanted metadata.
    pub(super) fn node(&self, node: &Node) -> bool {
        self.node_meta.iter().all(|(name, value)| node.meta.get(name) == Some(value))
    }

    /// Whether the service has all the wanted tags. Upper and lower case do not matter.
    pub(super) fn service(&self, service: &Service) -> bool {
        let has = |tag: &String| service.tags.iter().any(|own| own.to_lowercase() == *tag);
        self.tags.iter().all(has)
    }

    /// Whether the instance has the wanted metadata and tags. With `passing`, all its checks must
    /// pass too.
    pub(super) fn instance(&self, instance: &Instance) -> bool {
        let passes = |check: &std::sync::Arc<Check>| check.status == CheckStatus::Passing;
        self.node(&instance.node)
            && self.service(&instance.service)
            && (!self.passing || instance.checks.iter().all(passes))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const DEFAULTS: ReadDefaults = ReadDefaults {
        discovery_max_stale: None,
        wait: Duration::from_mins(5),
        wait_max: Duration::from_mins(10),
    };

    fn params(query: &str) -> Params {
        Params::parse(Some(query)).unwrap()
    }

    fn plan(query: &str) -> Result<ReadPlan, String> {
        read_plan(&params(query), &HeaderMap::new(), &DEFAULTS)
            .map_err(|failure| failure.text.into_owned())
    }

    #[test]
    fn parses_as_go_does() {
        let given = params("a=1&b&c=x%20y+z&a=2&d=%C3%A9&f=%ffx");
        assert_eq!(given.get("a"), Some("1"));
        assert_eq!(given.get("b"), Some(""));
        assert_eq!(given.get("c"), Some("x y z"));
        assert_eq!(given.get("d"), Some("\u{e9}"));
        assert_eq!(given.get("e"), None);
        assert_eq!(given.get("f"), Some("\u{fffd}x"));
        assert_eq!(given.all("a").collect::<Vec<_>>(), ["1", "2"]);
        for bad in ["%zz", "a=%", "a=%2"] {
            assert_eq!(Params::parse(Some(bad)), None, "{bad}");
        }
    }

    #[test]
    fn conflicts_list_all_parameters_sorted() {
        for (query, want) in [
            ("cas=1&acquire=x", Some("Conflicting flags: acquire=x&cas=1")),
            ("release=1&acquire=x%20y", Some("Conflicting flags: acquire=x+y&release=1")),
            ("cas=1&dc=a", None),
        ] {
            let found = params(query).conflict(&["cas", "acquire", "release"]);
            assert_eq!(found.err().map(|failure| failure.text.into_owned()).as_deref(), want);
        }
    }

    #[test]
    fn consistency_follows_consul() {
        let second = Duration::from_secs(1);
        for (query, want, word) in [
            ("", Consistency::Linearizable, "leader"),
            ("consistent", Consistency::Linearizable, "consistent"),
            ("consistent=", Consistency::Linearizable, "consistent"),
            ("stale", Consistency::Stale, "stale"),
            ("max_stale=1s", Consistency::StaleWithin(second), "stale"),
            ("max_stale=0s", Consistency::Linearizable, "leader"),
            ("cached", Consistency::Linearizable, "leader"),
        ] {
            let plan = plan(query).unwrap();
            assert_eq!((plan.options.consistency, plan.word), (want, word), "{query}");
        }
        let stale_by_default = ReadDefaults { discovery_max_stale: Some(second), ..DEFAULTS };
        let read = |query| read_plan(&params(query), &HeaderMap::new(), &stale_by_default).unwrap();
        assert_eq!(read("").options.consistency, Consistency::StaleWithin(second));
        assert_eq!(read("leader").options.consistency, Consistency::Linearizable);
    }

    #[test]
    fn invalid_parameters_have_the_texts_of_consul() {
        for (query, want) in [
            ("stale&consistent", "Cannot specify ?stale with ?consistent, conflicting semantics."),
            ("index=abc", "Invalid index"),
            ("index=-1", "Invalid index"),
            ("index=1&wait=10", "Invalid wait time"),
            ("wait=abc", "Invalid wait time"),
            ("max_stale=xx", "Invalid max_stale value \"xx\""),
        ] {
            assert_eq!(plan(query), Err(want.to_owned()), "{query}");
        }
        let headers = HeaderMap::from_iter([(CACHE_CONTROL, "max-age=x".parse().unwrap())]);
        let failure = read_plan(&params(""), &headers, &DEFAULTS).unwrap_err();
        assert_eq!(failure.text, "Invalid Cache-Control header.");
    }

    #[test]
    fn cache_control_is_parsed() {
        let wish = |text: &str| {
            let headers = HeaderMap::from_iter([(CACHE_CONTROL, text.parse().unwrap())]);
            cache_control(&headers).unwrap()
        };
        let second = Some(Duration::from_secs(1));
        for (text, want) in [
            ("private", CacheControl::default()),
            ("Max-Age=1", CacheControl { max_age: second, ..CacheControl::default() }),
            ("max-age=-1, stale-if-error=-5", CacheControl::default()),
            ("no-cache", CacheControl { revalidate: true, ..CacheControl::default() }),
            (
                "must-revalidate, stale-if-error=1",
                CacheControl {
                    stale_if_error: second,
                    revalidate: true,
                    ..CacheControl::default()
                },
            ),
            (
                "max-age=0",
                CacheControl {
                    max_age: Some(Duration::ZERO),
                    revalidate: true,
                    ..CacheControl::default()
                },
            ),
        ] {
            assert_eq!(wish(text), want, "{text}");
        }
    }

    #[test]
    fn only_a_read_with_an_index_blocks_and_its_wait_is_bounded() {
        let waits = |query: &str| {
            let options = plan(query).unwrap().options;
            (options.after.map(|index| index.0), options.wait.map(|wait| wait.as_secs()))
        };
        assert_eq!(waits("wait=15000ms"), (None, None));
        assert_eq!(waits("index=0&wait=1s"), (None, None));
        assert_eq!(waits("index=7"), (Some(7), Some(300)));
        assert_eq!(waits("index=7&wait=15000ms"), (Some(7), Some(15)));
        assert_eq!(waits("index=7&wait=2h"), (Some(7), Some(600)));
        assert_eq!(waits("index=7&wait=-2h"), (Some(7), Some(300)));
    }

    #[test]
    fn a_selection_compares_metadata_tags_and_checks() {
        let node = Node { meta: [("a".to_owned(), "b".to_owned())].into(), ..Node::default() };
        let service = Service { tags: vec!["X".into(), "y".into()], ..Service::default() };
        let select = |query: &str| Selection::with_health(&params(query)).unwrap();
        for (query, want) in [("node-meta=a:b", true), ("node-meta=a", false), ("", true)] {
            assert_eq!(select(query).node(&node), want, "{query}");
        }
        for (query, want) in [("tag=x&tag=Y", true), ("tag=x&tag=z", false), ("", true)] {
            assert_eq!(select(query).service(&service), want, "{query}");
        }
        let check = |status| Arc::new(Check { status, ..Check::default() });
        let instance = Instance {
            node: Arc::new(node),
            service: Arc::new(service),
            checks: vec![check(CheckStatus::Passing), check(CheckStatus::Warning)],
        };
        assert!(select("").instance(&instance));
        assert!(select("passing=false").instance(&instance));
        assert!(!select("passing").instance(&instance));
        assert_eq!(
            Selection::with_health(&params("passing=zz")).unwrap_err().text,
            "Invalid value for ?passing"
        );
    }
}
