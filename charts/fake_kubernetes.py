"""An API server on loopback in which Helm looks up the objects of an earlier installation.

It answers as much as Helm asks for before it would create objects: which types there are, and whether an object exists.
The init container of the servers can also create and annotate objects.
"""

import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import helm_python as helm
import yaml

Json = dict[str, Any]
Objects = dict[tuple[str, str], Json]  # by kind and name

CHART = Path(__file__).parent / "portolan"
KINDS = {
    "/api/v1": ["Secret", "Service", "ConfigMap", "Pod", "PersistentVolumeClaim", "ServiceAccount"],
    "/apis/apps/v1": ["StatefulSet", "DaemonSet"],
    "/apis/networking.k8s.io/v1": ["NetworkPolicy"],
    "/apis/policy/v1": ["PodDisruptionBudget"],
    "/apis/rbac.authorization.k8s.io/v1": ["Role", "RoleBinding"],
}


def specification(path: str) -> Json:
    """The part of OpenAPI that tells Helm that the server validates objects itself."""
    group = path.split("/")[2] if path.startswith("/apis") else ""
    parameters = [{"name": "fieldValidation", "in": "query"}]
    kinds = {kind: {"group": group, "version": "v1", "kind": kind} for kind in KINDS[path]}
    patches = {kind: {"x-kubernetes-group-version-kind": of, "parameters": parameters} for kind, of in kinds.items()}
    return {"openapi": "3.0.0", "paths": {f"/{kind}": {"patch": patch} for kind, patch in patches.items()}}


def fixed_answers() -> dict[str, Json]:
    """Returns the answers by path that don't depend on the objects."""
    groups = [path.removeprefix("/apis/") for path in KINDS if path.startswith("/apis")]
    versions = [{"name": name.split("/")[0], "versions": [{"groupVersion": name, "version": "v1"}]} for name in groups]
    found: dict[str, Json] = {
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


def by_name(manifests: str) -> Objects:
    documents = yaml.load_all(manifests, yaml.CSafeLoader)
    return {(found["kind"], found["metadata"]["name"]): found for found in documents if found}


def template(chart: helm.Chart, values: Json, is_upgrade: bool = False) -> Objects:
    """Returns the objects that `helm template` prints, which sees no Kubernetes."""
    files = chart.render(values, name="portolan", namespace="default", is_upgrade=is_upgrade)
    return by_name("\n---\n".join(text for name, text in files.items() if name.endswith(".yaml")))


class Kubernetes:
    """A namespace, which is empty at first."""

    def __init__(self) -> None:
        self.objects: Objects = {}
        answer = self.answer
        change = self.change

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.reply(answer(self.path.split("?")[0]))

            def do_POST(self) -> None:
                self.reply(change(self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))

            def do_PATCH(self) -> None:
                self.do_POST()

            def reply(self, found: Json | None) -> None:
                missing = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "NotFound", "code": 404}
                body = json.dumps(found or missing).encode()
                self.send_response(200 if found else 404)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *args: Any) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def serve_pods(self, certificate: Path, key: Path) -> int:
        """Also listens with TLS, and returns that port."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        server = ThreadingHTTPServer(("127.0.0.1", 0), self.server.RequestHandlerClass)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return server.server_port

    def change(self, path: str, body: Json) -> Json | None:
        """Creates an object, or merges annotations into the one at this path."""
        if "kind" in body:
            return self.objects.setdefault((body["kind"], body["metadata"]["name"]), body)
        found = self.answer(path)
        if found:
            merged = found["metadata"].get("annotations", {}) | body["metadata"]["annotations"]
            found["metadata"]["annotations"] = {key: text for key, text in merged.items() if text is not None}
        return found

    def answer(self, path: str) -> Json | None:
        for group, kinds in KINDS.items():
            for kind in kinds:
                if path == f"{group}/namespaces/default/{kind.lower()}s":
                    items = [found for (its_kind, _), found in self.objects.items() if its_kind == kind]
                    return {"kind": f"{kind}List", "apiVersion": "v1", "items": items}
        for (kind, name), found in self.objects.items():
            if path.endswith(f"/namespaces/default/{kind.lower()}s/{name}"):
                return found
        return fixed_answers().get(path)

    def connect(self) -> helm.Config:
        cluster = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{self.server.server_port}"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}],
            "current-context": "test",
        }
        text = json.dumps(cluster)
        return helm.Config(kubeconfig_content=text, storage_driver="memory", namespace="default", qps=1000)

    def render(self, values: Json, chart: Path = CHART) -> Objects:
        """Returns the objects that Helm would create, without hooks."""
        with self.connect() as config:
            release = config.install(chart, "portolan", values=values, dry_run="server")
        return by_name(release["manifest"])

    def render_template(self, name: str, values: Json) -> Objects:
        """Returns the objects of one template in an upgrade, also if they are hooks."""
        with self.connect() as config, helm.Chart.load(CHART) as chart:
            files = config.render(chart, values, name="portolan", namespace="default", is_upgrade=True)
        return by_name(files.get(f"portolan/templates/{name}", ""))

    def generated_secrets(self, values: Json) -> Objects:
        """Returns the Secrets that hooks would create."""
        with self.connect() as config, helm.Chart.load(CHART) as chart:
            files = config.render(chart, values, name="portolan", namespace="default")
        secrets = by_name("\n---\n".join(files[f"portolan/templates/{name}.yaml"] for name in ("gossip", "secure")))
        return {key: found for key, found in secrets.items() if "helm.sh/hook" in found["metadata"]["annotations"]}

    def apply(self, values: Json) -> Objects:
        """Stores the objects that Helm would create, as a part of the release, and returns them."""
        objects = self.render(values)
        owner = {"meta.helm.sh/release-name": "portolan", "meta.helm.sh/release-namespace": "default"}
        for manifest in objects.values():
            manifest["metadata"].setdefault("annotations", {}).update(owner)
        self.objects |= self.generated_secrets(values) | objects
        return objects

    def refusal(self, values: Json) -> str:
        """Returns why Helm refuses these values, or an empty text."""
        try:
            self.render(values)
        except helm.HelmError as error:
            return str(error)
        return ""
