"""Checks what the chart does with an earlier installation.

It keeps the secrets and a quorum of the servers, adds no secret to a cluster that is not secure, refuses what can't
work, and repairs a first installation.
"""

import json
import sys

import helm_python as helm

from fake_kubernetes import CHART, Json, Kubernetes, Objects, template

KEY = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
SERVERS = "StatefulSet", "portolan-server"
VOLUME = "PersistentVolumeClaim", "data-portolan-server-0"
NOT_SECURE: Json = {"secure": {"enabled": False}}
NEW_IMAGE: Json = {"image": {"tag": "new"}}
ONE_SERVER: Json = {"server": {"replicas": 1}}
LARGER: Json = {"server": {"storage": {"size": "20Gi"}}}
OTHER_CLASS: Json = {"server": {"storage": {"className": "fast"}}}
# The states of the pods (see `pod`), the values of an upgrade, and a part of the reason why it is refused.
REFUSED: list[tuple[str, Json, str]] = [
    ("down up up", NEW_IMAGE, "while portolan-server-0 is not ready"),
    ("up missing up", NEW_IMAGE, "while portolan-server-1 is not ready"),
    ("up stopping up", {"config": {"log_level": "debug"}}, "while portolan-server-1 is not ready"),
    ("pending up up", {"server": {"replicas": 2}}, "while portolan-server-0 is not ready"),
    ("up up isolated", NEW_IMAGE, "can't finish while portolan-server-2 is not ready"),
    ("missing missing isolated", NEW_IMAGE, "would stop portolan-server-2"),
    ("up up up", NEW_IMAGE | ONE_SERVER, "First upgrade with server.replicas=3"),
    ("up up updated", ONE_SERVER, "can't be removed during a rollout"),
    ("isolated missing missing", ONE_SERVER, "Recover from a lost quorum"),
    ("isolated waiting down", {"server": {"replicas": 2, "upgradeWhileDown": True}}, "Recover from a lost quorum"),
    ("up up up", LARGER, "delete statefulset portolan-server --cascade=orphan"),
    ("up up up", OTHER_CLASS, "className can't change"),
    ("waiting pending pending", LARGER, "className can't change"),
    ("up up up", {"server": {"config": {"datacenter": "east"}}}, "can't change from dc1 to east"),
]
# The same for upgrades that are allowed, and whether they replace all pods at once.
ALLOWED: list[tuple[str, Json, bool]] = [
    ("up up up", NEW_IMAGE, False),
    ("up up up", ONE_SERVER, False),
    ("up up up", {"server": {"storage": {"size": "10240Mi"}}}, False),
    ("down up up", NEW_IMAGE | {"server": {"upgradeWhileDown": True}}, False),
    # These stop no server that runs, or only after those that are down have come back.
    ("down up up", {"server": {"replicas": 5}}, False),
    ("down up up", {"gossip": {"key": KEY}, "secure": {"join": {"key": KEY}}}, False),
    ("up up down", NEW_IMAGE, False),
    ("up up stuck", NEW_IMAGE, False),
    ("isolated down down", NEW_IMAGE, False),
    ("waiting waiting pending", {}, False),
    # No server of these answers anything.
    ("down down down", NEW_IMAGE, True),
    ("waiting pending pending", ONE_SERVER, True),
    ("waiting waiting waiting", {"config": {"datacenter": "east"}}, True),
]


def expect(condition: bool, failure: str) -> None:
    if not condition:
        sys.exit(failure)


def expect_refusal(kubernetes: Kubernetes, values: Json, text: str) -> None:
    why = kubernetes.refusal(values)
    expect(text in why, f"values {values}: expected {text!r}, got: {why or 'not refused'}")


def secrets(kubernetes: Kubernetes, values: Json) -> dict[str, Json]:
    """The contents of the secrets after an installation or upgrade with these values."""
    objects = kubernetes.objects | kubernetes.generated_secrets(values) | kubernetes.render(values)
    return {name.removeprefix("portolan-"): it["data"] for (kind, name), it in objects.items() if kind == "Secret"}


def secure_options(objects: Objects) -> set[str]:
    return set(json.loads(objects["ConfigMap", "portolan-server"]["data"]["1-chart.json"]).get("secure", {}))


def uninstall(kubernetes: Kubernetes) -> None:
    """Leaves the secrets and a volume claim, as `helm uninstall` does."""
    kubernetes.objects = {key: it for key, it in kubernetes.objects.items() if key[0] == "Secret"}
    kubernetes.objects[VOLUME] = {"apiVersion": "v1", "kind": VOLUME[0], "metadata": {"name": VOLUME[1]}}


def pod_of(objects: Objects) -> Json:
    return dict(objects[SERVERS]["spec"]["template"]["spec"])


def expect_servers_to_provide(kubernetes: Kubernetes, values: Json, parts: list[str]) -> None:
    arguments = pod_of(kubernetes.render(values))["initContainers"][0]["args"]
    expect(all(f"--{name}=portolan-{name}" in arguments for name in parts), f"the servers don't provide {parts}")
    expect(not kubernetes.generated_secrets(values), f"Helm generates {parts}")


def admitted(objects: Objects, port: str) -> list[Json] | None:
    """The peers besides the release's own pods that may connect to a port. `None` stands for everybody."""
    policy = objects.get(("NetworkPolicy", "portolan"))
    if not policy:
        return None
    rules = [rule for rule in policy["spec"]["ingress"][1:] if any(own["port"] == port for own in rule["ports"])]
    return [peer for rule in rules for peer in rule["from"]] if all(rule.get("from") for rule in rules) else None


def check_network_policy() -> None:
    kubernetes = Kubernetes()
    installed = kubernetes.apply({})
    expect(admitted(installed, "http") == [{"podSelector": {}}], "other namespaces reach the keys")
    expect("kube-dns" in json.dumps(admitted(installed, "dns-udp")), "CoreDNS can't forward questions")

    clients = [{"podSelector": {"matchLabels": {"app": "shop"}}}]
    limited = kubernetes.render({"networkPolicy": {"clients": clients}})
    expect(admitted(limited, "http") == clients, "a list of clients admits others")
    expect(admitted(kubernetes.render({"networkPolicy": {"enabled": False}}), "http") is None, "the policy stays")

    # These are the defaults of 0.7.0, which `--reuse-values` keeps.
    reused = kubernetes.render({"networkPolicy": {"enabled": False, "dnsClients": None}})
    for port in ("http", "dns-udp"):
        expect(admitted(reused, port) == admitted(installed, port), f"an upgraded release admits others to {port}")
    refusal = kubernetes.refusal({"networkPolicy": {"enabled": False, "dnsClients": clients}})
    expect("networkPolicy.enabled=true" in refusal, "a list for DNS silently turns the policy of an upgraded release off")


def check_secure_cluster() -> None:
    kubernetes = Kubernetes()
    with_key = kubernetes.render({"gossip": {"key": KEY}})
    expect(secure_options(with_key) == {"authority_file", "join_file"}, "a new cluster with a given key is not secure")
    other = secrets(kubernetes, {})
    installed = kubernetes.apply({})
    first = secrets(kubernetes, {})
    expect(all(kind != "Secret" for kind, _ in installed), "a rollback to this revision would replace the secrets")
    expect(not kubernetes.generated_secrets({}), "an upgrade generates a secret again")
    expect("initContainers" not in json.dumps(installed[SERVERS]), "the servers need an image of this release")
    expect(set(first) == {"gossip", "authority", "join"}, f"a new cluster has the secrets {set(first)}")
    labels = [found["metadata"]["labels"] for (kind, _), found in kubernetes.objects.items() if kind == "Secret"]
    labels.append(installed[SERVERS]["spec"]["selector"]["matchLabels"])  # Kubernetes gives these to the claims.
    expect(all(found["app.kubernetes.io/name"] == "portolan" for found in labels), "the manual's command misses data")
    expect(len({str(it) for it in [*first.values(), *other.values()]}) == 6, "two secrets are the same")
    expect_refusal(kubernetes, {"fullnameOverride": "other"}, "belongs to the StatefulSet portolan-server")
    expect_refusal(kubernetes, NOT_SECURE, "can't undo a secure cluster")
    expect_refusal(kubernetes, {"secure": {"authority": {"key": KEY}}}, "differs from the authority of this cluster")
    uninstall(kubernetes)
    expect(secrets(kubernetes, {}) == first, "an installation on the old volumes loses a secret")

    # An earlier chart had the secrets among its manifests.
    for name in first:
        del kubernetes.objects["Secret", f"portolan-{name}"]["metadata"]["annotations"]["portolan/generated"]
    rendered = {name: it["data"] for (kind, name), it in kubernetes.apply({}).items() if kind == "Secret"}
    expect(rendered == {f"portolan-{name}": data for name, data in first.items()}, "an upgrade drops a secret")
    print("A new cluster is secure, and keeps its secrets.")


def check_deleted_secrets() -> None:
    for deleted in (["gossip"], ["join"], ["authority"], ["authority", "join"], ["gossip", "authority", "join"]):
        kubernetes = Kubernetes()
        kubernetes.apply({})
        kubernetes.objects[VOLUME] = {"apiVersion": "v1", "kind": VOLUME[0], "metadata": {"name": VOLUME[1]}}
        for name in deleted:
            del kubernetes.objects["Secret", f"portolan-{name}"]
        expect_refusal(kubernetes, {}, "restoreSecrets=true")
        expect_servers_to_provide(kubernetes, {"restoreSecrets": True}, deleted)

        # Without a gossip key, the claims may also be new ones that were made beforehand.
        uninstall(kubernetes)
        if "gossip" in deleted:
            expect_servers_to_provide(kubernetes, {}, deleted)
        else:
            expect_refusal(kubernetes, {}, "restoreSecrets=true")
            expect_servers_to_provide(kubernetes, {"restoreSecrets": True}, deleted)

    # No hook has to run.
    expect_servers_to_provide(Kubernetes(), {"restoreSecrets": True}, ["gossip", "authority", "join"])
    print("No secret is generated for old volumes.")


def check_own_gossip_key() -> None:
    own: Json = {"gossip": {"existingSecret": "mine"}}
    kubernetes = Kubernetes()
    uninstall(kubernetes)
    with kubernetes.connect() as config:
        release = str(config.install(CHART, "portolan", values=own, dry_run="server"))
    expect("install again with restoreSecrets=true" in release, "old volumes silently count as not secure")
    expect_servers_to_provide(kubernetes, own | {"restoreSecrets": True}, ["authority", "join"])

    # What `helm template` installs, --is-upgrade must not change.
    additions: list[Json] = [{}, NOT_SECURE, {"restoreSecrets": True}]
    additions += [{"secure": {part: {"key": KEY}}} for part in ("authority", "join")]
    with helm.Chart.load(CHART) as chart:
        for values in additions:
            try:
                installed = template(chart, own | values)
            except helm.HelmError as error:
                expect(not values and "secure.enabled=false" in str(error), f"{values} are refused: {error}")
                continue
            expect(template(chart, own | values, is_upgrade=True) == installed, f"--is-upgrade changes {values}")
    print("With a given gossip key, no secure cluster silently loses its secrets.")


def check_token() -> None:
    spec = pod_of(Kubernetes().render({"restoreSecrets": True, "server": {"leaveOnScaleDown": False}}))
    has_token = spec["automountServiceAccountToken"] or "serviceaccount" in json.dumps(spec["containers"])
    expect(not has_token, "a server has a token that only its init container needs")


def check_open_cluster() -> None:
    kubernetes = Kubernetes()
    first = kubernetes.apply(NOT_SECURE)
    kept = secrets(kubernetes, NOT_SECURE)
    # With `--reuse-values`, an earlier version of the chart leaves no section `secure`.
    upgrades: list[Json] = [{}, {"secure": None}, {"config": {"encrypt_verify_incoming": False}}]
    for values in upgrades:
        upgraded = kubernetes.render(values)
        expect(secrets(kubernetes, values) == kept and not secure_options(upgraded), f"{values} change the cluster")
    both = {"secure": {"authority": {"existingSecret": "mine"}, "join": {"key": KEY}}}
    expect_refusal(kubernetes, both, "can't be added to an existing cluster")
    converted = kubernetes.render({"secure": {"join": {"key": KEY}}})
    expect(secure_options(converted) == {"join_file"}, "a converted cluster does not get just the join secret")
    expect(converted[SERVERS]["spec"] == first[SERVERS]["spec"], "the join secret restarts the servers")
    uninstall(kubernetes)
    expect(not secure_options(kubernetes.render({})), "an installation on the old volumes changes the cluster")
    print("A cluster that is not secure stays as it is.")


def pod(state: str) -> Json:
    """A pod that is `up`, `stopping`, `pending` (no node), `down` (doesn't start), `waiting` (has never been ready)
    or `isolated` (is no longer ready). A rollout has replaced one that is `updated` (ready) or `stuck` (not ready)."""
    metadata: Json = {"labels": {"controller-revision-hash": "new" if state in ("updated", "stuck") else "old"}}
    if state == "stopping":
        metadata["deletionTimestamp"] = "2026-01-01T00:09:00Z"
    ready = {
        "type": "Ready",
        "status": str(state in ("up", "updated", "stopping")),
        "lastTransitionTime": "2026-01-01T00:05:00Z" if state == "isolated" else "2026-01-01T00:00:00Z",
    }
    running = {"started": True, "state": {"running": {"startedAt": "2026-01-01T00:00:01Z"}}}
    container = {"name": "portolan"} | ({} if state == "down" else running)
    status = {"conditions": [{"type": "Initialized", "status": "True"}, ready], "containerStatuses": [container]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": {} if state == "pending" else status}


def set_pods(kubernetes: Kubernetes, states: str) -> None:
    """Also gives each pod a volume claim, which has a volume unless the pod is pending."""
    is_rolling = "updated" in states or "stuck" in states
    kubernetes.objects[SERVERS]["status"] = {"currentRevision": "old", "updateRevision": "new" if is_rolling else "old"}
    for number, state in enumerate(states.split()):
        name = f"portolan-server-{number}"
        kubernetes.objects["Pod", name] = pod(state)
        if state == "missing":
            del kubernetes.objects["Pod", name]
        claim = {"apiVersion": "v1", "kind": VOLUME[0], "metadata": {"name": f"data-{name}"}}
        spec = {} if state == "pending" else {"volumeName": "disk"}
        kubernetes.objects[VOLUME[0], f"data-{name}"] = claim | {"spec": spec}


def replaced(kubernetes: Kubernetes, values: Json) -> set[str]:
    """The names of the objects that an upgrade deletes first. Raises an error if the upgrade is refused."""
    return {name for _, name in kubernetes.render_template("repair.yaml", values)}


def check_servers() -> None:
    kubernetes = Kubernetes()
    kubernetes.apply({})
    for states, values, text in REFUSED:
        set_pods(kubernetes, states)
        expect_refusal(kubernetes, values, text)
    for states, values, replaces_all in ALLOWED:
        set_pods(kubernetes, states)
        names = replaced(kubernetes, values)
        expect(names == ({SERVERS[1]} if replaces_all else set()), f"pods {states}, values {values}: replaces {names}")

    set_pods(kubernetes, "pending pending pending")
    claims = {f"data-portolan-server-{number}" for number in range(3)}
    expect(replaced(kubernetes, OTHER_CLASS) == {SERVERS[1], *claims}, "claims without a volume keep a wrong class")

    # An admission policy that accepts the servers has to accept their placeholder.
    values = {"server": {"resources": {"limits": {"memory": "1Gi"}}}, "commonLabels": {"team": "a"}}
    hooks = kubernetes.render_template("repair.yaml", values)
    placeholder = pod_of(hooks)
    real = pod_of(kubernetes.render(values))
    expect(placeholder.get("securityContext") == real["securityContext"], "the placeholder has another user")
    expect(hooks[SERVERS]["metadata"]["labels"].get("team") == "a", "the placeholder lacks the common labels")
    for key in ("image", "securityContext", "resources"):
        expect(placeholder["containers"][0][key] == real["containers"][0][key], f"the placeholder has another {key}")

    kubernetes = Kubernetes()
    kubernetes.apply({"server": {"leaveOnScaleDown": False}})
    set_pods(kubernetes, "up up up")
    expect_refusal(kubernetes, {"server": {"leaveOnScaleDown": False, "replicas": 1}}, "1 of 3 servers are no quorum")

    # Earlier versions of the chart have no checksum.
    del kubernetes.objects[SERVERS]["metadata"]["annotations"]["checksum/pods"]
    set_pods(kubernetes, "down up up")
    expect_refusal(kubernetes, {}, "is not ready")
    set_pods(kubernetes, "up up up")
    expect(not kubernetes.refusal({}), "the upgrade of an earlier version of the chart is refused")
    print("No upgrade risks the quorum or fails halfway, and a failed installation is replaced.")


check_secure_cluster()
check_deleted_secrets()
check_own_gossip_key()
check_token()
check_open_cluster()
check_servers()
check_network_policy()
