//! The stored form of a route.
//!
//! An earlier release ignores the fields that it doesn't know, so it would serve a protected route to
//! everybody. Hiding the route from it is no better, because a route with a shorter path would get the
//! requests. So the `target` of a route with options is a name that never resolves, and the real one stands
//! beside the options. An earlier server or entry host then answers with status 502.

use serde::{Deserialize, Serialize};

use super::options::RouteOptions;
use super::route::{Route, Tls};

pub(super) const DEAD_END: &str = "needs-upgrade.invalid";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StoredRoute {
    host: String,
    path: String,
    network: String,
    target: String,
    port: u16,
    tls: Tls,
    /// This is not among the options, so that an earlier release can read the route. It lets no route inherit anyway.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    inherits_nothing: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    extended: Option<Extended>,
}

#[derive(Serialize, Deserialize)]
struct Extended {
    target: String,
    options: RouteOptions,
}

impl From<Route> for StoredRoute {
    fn from(route: Route) -> Self {
        let has_options = route.has_options();
        let Route { host, path, network, target, port, tls, inherits_nothing, options } = route;
        let (target, extended) = if has_options {
            (DEAD_END.to_owned(), Some(Extended { target, options }))
        } else {
            (target, None)
        };
        Self { host, path, network, target, port, tls, inherits_nothing, extended }
    }
}

impl From<StoredRoute> for Route {
    fn from(stored: StoredRoute) -> Self {
        let StoredRoute { host, path, network, target, port, tls, inherits_nothing, extended } =
            stored;
        let Extended { target, options } =
            extended.unwrap_or(Extended { target, options: RouteOptions::default() });
        Self { host, path, network, target, port, tls, inherits_nothing, options }
    }
}
