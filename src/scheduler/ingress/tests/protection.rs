//! The protection that a route inherits from the route of another project.

use client::Record as _;
use fleet_types::ingress::{ClaimError, Entry, Route, Tls, check_claims};
use fleet_types::{Project, State};

use super::{fleet, project, put, route, settle};

/// The project `shop` protects `/admin`, and `api` has a route below that.
fn two_projects() -> State {
    let mut admin = route("a.b", "/admin", Tls::Off);
    admin.options.users = Some("secret".to_owned());
    admin.options.allow = vec!["192.0.2.0/24".parse().unwrap()];

    let mut state = fleet();
    put(&mut state, "project/shop", &project(&[admin]));
    put(&mut state, "project/api", &project(&[route("a.b", "/admin/api", Tls::Off)]));
    state
}

fn open_the_api(state: &mut State) {
    let open = Route { inherits_nothing: true, ..route("a.b", "/admin/api", Tls::Off) };
    put(state, "project/api", &project(&[open]));
}

fn served(state: &mut State) -> Vec<Route> {
    settle(state);
    Entry::decode(&state.ingress.entries["h1/routes"].0).unwrap().routes
}

#[test]
fn an_entry_host_gets_the_protection_and_the_users_of_the_other_project() {
    let mut state = two_projects();
    let routes = served(&mut state);
    assert_eq!(routes[0].path, "/admin/api");
    assert_eq!(routes[0].options, routes[1].options);
    let users = routes[0].options.users.as_ref().unwrap();
    assert!(state.ingress.entries.contains_key(&format!("h1/auth:{users}")));

    open_the_api(&mut state);
    assert!(!served(&mut state)[0].options.is_protected());
}

#[test]
fn a_project_does_not_open_the_route_of_another() {
    let mut state = two_projects();
    let ended = Project { is_ending: true, ..state.projects["shop"].clone() };
    let changes = [ended, project(&[route("a.b", "/admin", Tls::Off)])];
    for changed in &changes {
        let refusal = check_claims(&state, "shop", changed).unwrap_err().to_string();
        let expected = "http://a.b/admin/api of project api would lose the basic_auth";
        assert!(refusal.starts_with(expected), "{refusal}");
    }

    open_the_api(&mut state);
    for changed in &changes {
        assert_eq!(check_claims(&state, "shop", changed), Ok(()));
    }
}

#[test]
fn inherited_options_count_for_the_limit() {
    let mut routes: Vec<_> = (0..50).map(|at| route("a.b", &format!("/{at}"), Tls::Off)).collect();
    let mut top = route("a.b", "", Tls::Off);
    top.options.allow = (0..250).map(|at| format!("192.0.2.{at}/32").parse().unwrap()).collect();
    routes.insert(0, top);

    let mut state = fleet();
    assert_eq!(check_claims(&state, "shop", &project(&routes)), Err(ClaimError::OptionsTooLarge));

    // An earlier release has accepted these routes.
    put(&mut state, "project/shop", &project(&routes));
    routes.pop();
    assert_eq!(check_claims(&state, "shop", &project(&routes)), Ok(()));
}
