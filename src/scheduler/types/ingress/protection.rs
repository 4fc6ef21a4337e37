//! Which protection a route has, including what it inherits (pure).
//!
//! A longer path takes requests away from the shorter one, so it must not open them by accident. A route therefore inherits
//! `allow`, `basic_auth` and `forward_auth`, each from the nearest route above it that has the key, in whichever project. A key of
//! its own replaces only that key. `inherit: false` cuts a route, and those below it, off from the routes above.
//!
//! Records have only what the files say, and the leader adds the rest to the entries. So the rule also covers the routes that an
//! earlier release has stored, and the entry hosts of such a release.

use std::collections::BTreeSet;

use super::options::{ForwardAuth, RouteOptions};
use super::route::{Route, wildcard_of};

/// Adds to each route the protection that it inherits from the others.
pub fn inherit_protection<'a>(routes: impl IntoIterator<Item = &'a mut Route>) {
    // This order puts each route behind those above it, and the nearest of them last.
    let mut routes = Vec::from_iter(routes);
    routes.sort_by(|one, other| (&one.host, &one.path).cmp(&(&other.host, &other.path)));

    for site in routes.chunk_by_mut(|one, other| one.host == other.host) {
        for at in 1..site.len() {
            let (earlier, rest) = site.split_at_mut(at);
            rest[0].inherit(earlier);
        }
    }
}

/// Copies of the routes, each with the protection that it inherits.
pub(super) fn with_inherited<'a>(routes: impl IntoIterator<Item = &'a Route>) -> Vec<Route> {
    let mut routes: Vec<_> = routes.into_iter().cloned().collect();
    inherit_protection(&mut routes);
    routes
}

/// The URLs that `after` serves with less protection than `before`, each as a route of `before` and with the key that it loses.
pub fn lost_protections<'a>(
    before: impl IntoIterator<Item = &'a Route>,
    after: impl IntoIterator<Item = &'a Route>,
) -> Vec<(Route, &'static str)> {
    let (mut before, after) = (with_inherited(before), with_inherited(after));
    before.extend(taken_from_wildcards(&before, &after));
    let losses = before.into_iter().filter_map(|route| {
        let key = route.lost_protection(serving(&after, &route.host, &route.path)?)?;
        Some((route, key))
    });
    losses.collect()
}

/// The routes by which wildcards have served the host names that get their first own route.
fn taken_from_wildcards(before: &[Route], after: &[Route]) -> Vec<Route> {
    let known: BTreeSet<_> = before.iter().map(|route| &route.host).collect();
    let mut urls = BTreeSet::new();
    for new in after.iter().filter(|route| !known.contains(&route.host)) {
        let wildcard = wildcard_of(&new.host);
        let covering = before.iter().filter(|route| route.host == wildcard);
        urls.extend(covering.chain([new]).map(|route| (&new.host, &route.path)));
    }

    let taken = urls.into_iter().filter_map(|(host, path)| {
        let old = serving(before, host, path)?;
        Some(Route { host: host.clone(), path: path.clone(), ..old.clone() })
    });
    taken.collect()
}

/// The route that gets the requests for a URL. A wildcard gets only those for a host name without any route of its own.
fn serving<'r>(routes: &'r [Route], host: &str, path: &str) -> Option<&'r Route> {
    let has_own = routes.iter().any(|route| route.host == host);
    let host = if has_own { host } else { &wildcard_of(host) };
    let covering = routes.iter().filter(|route| route.host == host && route.covers(path));
    covering.max_by_key(|route| route.path.len())
}

impl Route {
    /// The key that protects this route, and that the route lacks which gets its requests next.
    fn lost_protection(&self, next: &Self) -> Option<&'static str> {
        let new = &next.options;
        if self.options.has_users() && !new.has_users() {
            Some("basic_auth")
        } else if self.options.forward_auth.is_some() && new.forward_auth.is_none() {
            Some("forward_auth")
        } else {
            (!self.options.allow.is_empty() && new.allow.is_empty()).then_some("allow")
        }
    }

    /// `earlier` has the routes of the same host name that precede this one in the order of their paths.
    fn inherit(&mut self, earlier: &[&mut Self]) {
        if self.inherits_nothing {
            return;
        }

        for above in earlier.iter().rev() {
            if above.path == self.path || !above.covers(&self.path) {
                continue;
            }

            let RouteOptions { allow, users, new_users, forward_auth, .. } = &above.options;
            if self.options.allow.is_empty() {
                self.options.allow.clone_from(allow);
            }
            if !self.options.has_users() {
                self.options.users.clone_from(users);
                self.options.new_users.clone_from(new_users);
            }
            let is_for_login = forward_auth.as_ref().is_some_and(|login| self.is_way_to(login));
            if self.options.forward_auth.is_none() && !is_for_login {
                self.options.forward_auth.clone_from(forward_auth);
            }

            if above.inherits_nothing {
                break;
            }
        }
    }

    /// Whether visitors sign in at a login service through this route. Nobody could if it asked for that login too.
    fn is_way_to(&self, login: &ForwardAuth) -> bool {
        // A login service is reached in a network of its own project, whose name begins with the project's.
        let is_service = self.target.starts_with(&format!("{}.{}_", login.service, login.project));
        let mut pages = login.login.iter().chain([&login.path]);
        is_service && pages.any(|page| self.covers(page.split('?').next().unwrap_or(page)))
    }

    /// Whether `path` is this route's path, or lies below it.
    fn covers(&self, path: &str) -> bool {
        path.strip_prefix(&self.path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl RouteOptions {
    fn has_users(&self) -> bool {
        self.users.is_some() || self.new_users.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads routes such as `a.b/x allow=1 users=staff, a.b/x/y alone`.
    fn routes(text: &str) -> Vec<Route> {
        text.split(", ").map(route).collect()
    }

    fn route(text: &str) -> Route {
        let mut words = text.split(' ');
        let url = words.next().unwrap();
        let (host, path) = url.split_at(url.find('/').unwrap_or(url.len()));
        let mut route = Route { host: host.into(), path: path.into(), ..Route::default() };
        for word in words {
            match word.split_once('=').unwrap_or((word, "")) {
                ("allow", last) => {
                    route.options.allow = vec![format!("192.0.2.{last}/32").parse().unwrap()];
                }
                ("users", id) => route.options.users = Some(id.into()),
                ("login", path) => {
                    route.options.forward_auth = Some(ForwardAuth {
                        project: "shop".into(),
                        service: "sso".into(),
                        path: path.into(),
                        ..ForwardAuth::default()
                    });
                }
                ("to", target) => route.target = target.into(),
                ("alone", _) => route.inherits_nothing = true,
                _ => panic!("{word}"),
            }
        }
        route
    }

    #[test]
    fn a_route_inherits_each_key_from_the_nearest_route_above_it() {
        for (others, own, expected) in [
            ("a.b/x allow=1 users=u login=/in", "a.b/x/y", "allow=1 users=u login=/in"),
            ("a.b/x users=v, a.b allow=1 users=u, a.b/x-y allow=2", "a.b/x/y/z", "allow=1 users=v"),
            ("a.b allow=1 users=u", "a.b/x allow=2", "allow=2 users=u"),
            ("a.b/x allow=1, a.b/xy/z users=u, c.d login=/in", "a.b/xy", ""),
            ("a.b allow=1 users=u", "a.b/x alone allow=2", "allow=2"),
            ("a.b allow=1, a.b/x alone users=u", "a.b/x/y", "users=u"),
            // Only the route to the pages of the login service goes without the login.
            ("a.b allow=1 login=/in?a=b", "a.b/in to=sso.shop_default", "allow=1"),
            ("a.b login=/in/check", "a.b/in to=web.shop_default", "login=/in/check"),
            ("a.b login=/in/check", "a.b/in to=sso.blog_default", "login=/in/check"),
            ("a.b login=/in/check", "a.b/api to=sso.shop_default", "login=/in/check"),
            ("a.b login=/in/check, a.b/in to=sso.shop_default", "a.b/in/x", "login=/in/check"),
        ] {
            let all = with_inherited(&routes(&format!("{own}, {others}")));
            let expected = route(format!("a.b {expected}").trim());
            assert_eq!(all[0].options, expected.options, "{own} among {others}");
        }
    }

    #[test]
    fn inherited_protection_counts_as_kept_and_as_lost() {
        for (before, after, expected) in [
            ("a.b/x users=u", "a.b/x", "/x basic_auth"),
            ("a.b/x allow=1, a.b", "a.b", "/x allow"),
            ("a.b/x allow=1", "c.d", ""),
            ("a.b users=u, a.b/x users=v", "a.b users=u, a.b/x", ""),
            ("a.b/x login=/in, a.b/x/y", "a.b/x/y", "/x/y forward_auth"),
            ("a.b allow=1, a.b/x", "a.b allow=1, a.b/x alone", "/x allow"),
            ("*.b users=u", "*.b users=u, a.b/x", "/x basic_auth"),
            ("*.b, *.b/x allow=1", "*.b, *.b/x allow=1, a.b", "/x allow"),
            ("*.b users=u", "*.b users=u, a.b users=v, c.a.b", ""),
            ("*.b users=u, a.b", "*.b users=u, a.b, a.b/x", ""),
            ("*.b, a.b/x users=u", "*.b", "/x basic_auth"),
        ] {
            let lost = lost_protections(&routes(before), &routes(after));
            let lost: Vec<_> =
                lost.iter().map(|(route, key)| format!("{} {key}", route.path)).collect();
            assert_eq!(lost.join(", "), expected, "{before} to {after}");
        }
    }
}
