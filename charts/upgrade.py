"""Checks what the chart does with an earlier installation.

It keeps the secrets and a quorum of the servers, and adds no secret to a cluster that is not secure.
"""

import json
import sys

from fake_kubernetes import Json, Kubernetes, Objects

KEY = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
SERVERS = "StatefulSet", "portolan-server"
VOLUME = "PersistentVolumeClaim", "data-portolan-server-0"
NOT_SECURE: Json = {"secure": {"enabled": False}}
NEW_IMAGE: Json = {"image": {"tag": "new"}}
# The states of the pods, the values of an upgrade, and the number of the pod because of which it is refused.
UPGRADES: list[tuple[str, Json, int | None]] = [
    ("up up up", NEW_IMAGE, None),
    ("down up up", NEW_IMAGE, 0),
    ("up missing up", NEW_IMAGE, 1),
    ("up stopping up", {"config": {"log_level": "debug"}}, 1),
    ("pending up up", {"server": {"replicas": 2}}, 0),
    ("down up up", NEW_IMAGE | {"server": {"upgradeWhileDown": True}}, None),
    # These stop no server that runs, or only after those that are down have come back.
    ("down up up", {"server": {"replicas": 5}}, None),
    ("down up up", {"gossip": {"key": KEY}, "secure": {"join": {"key": KEY}}}, None),
    ("up up down", NEW_IMAGE, None),
    ("down down down", NEW_IMAGE, None),
]


def expect(condition: bool, failure: str) -> None:
    if not condition:
        sys.exit(failure)


def expect_refusal(kubernetes: Kubernetes, values: Json, text: str) -> None:
    why = kubernetes.refusal(values)
    expect(text in why, f"values {values}: expected {text!r}, got: {why or 'not refused'}")


def secrets(objects: Objects) -> dict[str, Json]:
    return {name.removeprefix("portolan-"): it["data"] for (kind, name), it in objects.items() if kind == "Secret"}


def secure_options(objects: Objects) -> set[str]:
    return set(json.loads(objects["ConfigMap", "portolan-server"]["data"]["1-chart.json"]).get("secure", {}))


def uninstall(kubernetes: Kubernetes) -> None:
    """Leaves the secrets and a volume claim, as `helm uninstall` does."""
    kubernetes.objects = {key: it for key, it in kubernetes.objects.items() if key[0] == "Secret"}
    kubernetes.objects[VOLUME] = {"apiVersion": "v1", "kind": VOLUME[0], "metadata": {"name": VOLUME[1]}}


def check_secure_cluster() -> None:
    kubernetes = Kubernetes()
    with_key = kubernetes.render({"gossip": {"key": KEY}})
    expect(secure_options(with_key) == {"authority_file", "join_file"}, "a new cluster with a given key is not secure")
    other, first = secrets(kubernetes.render({})), secrets(kubernetes.apply({}))
    expect(set(first) == {"gossip", "authority", "join"}, f"a new cluster has the secrets {set(first)}")
    expect(len({str(it) for it in [*first.values(), *other.values()]}) == 6, "two secrets are the same")
    expect(secrets(kubernetes.render({})) == first, "an upgrade loses a secret")
    expect_refusal(kubernetes, NOT_SECURE, "can't undo a secure cluster")
    expect_refusal(kubernetes, {"secure": {"authority": {"key": KEY}}}, "differs from the authority of this cluster")
    uninstall(kubernetes)
    expect(secrets(kubernetes.render({})) == first, "an installation on the old volumes loses a secret")
    print("A new cluster is secure, and keeps its secrets.")


def check_open_cluster() -> None:
    kubernetes = Kubernetes()
    first = kubernetes.apply(NOT_SECURE)
    # With `--reuse-values`, an earlier version of the chart leaves no section `secure`.
    upgrades: list[Json] = [{}, {"secure": None}, {"config": {"encrypt_verify_incoming": False}}]
    for values in upgrades:
        upgraded = kubernetes.render(values)
        expect(secrets(upgraded) == secrets(first) and not secure_options(upgraded), f"{values} change the cluster")
    both = {"secure": {"authority": {"existingSecret": "mine"}, "join": {"key": KEY}}}
    expect_refusal(kubernetes, both, "can't be added to an existing cluster")
    converted = kubernetes.render({"secure": {"join": {"key": KEY}}})
    expect(secure_options(converted) == {"join_file"}, "a converted cluster does not get just the join secret")
    expect(converted[SERVERS]["spec"] == first[SERVERS]["spec"], "the join secret restarts the servers")
    uninstall(kubernetes)
    expect(not secure_options(kubernetes.render({})), "an installation on the old volumes changes the cluster")
    print("A cluster that is not secure stays as it is.")


def set_pods(kubernetes: Kubernetes, states: str) -> None:
    for number, state in enumerate(states.split()):
        key = "Pod", f"portolan-server-{number}"
        metadata = {"deletionTimestamp": "2026-01-01T00:00:00Z"} if state == "stopping" else {}
        conditions = [{"type": "Initialized", "status": "True"}, {"type": "Ready", "status": str(state != "down")}]
        status = {} if state == "pending" else {"conditions": conditions}
        kubernetes.objects[key] = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": status}
        if state == "missing":
            del kubernetes.objects[key]


def check_servers() -> None:
    kubernetes = Kubernetes()
    kubernetes.apply({})
    for states, values, down in UPGRADES:
        set_pods(kubernetes, states)
        why = kubernetes.refusal(values)
        is_expected = f"while portolan-server-{down} is not ready" in why if down is not None else why == ""
        expect(is_expected, f"pods {states}, values {values}: {why or 'not refused'}")
    # Earlier versions of the chart have no checksum.
    del kubernetes.objects[SERVERS]["metadata"]["annotations"]["checksum/pods"]
    set_pods(kubernetes, "down up up")
    expect_refusal(kubernetes, {}, "is not ready")
    set_pods(kubernetes, "up up up")
    expect(not kubernetes.refusal({}), "the upgrade of an earlier version of the chart is refused")
    print("No upgrade stops a server while another one is down.")


check_secure_cluster()
check_open_cluster()
check_servers()
