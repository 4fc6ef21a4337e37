"""Checks that each value which the manual or values.yaml names changes what the chart renders.

A value needs a row in EXAMPLES. A name in the manual without a row fails, as does a row without an effect.
It also checks that the manual's commands destroy nothing after one of them has failed.
"""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import helm_python as helm
import yaml

from fake_kubernetes import CHART, Json, Kubernetes, Objects, template

PAGES = [CHART.parent.parent / "docs/kubernetes.md", CHART / "README.md"]
DEFAULTS: Json = yaml.safe_load((CHART / "values.yaml").read_text())
KEY = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
FILE_NAME = re.compile(r"\.(yaml|json|md|crt|key|snap)$")
LABELS = {"example/team": "a"}
RESOURCES = {"limits": {"memory": "1Gi"}}
PEERS = [{"ipBlock": {"cidr": "192.0.2.0/24"}}]
PORTS = {"https": 8501, "etcd": 2379, "zookeeper": 2181}
# These record each call, and the one with the number $failing fails.
FAKE_COMMANDS = """
call() { echo "$*" >>calls; [ "$(wc -l <calls)" != "$failing" ] && echo a,b,c; }
kubectl() { call kubectl "$@"; }
helm() { call helm "$@"; }
sleep() { :; }
"""

OF_PODS: Json = {
    "config": {"log_level": "debug"},
    "resources": RESOURCES,
    "affinity": {"podAntiAffinity": {}},
    "nodeSelector": LABELS,
    "tolerations": [{"operator": "Exists"}],
    "priorityClassName": "high",
    "podAnnotations": LABELS,
    "podLabels": LABELS,
    "podSecurityContext": {"runAsUser": 1000},
    "securityContext": {"runAsUser": 1000},
    "extraEnv": [{"name": "TZ", "value": "UTC"}],
    "extraEnvFrom": [{"secretRef": {"name": "mine"}}],
    "extraVolumes": [{"name": "mine", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "run", "mountPath": "/mine"}],
}
# Each value is set together with `enabled` of its section, if that has one.
EXAMPLES: Json = {
    **{f"{role}.{name}": value for role in ("server", "agent") for name, value in OF_PODS.items()},
    **{f"secure.{part}.key": KEY for part in ("authority", "join")},
    **{f"secure.{part}.existingSecret": "mine" for part in ("authority", "join")},
    **{f"certificates.{protocol}": "mine" for protocol in PORTS},
    **{f"monitoring.{kind}.enabled": True for kind in DEFAULTS["monitoring"]},
    **{f"monitoring.{kind}.labels": LABELS for kind in DEFAULTS["monitoring"]},
    "agent.enabled": True,
    "agent.hostPath": "/var/lib/portolan",
    "commonLabels": LABELS,
    "config": {"log_level": "debug"},
    "config.datacenter": "east",
    "fullnameOverride": "other",
    "gossip.existingSecret": "mine",
    "gossip.key": KEY,
    "image.pullPolicy": "Never",
    "image.pullSecrets": ["mine"],
    "image.repository": "registry.example/portolan",
    "image.tag": "v1",
    "monitoring.serviceMonitor.interval": "1m",
    "monitoring.serviceMonitor.tokenSecret": "mine",
    "nameOverride": "other",
    "networkPolicy.clients": PEERS,
    "networkPolicy.datacenters": PEERS,
    "networkPolicy.dnsClients": PEERS,
    "networkPolicy.enabled": False,
    "secure.enabled": False,
    "server.config.ports": PORTS,
    "server.leaveOnScaleDown": False,
    "server.replicas": 5,
    "server.storage.className": "fast",
    "server.storage.size": "20Gi",
    "server.topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}],
    "service.annotations": LABELS,
    "service.type": "LoadBalancer",
    "snapshots.enabled": True,
    "snapshots.existingClaim": "mine",
    "snapshots.interval": "6h",
    "snapshots.keep": 3,
    "snapshots.resources": RESOURCES,
}
# These have an effect only in a subchart, or in a cluster that Helm can read.
OF_SUBCHARTS = ["enabled", "global"]
OF_UPGRADES = ["restoreSecrets", "server.upgradeWhileDown"]


def nested(flat: Json) -> Json:
    """Turns {"a.b": 1} into {"a": {"b": 1}}."""
    values: Json = {}
    for path, value in flat.items():
        *sections, name = path.split(".")
        parent = values
        for section in sections:
            parent = parent.setdefault(section, {})
        parent[name] = value
    return values


def names_in(text: str) -> Iterator[str]:
    """Finds what looks like a value: after `--set`, or in backticks with a dot, a capital or a name of values.yaml."""
    yield from re.findall(r"--set(?:-\w+)?[ =]'?([\w.]+)=", text)
    for name in re.findall(r"`([a-z]\w*(?:\.[a-zA-Z]\w*)*)(?:=[^`]*)?`", text):
        section = name.split(".")[0]
        if section in DEFAULTS or (re.search("[.A-Z]", name) and not FILE_NAME.search(name)):
            yield name


def defaults_without_example(values: Json, prefix: str, known: list[str]) -> Iterator[str]:
    for name, value in values.items():
        if prefix + name in known:
            continue
        if isinstance(value, dict) and value:
            yield from defaults_without_example(value, f"{prefix}{name}.", known)
        else:
            yield prefix + name


def missing_examples() -> Iterator[str]:
    known = [*EXAMPLES, *OF_SUBCHARTS, *OF_UPGRADES]
    for page in PAGES:
        for name in sorted(set(names_in(page.read_text()))):
            # The manual also names whole sections, and values without their section.
            if not any(f".{name}." in f".{path}." for path in known):
                yield f"{page.name} names {name}, which has no example"
    for name in defaults_without_example(DEFAULTS, "", known):
        yield f"values.yaml has {name}, which has no example"


def prerequisites(path: str) -> Json:
    """The values without which this one does nothing."""
    if path.startswith("certificates."):
        return {"server.config.ports": PORTS}
    if path.startswith("gossip."):
        return {"secure.authority.key": KEY}
    switch = f"{path.rpartition('.')[0]}.enabled"
    return {switch: True} if EXAMPLES.get(switch) and path != switch else {}


def effect(objects: Objects) -> str:
    """A new checksum alone is no effect."""
    return re.sub(r'"checksum/\w+": "\w+"', "", json.dumps(sorted(objects.items())))


def values_without_effect() -> Iterator[str]:
    without: dict[str, str] = {}
    with helm.Chart.load(CHART) as chart:
        for path, value in EXAMPLES.items():
            needed = prerequisites(path)
            if str(needed) not in without:
                without[str(needed)] = effect(template(chart, nested(needed)))
            if effect(template(chart, nested(needed | {path: value}))) == without[str(needed)]:
                yield f"{path} has no effect"


def subchart_errors() -> Iterator[str]:
    """Renders a parent that has the chart twice, once under an alias."""
    version = yaml.safe_load((CHART / "Chart.yaml").read_text())["version"]
    dependencies = [
        {"name": "portolan", "version": version, "condition": "portolan.enabled"},
        {"name": "portolan", "version": version, "condition": "locks.enabled", "alias": "locks"},
    ]
    description = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": dependencies}
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(CHART, Path(folder, "charts/portolan"))
        Path(folder, "Chart.yaml").write_text(yaml.safe_dump(description))
        for values, count in [({"global": {"region": "east"}}, 2), ({"portolan": {"enabled": False}}, 1)]:
            objects = Kubernetes().render(values, Path(folder))
            selectors = {str(found["spec"]["selector"]) for key, found in objects.items() if key[0] == "StatefulSet"}
            if len(selectors) != count:
                yield f"a parent with {values} has {len(selectors)} clusters"

        # Helm would drop a null here.
        contexts = {"podSecurityContext": {"runAsUser": "", "fsGroup": 0}, "securityContext": {"capabilities": ""}}
        Path(folder, "values.yaml").write_text(yaml.safe_dump({"portolan": {"server": contexts}}))
        servers = json.dumps(Kubernetes().render({}, Path(folder))["StatefulSet", "portolan-server"])
        if "runAsUser" in servers or "capabilities" in servers or '"fsGroup": 0' not in servers:
            yield "a parent can't change the security contexts"


def upgrade_errors() -> Iterator[str]:
    kubernetes = Kubernetes()
    installed = kubernetes.apply({})
    if set(kubernetes.render({"restoreSecrets": True})) == set(installed):
        yield "restoreSecrets has no effect"

    # Only the last server runs.
    status = {"conditions": [{"type": "Ready", "status": "True"}]}
    kubernetes.objects["Pod", "portolan-server-2"] = {"apiVersion": "v1", "kind": "Pod", "status": status}
    upgrades = [nested({"image.tag": "v1", "server.upgradeWhileDown": is_on}) for is_on in (False, True)]
    if [bool(kubernetes.refusal(values)) for values in upgrades] != [True, False]:
        yield "server.upgradeWhileDown has no effect"


def recipe_errors() -> Iterator[str]:
    """Finds commands of the manual that delete too much, or that go on after a failure."""
    for page in PAGES:
        text = page.read_text()
        for selector in re.findall(r"kubectl delete \S+ -l ([^\s`]+)", text):
            if "app.kubernetes.io/name=portolan" not in selector:
                yield f"{page.name}: {selector} also selects the objects of a parent chart"
        for recipe in re.findall(r"^```sh\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
            # The other blocks destroy nothing, and one would build an image.
            if re.search("kubectl delete|helm upgrade|>", recipe):
                yield from (f"{page.name}: after a failure, {harm}" for harm in harms_of(recipe))


def harms_of(recipe: str) -> Iterator[str]:
    """Runs the commands as if they were pasted, and lets one call after the other fail."""
    for failing in range(1, recipe.count("kubectl") + 1):
        with tempfile.TemporaryDirectory() as folder:
            backups = [Path(folder, name) for name in ("portolan.snap", "survivor.snap")]
            for backup in backups:
                backup.write_text("earlier")
            script = f"failing={failing}\n{FAKE_COMMANDS}{recipe}"
            subprocess.run(["bash", "-c", script], cwd=folder, capture_output=True, check=False)
            later = Path(folder, "calls").read_text().splitlines()[failing:]
            yield from (f"{call} runs" for call in later if call.startswith(("kubectl delete", "helm upgrade")))
            yield from (f"{backup.name} is emptied" for backup in backups if not backup.read_text())


def main() -> None:
    errors = [*missing_examples(), *values_without_effect(), *subchart_errors(), *upgrade_errors(), *recipe_errors()]
    if errors:
        sys.exit("\n".join(["The values of the chart have errors:", *errors]))
    print(f"{len(EXAMPLES) + len(OF_SUBCHARTS) + len(OF_UPGRADES)} values work.")


main()
