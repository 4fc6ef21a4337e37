//! Coordinates as JSON.

use base::model::{Coordinate, DIMENSIONS, NodeCoordinate};
use serde::Serialize;

/// A node with its coordinate.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NodeCoordinateJson<'a> {
    node: &'a str,
    segment: &'a str,
    coord: CoordinateJson,
}

/// A network coordinate.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct CoordinateJson {
    vec: [f64; DIMENSIONS],
    error: f64,
    adjustment: f64,
    height: f64,
}

impl CoordinateJson {
    /// Converts the coordinate.
    pub(crate) fn of(coordinate: &Coordinate) -> Self {
        let Coordinate { vec, error, adjustment, height } = *coordinate;
        Self {
            vec: vec.map(base::model::FiniteF64::get),
            error: error.get(),
            adjustment: adjustment.get(),
            height: height.get(),
        }
    }
}

impl<'a> NodeCoordinateJson<'a> {
    /// Converts the node's coordinate.
    pub(crate) fn of(one: &'a NodeCoordinate) -> Self {
        let coord = CoordinateJson::of(&one.coordinate);
        Self { node: &one.node, segment: &one.segment, coord }
    }
}

/// A data center with the coordinates of its servers.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct DatacenterCoordinatesJson<'a> {
    datacenter: &'a str,
    #[serde(rename = "AreaID")]
    area_id: &'static str,
    coordinates: Vec<NodeCoordinateJson<'a>>,
}

impl<'a> DatacenterCoordinatesJson<'a> {
    /// Converts the coordinates of a data center. All data centers belong to the area `wan`.
    pub(crate) fn of(datacenter: &'a str, servers: &'a [NodeCoordinate]) -> Self {
        let coordinates = servers.iter().map(NodeCoordinateJson::of).collect();
        Self { datacenter, area_id: "wan", coordinates }
    }
}

#[cfg(test)]
mod tests {
    use base::model::FiniteF64;

    use super::*;
    use crate::json;

    #[test]
    fn numbers_are_written_as_go_writes_them() {
        let real = |number| FiniteF64::of(number).unwrap();
        let mut vec = [FiniteF64::default(); DIMENSIONS];
        vec[0] = real(-0.25);
        vec[1] = real(1e-7);
        vec[2] = real(3.0);
        let coordinate =
            Coordinate { vec, error: real(1.5), adjustment: real(0.0), height: real(1e-5) };
        let one = NodeCoordinate { node: "n".into(), segment: String::new(), coordinate };
        assert_eq!(
            String::from_utf8(json::bytes(&NodeCoordinateJson::of(&one), false)).unwrap(),
            concat!(
                r#"{"Node":"n","Segment":"","Coord":{"Vec":[-0.25,1e-7,3,0,0,0,0,0],"#,
                r#""Error":1.5,"Adjustment":0,"Height":0.00001}}"#,
            )
        );
    }
}
