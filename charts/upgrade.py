"""Checks what the chart does with an earlier installation: it keeps the gossip key, and a quorum of the servers.

Helm looks the objects up in the cluster. This API server on loopback answers as much as Helm asks for before it would
create objects: which types there are, and whether an object exists.
"""

import json
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import helm_python as helm
import yaml

ADDRESS = "127.0.0.1", 26900
SECRET = "/api/v1/namespaces/default/secrets/portolan-gossip"
SERVERS = "/apis/apps/v1/namespaces/default/statefulsets/portolan-server"
PODS = "/api/v1/namespaces/default/pods"
NEW_IMAGE = {"image": {"tag": "new"}}
# The states of the pods, the values of an upgrade, and the number of the pod because of which it is refused.
UPGRADES = [
    ("up up up", NEW_IMAGE, None),
    ("down up up", NEW_IMAGE, 0),
    ("up missing up", NEW_IMAGE, 1),
    ("up stopping up", {"config": {"log_level": "debug"}}, 1),
    ("pending up up", {"server": {"replicas": 2}}, 0),
    ("down up up", NEW_IMAGE | {"server": {"upgradeWhileDown": True}}, None),
    # These stop no server that runs, or only after those that are down have come back.
    ("down up up", {"server": {"replicas": 5}}, None),
    ("up up down", NEW_IMAGE, None),
    ("down down down", NEW_IMAGE, None),
]
KINDS = {
    "/api/v1": ["Secret", "Service", "ConfigMap", "Pod"],
    "/apis/apps/v1": ["StatefulSet"],
    "/apis/policy/v1": ["PodDisruptionBudget"],
}


def specification(path):
    """The part of OpenAPI that tells Helm that the server validates objects itself."""
    group = path.split("/")[2] if path.startswith("/apis") else ""
    parameters = [{"name": "fieldValidation", "in": "query"}]
    kinds = {kind: {"group": group, "version": "v1", "kind": kind} for kind in KINDS[path]}
    patches = {kind: {"x-kubernetes-group-version-kind": of, "parameters": parameters} for kind, of in kinds.items()}
    return {"openapi": "3.0.0", "paths": {f"/{kind}": {"patch": patch} for kind, patch in patches.items()}}


def answers():
    """Returns the answers by path."""
    groups = [path.removeprefix("/apis/") for path in KINDS if path.startswith("/apis")]
    versions = [{"name": name.split("/")[0], "versions": [{"groupVersion": name, "version": "v1"}]} for name in groups]
    found = {
        "/version": {"major": "1", "minor": "30", "gitVersion": "v1.30.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {"kind": "APIGroupList", "apiVersion": "v1", "groups": versions},
        "/openapi/v3": {"paths": {path[1:]: {"serverRelativeURL": f"/openapi/v3{path}"} for path in KINDS}},
    }
    for path, kinds in KINDS.items():
        resources = [{"name": f"{kind.lower()}s", "kind": kind, "namespaced": True, "verbs": ["get"]} for kind in kinds]
        version = path.removeprefix("/apis/").removeprefix("/api/")
        found[path] = {"kind": "APIResourceList", "groupVersion": version, "resources": resources}
        found[f"/openapi/v3{path}"] = specification(path)
    return found


class Api(BaseHTTPRequestHandler):
    answers = answers()

    def do_GET(self):
        missing = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "NotFound", "code": 404}
        answer = self.answers.get(self.path.split("?")[0], missing)
        body = json.dumps(answer).encode()
        self.send_response(404 if answer is missing else 200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def install(kind, values=None):
    """Returns the object of this kind that an installation would create."""
    cluster = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "test", "cluster": {"server": "http://{}:{}".format(*ADDRESS)}}],
        "contexts": [{"name": "test", "context": {"cluster": "test"}}],
        "current-context": "test",
    }
    with helm.Config(kubeconfig_content=json.dumps(cluster), storage_driver="memory", namespace="default") as config:
        release = config.install(Path(__file__).parent / "portolan", "portolan", values=values or {}, dry_run="server")
    return next(manifest for manifest in yaml.safe_load_all(release["manifest"]) if manifest["kind"] == kind)


def store(path, manifest):
    """Makes the API server return an object that belongs to the release."""
    owner = {"meta.helm.sh/release-name": "portolan", "meta.helm.sh/release-namespace": "default"}
    manifest["metadata"]["annotations"] |= owner
    Api.answers[path] = manifest


def check_key():
    first = install("Secret")
    if install("Secret")["data"] == first["data"]:
        sys.exit("two clusters have the same gossip key")
    store(SECRET, first)
    if install("Secret")["data"] != first["data"]:
        sys.exit("the gossip key of an earlier installation is lost")
    print("The gossip key is kept.")


def refusal(states, values):
    """Returns why Helm refuses these values while the pods are in these states, or an empty text."""
    for number, state in enumerate(states.split()):
        path = f"{PODS}/portolan-server-{number}"
        metadata = {"deletionTimestamp": "2026-01-01T00:00:00Z"} if state == "stopping" else {}
        conditions = [{"type": "Initialized", "status": "True"}, {"type": "Ready", "status": str(state != "down")}]
        status = {} if state == "pending" else {"conditions": conditions}
        Api.answers[path] = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": status}
        if state == "missing":
            del Api.answers[path]
    try:
        install("StatefulSet", values)
    except helm.HelmError as error:
        return str(error)
    return ""


def check_servers():
    store(SERVERS, install("StatefulSet"))
    for states, values, down in UPGRADES:
        why = refusal(states, values)
        if not (f"while portolan-server-{down} is not ready" in why if down is not None else why == ""):
            sys.exit(f"pods {states}, values {values}: {why or 'not refused'}")
    # Earlier versions of the chart have no checksum.
    del Api.answers[SERVERS]["metadata"]["annotations"]["checksum/pods"]
    if "is not ready" not in refusal("down up up", {}) or refusal("up up up", {}):
        sys.exit("the upgrade of an earlier version of the chart is not checked")
    print("No upgrade stops a server while another one is down.")


threading.Thread(target=ThreadingHTTPServer(ADDRESS, Api).serve_forever, daemon=True).start()
check_key()
check_servers()
