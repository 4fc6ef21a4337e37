//! `/v1/coordinate`: network coordinates, from which distances between nodes are estimated.
//! Source: Consul HTTP API, "Coordinate".
//!
//! Each update is written immediately. Consul collects updates for five seconds to write fewer log
//! entries. Portolan doesn't need that, because its log combines writes that arrive together.

use axum::http::StatusCode;
use base::limits::NAME_BYTES_MAX;
use base::model::{
    Answer, Command, Coordinate, DIMENSIONS, FiniteF64, NodeCoordinate, Query, Read,
};
use client::Datacenter;
use serde_json::Value;

use super::call::{Call, Discovery, Outcome, Output, wrong_answer};
use super::error::Failure;
use super::json::{self, Fields};
use super::wire::{DatacenterCoordinatesJson, NodeCoordinateJson};

/// Maximum length of the body of an update, in bytes.
const BODY_BYTES_MAX: usize = 16 * 1024;
/// The estimated error in the coordinate of a node that has not measured anything yet. Source:
/// Consul, "Network Coordinates".
const INITIAL_ERROR: f64 = 1.5;
/// The height in the coordinate of a node that has not measured anything yet, in seconds. Source:
/// Consul, "Network Coordinates".
const INITIAL_HEIGHT: f64 = 1e-5;

/// `PUT /v1/coordinate/update`. Answers when the update is stored. As in Consul, an update of an
/// unknown node succeeds without effect.
pub(super) async fn update(mut call: Call) -> Outcome {
    let body = call.body(BODY_BYTES_MAX, "limits").await?;
    let value = json::parse(&body).map_err(Failure::decode)?;
    let (update, datacenter) = decode_update(&value)?;
    // Unlike for the catalog, Consul prefers the parameter to the body.
    if call.params.get("dc").is_none_or(str::is_empty) {
        call.move_to(&datacenter)?;
    }
    let written = call.write(Command::CoordinateUpdate(vec![update])).await?;
    Ok(Output::empty().written(written.index))
}

/// Decodes the body of an update. Also returns the data center that the body names.
pub(super) fn decode_update(value: &Value) -> Result<(NodeCoordinate, String), Failure> {
    let mut fields =
        Fields::of(value, "structs.CoordinateUpdateRequest").map_err(Failure::decode)?;
    let datacenter = fields.string("Datacenter").map_err(Failure::decode)?;
    let node = fields.string("Node").map_err(Failure::decode)?;
    let segment = fields.string("Segment").map_err(Failure::decode)?;
    let given = fields.take("Coord");
    fields.ignore(&["Token", "WriteRequest", "Namespace", "Partition"]);
    fields.finish().map_err(Failure::decode)?;
    if node.len() > NAME_BYTES_MAX || segment.len() > NAME_BYTES_MAX {
        return Err(Failure::bad(format!("a name is at most {NAME_BYTES_MAX} bytes long")));
    }
    let coordinate = decode_coordinate(given)?;
    Ok((NodeCoordinate { node, segment, coordinate }, datacenter))
}

/// Decodes a coordinate. Fails with "incompatible coordinate" if the coordinate is missing or has a
/// wrong number of dimensions. (Consul closes the connection if the coordinate is missing.)
fn decode_coordinate(given: Option<&Value>) -> Result<Coordinate, Failure> {
    let incompatible = || Failure::internal("incompatible coordinate");
    let given = given.ok_or_else(incompatible)?;
    let mut fields = Fields::of(given, "coordinate.Coordinate").map_err(Failure::decode)?;
    let parts = fields.list("Vec").map_err(Failure::decode)?;
    let parts: Vec<FiniteF64> =
        parts.iter().map(|part| decode_real(Some(part), "Vec")).collect::<Result<_, _>>()?;
    let error = decode_real(fields.take("Error"), "Error")?;
    let adjustment = decode_real(fields.take("Adjustment"), "Adjustment")?;
    let height = decode_real(fields.take("Height"), "Height")?;
    fields.finish().map_err(Failure::decode)?;
    let vec = <[FiniteF64; DIMENSIONS]>::try_from(parts).map_err(|_parts| incompatible())?;
    Ok(Coordinate { vec, error, adjustment, height })
}

/// Decodes a number. Returns 0 if the value is missing.
fn decode_real(value: Option<&Value>, name: &str) -> Result<FiniteF64, Failure> {
    let Some(value) = value else { return Ok(FiniteF64::default()) };
    let number = value.as_f64().and_then(FiniteF64::of);
    number.ok_or_else(|| Failure::decode(json::mismatch(value, name, "float64")))
}

/// `GET /v1/coordinate/nodes`: the coordinates of all nodes. With `segment`, only those of one
/// segment.
pub(super) async fn nodes(call: Call) -> Outcome {
    let read = read(&call, Query::Coordinates).await?;
    let found = of_segment(&call, &read);
    Ok(call.read_json(&read, || found))
}

/// `GET /v1/coordinate/node/<node>`.
pub(super) async fn node(call: Call) -> Outcome {
    let read = read(&call, Query::NodeCoordinates(call.rest.clone())).await?;
    let found = of_segment(&call, &read);
    if found.is_empty() {
        return Ok(Output::empty().status(StatusCode::NOT_FOUND));
    }
    Ok(call.read_json(&read, || found))
}

async fn read(call: &Call, query: Query) -> Result<Read, Failure> {
    let plan = call.read_plan(Discovery::No)?;
    call.read(query, &plan).await.map_err(|why| Failure::from(why).indexed())
}

/// Returns the coordinates of the segment that the request names. Without a name, returns all.
fn of_segment<'a>(call: &Call, read: &'a Read) -> Vec<NodeCoordinateJson<'a>> {
    let Answer::Coordinates(all) = &*read.answer else { wrong_answer() };
    let segment = call.params.get("segment");
    let found = all.iter().filter(|one| segment.is_none_or(|segment| one.segment == segment));
    found.map(|one| NodeCoordinateJson::of(one)).collect()
}

/// `GET /v1/coordinate/datacenters`: the servers of all datacenters. For a local server without a stored
/// coordinate, shows the coordinate of a node that has not measured anything yet.
pub(super) async fn datacenters(call: Call) -> Outcome {
    let plan = call.read_plan(Discovery::No)?;
    let servers = call.client().status().await?.servers;
    let names: Vec<String> = servers.into_iter().map(|server| server.name).collect();
    let known = call.read(Query::CoordinatesOf(names.clone()), &plan).await?;
    let Answer::Coordinates(known) = &*known.answer else { wrong_answer() };
    let with_coordinate = |name: String| {
        let found = known.iter().find(|one| one.segment.is_empty() && one.node == name);
        let coordinate = found.map_or_else(initial_coordinate, |one| one.coordinate);
        NodeCoordinate { node: name, segment: String::new(), coordinate }
    };
    let servers: Vec<NodeCoordinate> = names.into_iter().map(with_coordinate).collect();
    let own = servers.iter().find(|server| server.node == call.options.node_name);
    let origin =
        own.or(servers.first()).map_or_else(initial_coordinate, |server| server.coordinate);
    let others = call.client().datacenters().await?;
    let servers_of = |other: &Datacenter| {
        let Some(coordinate) = place(other, &others, &origin) else { return Vec::new() };
        let names = other.servers.iter().map(|server| server.name.clone());
        names.map(|node| NodeCoordinate { node, segment: String::new(), coordinate }).collect()
    };
    let placed: Vec<_> = others.iter().map(servers_of).collect();
    let mut shown = vec![DatacenterCoordinatesJson::of(&call.options.datacenter, &servers)];
    let pairs = others.iter().zip(&placed);
    shown.extend(pairs.map(|(other, servers)| DatacenterCoordinatesJson::of(&other.name, servers)));
    Ok(call.json(&shown))
}

/// Places the servers of another datacenter at the distance of its round trip from `origin`. Without a round trip,
/// they have no coordinates.
///
/// The distance between two other datacenters is not measured. So each link gets an axis of its own, and a relayed
/// datacenter lies behind its relay.
fn place(other: &Datacenter, all: &[Datacenter], origin: &Coordinate) -> Option<Coordinate> {
    let round_trip = other.round_trip?;
    let link = other.via.as_ref().unwrap_or(&other.name);
    let axis = all.iter().filter(|datacenter| datacenter.name < *link).count() % DIMENSIONS;
    let added = origin.height.get() + origin.adjustment.get() + INITIAL_HEIGHT;
    let position = origin.vec[axis].get() + (round_trip.as_secs_f64() - added).max(0.0);
    let mut coordinate = Coordinate { vec: origin.vec, ..initial_coordinate() };
    coordinate.vec[axis] = FiniteF64::of(position).unwrap_or_default();
    Some(coordinate)
}

/// The coordinate of a node that has not measured anything yet.
fn initial_coordinate() -> Coordinate {
    let real = |number| FiniteF64::of(number).unwrap_or_default();
    Coordinate { error: real(INITIAL_ERROR), height: real(INITIAL_HEIGHT), ..Coordinate::default() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn decoded(value: &Value) -> Result<NodeCoordinate, (u16, String)> {
        decode_update(value)
            .map(|(update, _)| update)
            .map_err(|failure| (failure.status.as_u16(), failure.text.into_owned()))
    }

    #[test]
    fn another_datacenter_is_as_far_away_as_its_round_trip() {
        let real = |number| FiniteF64::of(number).unwrap();
        let origin = Coordinate {
            vec: [real(0.3); DIMENSIONS],
            height: real(0.002),
            adjustment: real(0.001),
            ..Coordinate::default()
        };
        let site = |name: &str, millis, via: Option<&str>| Datacenter {
            name: name.to_owned(),
            via: via.map(str::to_owned),
            round_trip: Some(std::time::Duration::from_millis(millis)),
            ..Datacenter::default()
        };
        let all = [site("b", 30, None), site("c", 80, Some("b"))];
        let [near, far] = all.each_ref().map(|other| place(other, &all, &origin).unwrap());
        let nanos = [origin.nanos_to(&near), origin.nanos_to(&far), near.nanos_to(&far)];
        assert_eq!(nanos.map(|nanos| (nanos + 500_000) / 1_000_000), [30, 80, 50]);
    }

    #[test]
    fn a_coordinate_has_eight_dimensions() {
        let whole = json!({"Node": "a", "segment": "x",
            "Coord": {"Vec": [1, 2, 3, 4, 5, 6, 7, 8.5], "Error": 1.5, "Height": 1e-5}});
        let update = decoded(&whole).unwrap();
        assert_eq!((update.node.as_str(), update.segment.as_str()), ("a", "x"));
        let found = update.coordinate;
        assert_eq!(found.vec[7], FiniteF64::of(8.5).unwrap());
        assert_eq!(
            (found.height, found.adjustment),
            (FiniteF64::of(1e-5).unwrap(), FiniteF64::default())
        );
        for (value, status, text) in [
            (json!({"Node": "a", "Coord": {"Vec": [1, 2]}}), 500, "incompatible coordinate"),
            (json!({"Node": "a"}), 500, "incompatible coordinate"),
            (json!({"Bogus": 1}), 400, "Request decode failed: json: unknown field \"Bogus\""),
            (
                json!({"Node": "a", "Coord": {"Vec": ["x"]}}),
                400,
                "Request decode failed: json: cannot unmarshal string into Go struct field .Vec \
                 of type float64",
            ),
        ] {
            assert_eq!(decoded(&value), Err((status, text.to_owned())));
        }
    }
}
