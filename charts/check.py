"""Checks the Helm chart: `check.py FOLDER [PROGRAM]`.

Helm lints and renders the chart for each file in portolan/ci. The manifests must match the schemas of Kubernetes,
PROGRAM must accept the configuration in them, and wrong values must be refused with a text that helps. FOLDER receives
the queries of the dashboard as rules that promtool can check.
"""

import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import helm_python as helm
import kubernetes_validate
import yaml

from fake_kubernetes import CHART, Json

HERE = Path(__file__).parent
KUBERNETES = ["1.25", "1.37"]  # the oldest version that the chart allows, and the newest one that has schemas
KEY = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
OPEN: Json = {"secure": {"enabled": False}}

# Values that must be refused, each with a part of the message.
WRONG: list[tuple[Json, str]] = [
    ({"replicas": 5}, "additional properties 'replicas' not allowed"),
    ({"server": {"replicas": 0}}, "/server/replicas': minimum: got 0, want 1"),
    ({"agent": {"enabled": "yes"}}, "/agent/enabled': got string, want boolean"),
    ({"config": {"datacentre": "x"}}, "additional properties 'datacentre' not allowed"),
    ({"config": {"session_ttl_min": "10"}}, "/config/session_ttl_min': '10' does not match"),
    ({"config": {"performance": {"raft_multiplier": 11}}}, "raft_multiplier': maximum: got 11, want 10"),
    ({"agent": {"config": {"auto_config": {"enabled": True}}}}, "auto_config': value must be one of false"),
    ({"config": {"encrypt": KEY}}, "use gossip.key or gossip.existingSecret"),
    ({"server": {"config": {"ports": {"http": 80}}}}, "services and probes need the default ports"),
    ({"gossip": {"key": "c2hvcnQ="}} | OPEN, "must be 16, 24 or 32 bytes in base64"),
    ({"gossip": {"key": KEY, "existingSecret": "x"}} | OPEN, "set only one of gossip.key and"),
    ({"server": {"config": {"ports": {"etcd": 8300}}}}, "is another port of the pod"),
    ({"agent": {"enabled": True, "config": {"ports": {"etcd": 2379}}}}, "only servers can open ports.etcd"),
    ({"certificates": {"zookeeper": "my-tls"}}, "has no effect while that port is closed"),
    ({"commonLabels": {"app.kubernetes.io/name": "x"}}, "the chart sets the label app.kubernetes.io/name itself"),
    ({"server": {"podLabels": {"app.kubernetes.io/component": "x"}}}, "the chart sets the label"),
    ({"snapshots": {"keep": 0}}, "/snapshots/keep': minimum: got 0, want 1"),
    ({"snapshots": {"interval": "0s"}}, "/snapshots/interval': '0s' does not match"),
    ({"enabled": False}, "works only in a subchart"),
    ({"secure": {"join": {"key": KEY, "existingSecret": "x"}}}, "set only one of secure.join.key and"),
    ({"secure": {"authority": {"key": "short"}}}, "one word of at least 32 ASCII characters"),
    ({"secure": {"join": {"key": f"10.0.0.1,dc1,{KEY}"}}}, "without a comma"),
    ({"secure": {"enabled": False, "join": {"key": KEY}}}, "secure.join has no effect"),
    ({"config": {"secure": {"join_file": "/x"}}}, "use the values secure.authority and secure.join"),
    ({"config": {"admin_socket": "/x"}}, "look for it in /run/portolan"),
    ({"server": {"config": {"encrypt_verify_outgoing": False}}}, "a secure cluster needs encrypt_verify_outgoing"),
]


def render(chart: helm.Chart, values: Json) -> list[Json]:
    """Returns the manifests for these values."""
    files = chart.render(values, name="portolan", namespace="default")
    manifests = [text for name, text in files.items() if name.endswith(".yaml")]
    return [manifest for text in manifests for manifest in yaml.load_all(text, yaml.CSafeLoader) if manifest]


def schema_errors(manifests: list[Json]) -> Iterator[str]:
    """Compares the manifests with the schemas of Kubernetes. These contain no types of the Prometheus Operator."""
    for manifest in manifests:
        if manifest["apiVersion"].startswith("monitoring.coreos.com/"):
            continue
        for version in KUBERNETES:
            try:
                kubernetes_validate.validate(manifest, version, strict=True)
            except kubernetes_validate.ValidationError as error:
                name, path = manifest["metadata"]["name"], ".".join(map(str, error.path))
                yield f"{manifest['kind']} {name}, Kubernetes {version}: {path}: {error.message}"


def reference_errors(manifests: list[Json]) -> Iterator[str]:
    """Finds names that no manifest defines: pods and ports of services, ConfigMaps and secrets of pods."""
    names = {(manifest["kind"], manifest["metadata"]["name"]) for manifest in manifests}
    if len(names) < len(manifests):
        yield "two manifests have the same kind and name"
    pods = [manifest["spec"]["template"] for manifest in manifests if manifest["kind"] in ("StatefulSet", "DaemonSet")]
    for manifest in manifests:
        if manifest["kind"] != "Service":
            continue
        name, selector = manifest["metadata"]["name"], manifest["spec"]["selector"].items()
        chosen = [pod["spec"]["containers"][0] for pod in pods if selector <= pod["metadata"]["labels"].items()]
        ports = {port["name"] for container in chosen for port in container["ports"]}
        missing = {port["targetPort"] for port in manifest["spec"]["ports"]} - ports
        if len(chosen) != 1 or missing:
            yield f"service {name} selects {len(chosen)} kinds of pods, without the ports {missing or 'none'}"
    if any(pod["spec"].get("serviceAccount") != pod["spec"].get("serviceAccountName") for pod in pods):
        yield "a rollback would leave the field serviceAccount, which names a deleted account"
    # An init container provides the secrets that its arguments name.
    steps = [step for pod in pods for step in pod["spec"].get("initContainers", [])]
    names |= {("Secret", argument.partition("=")[2]) for step in steps for argument in step["args"]}
    for volume in [volume for pod in pods for volume in pod["spec"]["volumes"]]:
        config, secret = volume.get("configMap", {}).get("name"), volume.get("secret", {}).get("secretName")
        if config and ("ConfigMap", config) not in names:
            yield f"there is no ConfigMap {config}"
        if secret and ("Secret", secret) not in names and not secret.startswith("my-") and is_used(volume, manifests):
            yield f"there is no secret {secret}"


def port_errors(manifests: list[Json]) -> Iterator[str]:
    """Finds ports that the options of the servers open, but that clients can't reach."""
    objects = {(manifest["kind"], manifest["metadata"]["name"]): manifest for manifest in manifests}
    files = [json.loads(text) for text in objects["ConfigMap", "portolan-server"]["data"].values()]
    served = {port["port"]: port["targetPort"] for port in objects["Service", "portolan"]["spec"]["ports"]}
    policy = objects.get(("NetworkPolicy", "portolan"))
    for name, number in [port for file in files for port in file.get("ports", {}).items()]:
        if number not in served:
            yield f"the Service lacks ports.{name}"
        elif policy and {"port": served[number]} not in policy["spec"]["ingress"][1]["ports"]:
            yield f"the network policy lacks ports.{name}"
        if name in ("etcd", "zookeeper") and not any(name in file.get("addresses", {}) for file in files):
            yield f"ports.{name} listens only on loopback"


def policy_errors(manifests: list[Json]) -> Iterator[str]:
    """Finds ports at which the network policy keeps the servers and agents from reaching each other."""
    policy = next(manifest for manifest in manifests if manifest["kind"] == "NetworkPolicy")
    admitted = {(port["port"], port.get("protocol")) for port in policy["spec"]["ingress"][0]["ports"]}
    pods = [manifest["spec"]["template"] for manifest in manifests if manifest["kind"] in ("StatefulSet", "DaemonSet")]
    for port in [port for pod in pods for port in pod["spec"]["containers"][0]["ports"]]:
        if (port["name"], port.get("protocol")) not in admitted:
            yield f"the network policy keeps the pods from each other's port {port['name']}"


def is_used(volume: Json, manifests: list[Json]) -> bool:
    """Whether pods need the secret of this volume."""
    configs = [manifest["data"] for manifest in manifests if manifest["kind"] == "ConfigMap"]
    return not volume["secret"].get("optional") or f"/etc/portolan/{volume['name']}/" in json.dumps(configs)


def authority_errors(manifests: list[Json]) -> Iterator[str]:
    """Finds objects of the agents that name the authority."""
    for manifest in manifests:
        if manifest["metadata"]["name"] == "portolan-agent" and "authority" in json.dumps(manifest):
            yield f"the {manifest['kind']} of the agents names the authority"


def config_errors(manifests: list[Json], program: str) -> Iterator[str]:
    """Has the program validate the configuration files of each role."""
    for manifest in manifests:
        if "1-chart.json" not in manifest.get("data", {}):
            continue
        with tempfile.TemporaryDirectory() as folder:
            for name, text in manifest["data"].items():
                Path(folder, name).write_text(text)
            Path(folder, "encrypt.json").write_text(json.dumps({"encrypt": KEY}))
            result = subprocess.run([program, "validate", folder], capture_output=True, text=True, check=False)
        if result.returncode != 0:
            yield f"ConfigMap {manifest['metadata']['name']}: {result.stdout}{result.stderr}"


def accepted_values(chart: helm.Chart) -> Iterator[str]:
    """Finds values that are accepted although they are wrong, or refused with another text."""
    for values, text in WRONG:
        try:
            render(chart, values)
            yield f"accepted: {values}"
        except helm.HelmError as error:
            if text not in str(error):
                yield f"{values}: expected {text!r} in: {error}"


def dashboard_queries() -> list[str]:
    """Returns the queries of the dashboard, with example values for its variables."""
    panels = json.loads((CHART / "files/dashboard.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel.get("targets", [])]
    return [query.replace("$__rate_interval", "5m").replace("$", "") for query in queries]


def unknown_metrics(texts: list[str]) -> Iterator[str]:
    """Finds metrics that the table in docs/metrics.md doesn't have."""
    table = (HERE.parent / "docs/metrics.md").read_text()
    known = set(re.findall(r"^\| `(\w+)` ", table, re.MULTILINE))
    for name in sorted(set(re.findall(r"(?<![\w:])(?:portolan|process)_\w+", " ".join(texts)))):
        if name not in known and name.removesuffix("_bucket") not in known:
            yield f"no such metric: {name}"


def main(folder: str, program: str | None = None) -> None:
    errors: list[str] = []
    with helm.Chart.load(CHART) as chart:
        for file in sorted((CHART / "ci").glob("*.yaml")):
            values = yaml.safe_load(file.read_text())
            found = [note["error"] for note in helm.lint(CHART, values)["messages"] if note["severity"] > 1]
            manifests = render(chart, values)
            found += [*schema_errors(manifests), *reference_errors(manifests), *authority_errors(manifests)]
            found += [*port_errors(manifests), *policy_errors(manifests)]
            if render(chart, values) != manifests:
                found.append("rendering it again gives other manifests")
            found += config_errors(manifests, program) if program else []
            errors += [f"{file.name}: {error}" for error in found]
            print(f"{file.name}: {len(manifests)} manifests for Kubernetes {' and '.join(KUBERNETES)}")
        errors += accepted_values(chart)
        print(f"{len(WRONG)} wrong values")
    rules = yaml.safe_load((CHART / "files/rules.yaml").read_text())
    queries = dashboard_queries()
    errors += unknown_metrics(queries + [rule["expr"] for group in rules["groups"] for rule in group["rules"]])
    named = [{"record": f"query{at}", "expr": query} for at, query in enumerate(queries)]
    Path(folder, "dashboard.rules").write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": named}]}))
    if errors:
        sys.exit("\n".join(["The chart has errors:", *errors]))


main(*sys.argv[1:])
