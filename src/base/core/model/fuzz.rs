//! Fuzz targets for templates of prepared queries and for coordinates.

use std::sync::Arc;

use uuid::Uuid;

use super::prepared::{PreparedId, PreparedQuery, PreparedService, PreparedTemplate, TemplateKind};
use super::template::Template;
use super::{FiniteF64, Index, NodeCoordinate};
use crate::codec;
use crate::fuzz::{Input, Target, pieces};
use crate::limits::{NAME_BYTES_MAX, PREPARED_BYTES_MAX};

/// The fuzz targets of this module.
pub const TARGETS: &[Target] = &[
    Target {
        name: "template",
        about: "a template and a name: the result has a limited size, and plain texts stay unchanged",
        memory: 64 * 1024 * 1024,
        run: template,
        seeds: template_seeds,
    },
    Target {
        name: "coordinate",
        about: "encoded coordinates: only finite numbers are accepted, and a distance is deterministic",
        memory: 32 * 1024 * 1024,
        run: coordinate,
        seeds: coordinate_seeds,
    },
];

fn query(name: &str, service: &str, tag: &str, regexp: &str) -> PreparedQuery {
    PreparedQuery {
        id: PreparedId(Uuid::nil()),
        name: name.to_owned(),
        session: None,
        token: String::new(),
        template: PreparedTemplate {
            kind: TemplateKind::NamePrefixMatch,
            regexp: regexp.to_owned(),
            remove_empty_tags: true,
        },
        service: PreparedService {
            service: service.to_owned(),
            tags: Some(vec![tag.to_owned()]),
            ..PreparedService::default()
        },
        dns_ttl: String::new(),
        dns_ttl_ms: None,
        create: Index(0),
        modify: Index(0),
    }
}

fn template(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let texts: [_; 5] =
        std::array::from_fn(|_| String::from_utf8_lossy(input.piece()).into_owned());
    let [name, service, tag, regexp, asked] = texts;
    let query = query(&name, &service, &tag, &regexp);
    if query.text_bytes() > PREPARED_BYTES_MAX {
        return;
    }
    let Ok(template) = Template::new(Arc::new(query)) else { return };
    let Ok(filled) = template.fill(&asked) else { return };
    // The shortest expression that inserts the name, `${match(0)}`, has eleven characters.
    let most = service.len() + service.len() / 11 * NAME_BYTES_MAX;
    assert!(filled.service.service.len() <= most, "the name is inserted once for each expression");
    if !service.contains("${") {
        assert_eq!(filled.service.service, service, "a plain text stays unchanged");
    }
    let none = filled.service.tags.iter().flatten().all(|tag| !tag.is_empty());
    assert!(none, "empty tags are removed");
}

fn template_seeds() -> Vec<Vec<u8>> {
    let seed = |service: &str, tag: &str, regexp: &str, asked: &str| {
        pieces(&["geo-", service, tag, regexp, asked])
    };
    vec![
        seed("${name.full}-x", "${name.suffix}", "", "geo-db"),
        seed("${match(1)}", "${match(2)}", "^geo-(.*?)-([^\\-]+?)$", "geo-db-eu"),
        seed("$${x} ${ match(\"0\") }", "${match(1.5)}", "(a|b)*", "geo-ab"),
        seed("${name.prefix}${agent.segment}", "", "[[:alpha:]]{1,3}", "geo-"),
        seed("plain", "t", "((((a{9}){9}){9}){9})", "geo-a"),
        seed("${match(name.full)}", "", "", "geo-7"),
    ]
}

fn coordinate(bytes: &[u8]) {
    let Ok(read) = codec::decode::<(NodeCoordinate, NodeCoordinate)>(bytes) else { return };
    for one in [&read.0, &read.1] {
        let place = &one.coordinate;
        let numbers = place.vec.iter().chain([&place.error, &place.adjustment, &place.height]);
        numbers.for_each(|number| {
            assert!(number.get().is_finite(), "a coordinate has only finite numbers");
        });
    }
    let apart = read.0.coordinate.nanos_to(&read.1.coordinate);
    assert_eq!(
        apart,
        read.0.coordinate.nanos_to(&read.1.coordinate),
        "a distance is deterministic"
    );
}

fn coordinate_seeds() -> Vec<Vec<u8>> {
    let at = |number: f64| {
        let mut one = NodeCoordinate { node: "n".to_owned(), ..NodeCoordinate::default() };
        one.coordinate.vec[0] = FiniteF64::of(number).unwrap_or_default();
        one.coordinate.adjustment = FiniteF64::of(-number).unwrap_or_default();
        one
    };
    let pairs = [(0.0, 0.5), (1e300, -1e300), (f64::MIN_POSITIVE, 3.0)];
    pairs.iter().map(|(one, other)| codec::encode(&(at(*one), at(*other)))).collect()
}
