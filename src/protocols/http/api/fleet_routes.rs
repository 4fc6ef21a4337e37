//! The rows of the table of routes that only the admin socket of a server answers, and some of them a token
//! with a `deploy` rule.

use axum::http::Method;

use super::caller::Right;
use super::routes::Handler::{self, Async, Immediate};
use super::routes::Route;
use super::{compose, engines, links, nodes, project_memory, zookeeper};

const GET: Method = Method::GET;
const PUT: Method = Method::PUT;
const POST: Method = Method::POST;
const DELETE: Method = Method::DELETE;

const fn fleet(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Fleet, text }
}

const fn deploy(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Deploy, text }
}

const fn project(method: Method, path: &'static str, run: Handler, text: &'static str) -> Route {
    Route { method, path, run, right: Right::Project, text }
}

pub(super) static FLEET_ROUTES: &[Route] = &[
    fleet(GET, "/v1/internal/nodes", Async(|call| Box::pin(nodes::list(call))), "all hosts"),
    fleet(
        GET,
        "/v1/internal/context",
        Async(|call| Box::pin(nodes::context(call))),
        "the servers and their logins, for a context",
    ),
    fleet(
        PUT,
        "/v1/internal/node-approve/",
        Async(|call| Box::pin(nodes::approve(call))),
        "gives a host its identity",
    ),
    fleet(
        PUT,
        "/v1/internal/node-promote/",
        Async(|call| Box::pin(nodes::promote(call))),
        "makes a host a server",
    ),
    fleet(
        PUT,
        "/v1/internal/node-demote/",
        Async(|call| Box::pin(nodes::demote(call))),
        "makes a server an agent",
    ),
    fleet(
        DELETE,
        "/v1/internal/node/",
        Async(|call| Box::pin(nodes::remove(call))),
        "removes a host",
    ),
    fleet(
        PUT,
        "/v1/internal/secure",
        Async(|call| Box::pin(nodes::secure(call))),
        "makes the cluster secure",
    ),
    fleet(
        PUT,
        "/v1/internal/secure-survey",
        Async(|call| Box::pin(nodes::survey(call))),
        "asks all hosts for their callers without a token",
    ),
    fleet(
        PUT,
        "/v1/internal/secure-acl",
        Async(|call| Box::pin(nodes::require_tokens(call, true))),
        "makes tokens count, and denies by default",
    ),
    fleet(
        DELETE,
        "/v1/internal/secure-acl",
        Async(|call| Box::pin(nodes::require_tokens(call, false))),
        "undoes that",
    ),
    fleet(
        PUT,
        "/v1/internal/secure-local-users",
        Async(|call| Box::pin(nodes::limit_local_users(call, true))),
        "limits the users who may not use Docker",
    ),
    fleet(
        DELETE,
        "/v1/internal/secure-local-users",
        Async(|call| Box::pin(nodes::limit_local_users(call, false))),
        "undoes that",
    ),
    fleet(
        PUT,
        "/v1/internal/secure-traffic",
        Async(|call| Box::pin(super::network::switch_traffic(call, true))),
        "goes one stage towards encrypted traffic between hosts; repeat it until `IsDone`",
    ),
    fleet(
        DELETE,
        "/v1/internal/secure-traffic",
        Async(|call| Box::pin(super::network::switch_traffic(call, false))),
        "goes one stage towards plain traffic between hosts; repeat it until `IsDone`",
    ),
    fleet(
        GET,
        "/v1/internal/join-line",
        Async(|call| Box::pin(nodes::join_line(call, false))),
        "the parts of the join line",
    ),
    fleet(
        PUT,
        "/v1/internal/join-line",
        Async(|call| Box::pin(nodes::join_line(call, true))),
        "replaces the join secret",
    ),
    fleet(
        PUT,
        "/v1/internal/datacenter-invite",
        Async(|call| Box::pin(links::invite(call))),
        "an invitation for another datacenter",
    ),
    fleet(
        PUT,
        "/v1/internal/datacenter-link",
        Async(|call| Box::pin(links::link(call))),
        "makes a link with an invitation",
    ),
    fleet(
        DELETE,
        "/v1/internal/datacenter/",
        Async(|call| Box::pin(links::unlink(call))),
        "removes a link",
    ),
    project(
        GET,
        "/v1/internal/compose/projects",
        Async(|call| Box::pin(compose::projects(call))),
        "all Compose projects",
    ),
    project(
        GET,
        "/v1/internal/compose/project/",
        Async(|call| Box::pin(compose::project(call))),
        "a project with its containers",
    ),
    project(
        PUT,
        "/v1/internal/compose/project/",
        Async(|call| Box::pin(compose::change(call))),
        "deploys, changes or removes a project",
    ),
    project(
        PUT,
        "/v1/internal/compose/files/",
        Async(|call| Box::pin(compose::refresh_files(call))),
        "sends the edited files of a project to its hosts at once",
    ),
    project(
        GET,
        "/v1/internal/compose/secrets/",
        Async(|call| Box::pin(project_memory::secrets(call))),
        "the names of a project's secrets; with `?values` also these",
    ),
    project(
        PUT,
        "/v1/internal/compose/secrets/",
        Async(|call| Box::pin(project_memory::change_secrets(call))),
        "sets or removes secrets of a project",
    ),
    project(
        GET,
        "/v1/internal/compose/images/",
        Async(|call| Box::pin(project_memory::images(call))),
        "the images that a project has had, and those that wait for its next `up`",
    ),
    project(
        PUT,
        "/v1/internal/compose/images/",
        Async(|call| Box::pin(project_memory::order_images(call))),
        "notes a build, a pull or a removal of images",
    ),
    project(
        GET,
        "/v1/internal/compose/incidents/",
        Async(|call| Box::pin(project_memory::incidents(call))),
        "what has happened to a project's containers in the last week",
    ),
    project(
        PUT,
        "/v1/internal/compose/risks/",
        Async(|call| Box::pin(project_memory::new_risks(call))),
        "the services that the loss of one host would stop, unless an earlier call has named them",
    ),
    project(
        PUT,
        "/v1/internal/compose/activity/",
        Async(|call| Box::pin(project_memory::note_activity(call))),
        "logs a command that goes straight to an Engine, such as `exec`",
    ),
    deploy(
        GET,
        "/v1/internal/compose/summary",
        Async(|call| Box::pin(compose::summary(call))),
        "what is wrong in all projects",
    ),
    project(
        GET,
        "/v1/internal/compose/glance/",
        Async(|call| Box::pin(compose::overview(call))),
        "short answers for the web UI",
    ),
    project(
        GET,
        "/v1/internal/compose/hosts",
        Async(|call| Box::pin(compose::hosts(call))),
        "the hosts that run containers",
    ),
    project(
        GET,
        "/v1/internal/compose/use",
        Async(|call| Box::pin(compose::usage(call))),
        "what hosts and containers use",
    ),
    fleet(
        PUT,
        "/v1/internal/compose/host/",
        Async(|call| Box::pin(compose::change_host(call))),
        "sets the labels and the capacity of a host, or drains it",
    ),
    deploy(
        GET,
        "/v1/internal/compose/options",
        Async(|call| Box::pin(compose::options(call))),
        "whether the fleet rebalances, and whether it guards variables",
    ),
    fleet(
        PUT,
        "/v1/internal/compose/options",
        Async(|call| Box::pin(compose::change_options(call))),
        "changes that",
    ),
    deploy(
        GET,
        "/v1/internal/compose/ingress",
        Async(|call| Box::pin(compose::ingress(call))),
        "the routes, certificates and settings of the ingress",
    ),
    fleet(
        PUT,
        "/v1/internal/compose/ingress",
        Async(|call| Box::pin(compose::change_ingress(call))),
        "changes those settings, or renews a certificate",
    ),
    deploy(
        GET,
        "/v1/internal/compose/volumes",
        Async(|call| Box::pin(compose::volumes(call))),
        "the named volumes of all hosts",
    ),
    deploy(
        PUT,
        "/v1/internal/compose/volumes",
        Async(|call| Box::pin(compose::change_volumes(call))),
        "begins or ends the move, restore or backup of a volume, or forgets its host",
    ),
    fleet(
        PUT,
        "/v1/internal/compose/backups",
        Async(|call| Box::pin(compose::backups(call))),
        "makes, lists, checks or restores backups, or sets their target",
    ),
    fleet(
        GET,
        "/v1/internal/compose/alerts",
        Async(|call| Box::pin(compose::alerts(call))),
        "the webhooks and the open alerts",
    ),
    fleet(
        PUT,
        "/v1/internal/compose/alerts",
        Async(|call| Box::pin(compose::change_alerts(call))),
        "adds, tests or removes a webhook",
    ),
    project(
        POST,
        "/v1/internal/compose/engines",
        Immediate(engines::connect),
        "streams to the Docker Engines of all hosts",
    ),
    fleet(
        PUT,
        "/v1/internal/zookeeper/tree",
        Async(|call| Box::pin(zookeeper::import(call))),
        "imports the tree of a ZooKeeper ensemble",
    ),
];
