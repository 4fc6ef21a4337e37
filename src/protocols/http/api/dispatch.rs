//! Finds the handler of a request, runs it, and returns the response. Start with [`dispatch`]: it
//! checks a request in the same order as Consul, because clients see which check fails first.
//!
//! All checks that don't have to wait run before the future of a request is created. So the future
//! of a request that waits holds little more than its [`Call`].

use std::future::Future;
use std::path::Path;
use std::sync::Arc;

use agent::is_own_container_check;
use axum::body::Body;
use axum::http::header::ALLOW;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Request, Response, StatusCode};
use base::lifecycle::Tasks;
use base::time;
use http_server::quota::Quota;
use http_server::{Connection, Listener, Peer, TlsListener};
use parking_lot::Mutex;

use super::call::{Call, Outcome, Output};
use super::caller::{Admitted, Proof, Right, admit, run_remote};
use super::context::{Backends, Guards, ListenerState, Options};
use super::error::Failure;
use super::head::{self, Browsers, RequestLog, path};
use super::load::offload;
use super::params::Params;
use super::project_store::Gate;
use super::response::{Extras, plain_text, redirect, respond, response};
use super::routes::{self, Found, Handler, HandlerFuture};
use super::web;

/// The answer to an unknown path. Source: Consul since 1.11.
pub(super) const UNKNOWN_PATH: &str = "Invalid URL path: not a recognized HTTP API endpoint";

/// Serves a listener until the shutdown signal. After that, open connections have a short time to
/// finish their current requests. The connections run as tasks in `tasks`.
///
/// Call this once for each listener. Each listener counts only its own connections.
pub async fn serve(listener: Listener, options: Arc<Options>, backends: Backends, tasks: &Tasks) {
    serve_guarded(listener, options, Guards::default(), backends, tasks).await;
}

/// Like [`serve`], with other guards than the default ones.
pub async fn serve_guarded(
    listener: Listener,
    options: Arc<Options>,
    guards: Guards,
    backends: Backends,
    tasks: &Tasks,
) {
    let (limits, metrics) = (limits(&options), backends.metrics.clone());
    let socket = match &listener {
        Listener::Unix(listener) => listener.local_addr().ok(),
        Listener::Tcp(_) => None,
    };
    let socket = socket.and_then(|address| address.as_pathname().map(Path::to_owned));
    let context =
        Context::new(options, ListenerState { socket, ..ListenerState::new(guards) }, backends);
    let answer =
        move |request, client, connection| answer(request, client, connection, context.clone());
    match listener {
        Listener::Tcp(listener) => http_server::run(listener, limits, metrics, answer, tasks).await,
        Listener::Unix(listener) => {
            http_server::run(listener, limits, metrics, answer, tasks).await;
        }
    }
}

/// Like [`serve_guarded`], with TLS.
pub async fn serve_tls(
    listener: TlsListener,
    options: Arc<Options>,
    guards: Guards,
    backends: Backends,
    tasks: &Tasks,
) {
    let (limits, metrics) = (limits(&options), backends.metrics.clone());
    let context =
        Context::new(options, ListenerState::new(Guards { is_tls: true, ..guards }), backends);
    let answer =
        move |request, client, connection| answer(request, client, connection, context.clone());
    http_server::run_tls(listener, limits, metrics, answer, tasks).await;
}

/// Serves the listener in a container with `x-store`.
pub(super) async fn serve_container(
    listener: tokio::net::TcpListener,
    gate: Gate,
    limits: http_server::Limits,
    options: Arc<Options>,
    backends: Backends,
) {
    let metrics = backends.metrics.clone();
    let tasks = backends.tasks.clone();
    let shared = ListenerState { container: Some(gate), ..ListenerState::new(Guards::default()) };
    let context = Context::new(options, shared, backends);
    let answer =
        move |request, client, connection| answer(request, client, connection, context.clone());
    http_server::run(listener, limits, metrics, answer, &tasks).await;
}

fn limits(options: &Options) -> http_server::Limits {
    let connections_a_client = Arc::clone(&options.connections_a_client);
    http_server::Limits { connections_a_client, ..http_server::Limits::default() }
}

/// The parts of a [`Call`] that are the same for all requests of a listener.
#[derive(Clone)]
struct Context {
    options: Arc<Options>,
    backends: Arc<Backends>,
    shared: Arc<ListenerState>,
}

impl Context {
    fn new(options: Arc<Options>, shared: ListenerState, backends: Backends) -> Self {
        Self { options, backends: Arc::new(backends), shared: Arc::new(shared) }
    }
}

/// Answers a request that a handler makes, as if the client of `call` had sent it to the same listener.
pub(super) fn answer_for(
    call: &Call,
    request: Request<Body>,
) -> impl Future<Output = Response<Body>> + Send + use<> {
    let context = Context {
        options: Arc::clone(&call.options),
        backends: Arc::clone(&call.backends),
        shared: Arc::clone(&call.common),
    };
    answer(request, Arc::clone(&call.quota), Arc::clone(&call.connection), context)
}

/// Answers a request, and counts it in the metrics and in the log.
fn answer(
    request: Request<Body>,
    mut client: Arc<Quota>,
    connection: Arc<Connection>,
    context: Context,
) -> impl Future<Output = Response<Body>> + Send + 'static {
    let began = time::now();
    let metrics = context.backends.metrics.clone();
    let method = method_label(request.method());
    let log = RequestLog::of(&request, client.address);
    let dispatched = dispatch(request, &mut client, connection, context);
    async move {
        let (route, response) = match dispatched {
            Dispatched::Response(route, response) => (route, response),
            Dispatched::Outcome(route, extras, outcome) => {
                (route, respond(outcome, extras, &client).await)
            }
            Dispatched::Running(route, extras, running) => {
                let outcome = offload::drive(running, &client).await;
                (route, respond(outcome, extras, &client).await)
            }
        };
        let took = time::now().duration_since(began);
        metrics.http(method, route, response.status().as_u16(), took);
        if let Some(log) = log {
            log.finished(took);
        }
        response
    }
}

/// The method's label in the metrics. All unusual methods share one label, because a client can
/// send any text as a method.
fn method_label(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::PUT => "PUT",
        Method::POST => "POST",
        Method::DELETE => "DELETE",
        _ => "other",
    }
}

/// The state of a request after all work that doesn't have to wait. Each variant begins with the
/// route's label in the metrics.
enum Dispatched {
    /// No route was found for the request, and this is its response.
    Response(&'static str, Response<Body>),
    /// The outcome is known, because a check failed or the handler answered at once.
    Outcome(&'static str, Extras, Outcome),
    /// The future of a handler that has not started yet.
    Running(&'static str, Extras, HandlerFuture),
}

/// Checks a request, and starts the handler of its route. A remote request gets another quota in `client`.
fn dispatch(
    request: Request<Body>,
    client: &mut Arc<Quota>,
    connection: Arc<Connection>,
    context: Context,
) -> Dispatched {
    let (head, body) = request.into_parts();
    let Context { options, backends, shared } = context;
    let (route, mut path) = match find_route(&head, options.unprintable_paths, &shared.guards) {
        Target::Route(route, path) => (route, path),
        Target::Response(label, response) => return Dispatched::Response(label, response),
    };
    let denies = shared.guards.acl.as_ref().is_some_and(|acl| acl.mode().denies);
    let mut extras = Extras::of_route(&head.headers, &options.response_headers, denies);
    extras.translates = shared.guards.translates_addresses;
    let answered = |outcome| Dispatched::Outcome(route, extras.clone(), outcome);
    // These options limit the clients of Consul's API, and must not lock out an administrator or a project.
    let access =
        (!shared.guards.is_admin_socket && shared.container.is_none()).then_some(&options.access);
    if let Some(Err(failure)) = access.map(|access| access.path(&path)) {
        return answered(Err(failure));
    }
    let Some((handler, right)) = routes::handler(route, &head.method) else {
        return answered(Ok(not_allowed(route, &head.method)));
    };
    if let Some(Err(failure)) = access.map(|access| access.write(&head.method, client.address)) {
        return answered(Err(failure));
    }
    if let Err(failure) = shared.guards.require(right, connection.peer) {
        return answered(Err(failure));
    }
    if let Err(failure) = check_sender(&head, connection.peer, &options, &shared.guards) {
        return answered(Err(failure));
    }
    let Some(params) = Params::parse(head.uri.query()) else {
        return answered(Ok(Output::empty().status(StatusCode::INTERNAL_SERVER_ERROR)));
    };
    let served = head::refuse_unserved(&head.headers, &params);
    if let Err(failure) = head::refuse_namespace(route, &head.headers, &params).and(served) {
        return answered(Err(failure));
    }
    path.drain(..route.len()); // the path begins with its route
    let mut call = Call {
        options,
        backends,
        common: shared,
        route,
        rest: path,
        params,
        headers: head.headers,
        quota: Arc::clone(client),
        peer: connection.peer,
        connection,
        permit: None,
        acting: None,
        key_permit: None,
        remote: None,
        rights: None,
        body_memory: None,
        answer_memory: Mutex::new(None),
        body: Mutex::new(body),
        hang_up: head.extensions.get().cloned(),
    };
    if let Err(failure) = call.choose_datacenter() {
        return answered(Err(failure));
    }
    if call.is_remote() {
        client.clone_from(&call.quota);
    }
    if let Some(proof) = Proof::missing(&call, right, &head.method) {
        let running = run_after(proof, (handler, right), call, head.method);
        return Dispatched::Running(route, extras, Box::pin(running));
    }
    start((handler, right), call, extras, &head.method)
}

/// Looks up the caller before the handler starts.
async fn run_after(proof: Proof, route: (Handler, Right), call: Call, method: Method) -> Outcome {
    proof.require(&call).await?;
    match start(route, call, Extras::default(), &method) {
        Dispatched::Outcome(.., outcome) => outcome,
        Dispatched::Running(.., running) => running.await,
        Dispatched::Response(..) => unreachable!("the request has a route"),
    }
}

/// Refuses what a web page or an image makes a program of this host send.
fn check_sender(
    head: &Parts,
    peer: Peer,
    options: &Options,
    guards: &Guards,
) -> Result<(), Failure> {
    // A container with the host's network can name this agent's port as its own. It may also be this
    // agent, so it may ask for the status.
    if is_own_container_check(&head.headers) && !head.uri.path().starts_with("/v1/status/") {
        let why = "This port belongs to the agent, and not to the container that is checked";
        return Err(Failure::new(StatusCode::FORBIDDEN, why));
    }
    let browsers = Browsers {
        node_name: &options.node_name,
        names: &guards.allowed_hosts,
        response_headers: &options.response_headers,
    };
    if peer.is_at_loopback() {
        browsers.host(&head.headers)?;
    }
    browsers.origin(&head.method, &head.headers)
}

/// The result of the search for the route of a request.
enum Target {
    /// The route, and the decoded path, which begins with the route.
    Route(&'static str, String),
    /// There is no route. The text is the label in the metrics, and the response says why there is
    /// no route.
    Response(&'static str, Response<Body>),
}

/// Finds the route of a request. A path with double slashes, or with a part `.` or `..`, is
/// redirected or refused.
fn find_route(head: &Parts, unprintable_paths: bool, guards: &Guards) -> Target {
    let refused = |label, outcome| Target::Response(label, response(outcome, &Extras::default()));
    let redirected = |path: &str| {
        let location = path::location(path, head.uri.query());
        Target::Response("redirect", redirect(&location, &head.method))
    };
    if let Some(response) = head::answer(head) {
        return Target::Response("malformed", response);
    }
    let raw = head.uri.path();
    let Some(path) = path::decode(raw, unprintable_paths) else {
        return refused("malformed", Ok(Output::empty().status(StatusCode::BAD_REQUEST)));
    };
    if let Some(clean) = path::cleaned(raw) {
        let reads = matches!(head.method, Method::GET | Method::HEAD | Method::OPTIONS);
        let refusal = if reads { None } else { path::renamed(raw, &clean) };
        return match refusal {
            Some(why) => refused("malformed", Err(Failure::bad(why))),
            None => redirected(&clean),
        };
    }
    match routes::find(&path) {
        Found::Path(route) => Target::Route(route, path),
        // A proxy may serve the pages below another path.
        Found::AddSlash if raw == "/ui" => {
            Target::Response("redirect", redirect("ui/", &head.method))
        }
        Found::AddSlash => redirected(&format!("{raw}/")),
        Found::Nowhere if raw == "/" && guards.ui.is_some() && web::is_from_browser(head) => {
            Target::Response("redirect", redirect("ui/", &head.method))
        }
        Found::Nowhere => {
            refused("unknown", Err(Failure::new(StatusCode::NOT_FOUND, UNKNOWN_PATH)))
        }
    }
}

/// Runs a handler that answers at once, or returns the future of a handler that has to wait. A
/// blocking read needs no permit, because it does nothing most of the time. Blocking reads have a
/// separate limit.
fn start(
    (handler, right): (Handler, Right),
    mut call: Call,
    mut extras: Extras,
    method: &Method,
) -> Dispatched {
    let route = call.route;
    let handler =
        match call.common.container.as_ref().map_or(Ok(handler), |gate| gate.admit(&call, handler))
        {
            Ok(handler) => handler,
            Err(failure) => return Dispatched::Outcome(route, extras, Err(failure)),
        };
    let admitted = admit(&mut call, right, method).and_then(|admitted| {
        let runs_later =
            matches!((handler, &admitted), (Handler::Async(_), _) | (_, Admitted::Through(_)));
        if (runs_later || call.is_remote()) && !waits(method, &call.params) {
            call.permit = call.find_permit()?;
        }
        Ok(admitted)
    });
    // As in Consul, a stranger doesn't learn that there is more.
    let is_known = || call.token().is_some() || call.common.guards.is_admin_socket;
    extras.acting = call.acting.as_ref().filter(|_| is_known()).cloned();
    match (admitted, handler) {
        (Err(failure), _) => Dispatched::Outcome(route, extras, Err(failure)),
        (Ok(Admitted::Through(bearer)), _) => Dispatched::Running(
            route,
            extras,
            Box::pin(bearer.run(handler, call, method == Method::GET)),
        ),
        _ if call.is_remote() => {
            Dispatched::Running(route, extras, Box::pin(run_remote(handler, call)))
        }
        (_, Handler::Infallible(run)) => Dispatched::Outcome(route, extras, Ok(run(&call))),
        (_, Handler::Immediate(run)) => Dispatched::Outcome(route, extras, run(&call)),
        (_, Handler::Async(run)) => Dispatched::Running(route, extras, run(call)),
    }
}

/// Whether the request may wait for a change. A write never waits, whatever its parameters are.
fn waits(method: &Method, params: &Params) -> bool {
    let has_index = params.get("index").is_some_and(|index| !matches!(index, "" | "0"));
    has_index && *method == Method::GET
}

/// The answer to a method that the route does not have: the list of methods for OPTIONS, 405 for
/// all others.
fn not_allowed(route: &'static str, method: &Method) -> Output {
    let mut output = if *method == Method::OPTIONS {
        Output::empty()
    } else {
        plain_text(StatusCode::METHOD_NOT_ALLOWED, format!("method {method} not allowed"))
    };
    let allowed = HeaderValue::from_str(&routes::allowed(route)).expect("method names are ASCII");
    output.headers.push((ALLOW, allowed));
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reads_with_an_index_wait() {
        for (method, query, want) in [
            (Method::GET, "index=5", true),
            (Method::GET, "index=0", false),
            (Method::GET, "index", false),
            (Method::GET, "wait=5s", false),
            (Method::PUT, "index=5", false),
            (Method::DELETE, "recurse&index=5", false),
        ] {
            let params = Params::parse(Some(query)).unwrap();
            assert_eq!(waits(&method, &params), want, "{method} {query}");
        }
    }

    #[test]
    fn other_methods_are_answered_with_those_of_the_route() {
        let output = not_allowed("/v1/kv/", &Method::POST);
        assert_eq!(output.status, StatusCode::METHOD_NOT_ALLOWED);
        assert_eq!(output.body, "method POST not allowed");
        let output = not_allowed("/v1/kv/", &Method::OPTIONS);
        assert_eq!((output.status, output.body.len()), (StatusCode::OK, 0));
        assert_eq!(output.headers[0].1, "OPTIONS,GET,PUT,DELETE");
    }
}
