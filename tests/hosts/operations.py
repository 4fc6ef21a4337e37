"""Random operations of Docker on networks and containers, for `parity`."""

import contextlib
import ipaddress
import json
import random
import urllib.parse
from dataclasses import dataclass, field
from typing import Any

from hosts import Host

HOSTS = ["h1", "h2", "h3"]
SHARED = ["blue", "green", "red"]
# A bridge that only one host has. An Engine asks the networks of a container in the order of their names.
LOCAL = {"h1": "a-local", "h2": "h-local", "h3": "z-local"}
NAMES = [f"c{number}" for number in range(1, 9)]
CONTAINERS_MAX = 7
ALIASES = ["db", "web", "api.v1", "c1"]
HOSTNAMES = ["box", "db"]
LINK = "linked"
SUBNETS = ["10.20.0.0/16", "10.20.7.0/24", "10.21.0.0/24", "192.168.40.0/24", "192.168.41.64/27"]  # the first two overlap
MTU_OPTION, ICC_OPTION = "com.docker.network.driver.mtu", "com.docker.network.bridge.enable_icc"
ROUND = 45  # steps
LIMIT = 60  # seconds for one request to an Engine

# How often each operation is chosen.
WEIGHTS = {
    "create": 10, "run": 22, "connect": 22, "disconnect": 7, "rename": 4, "restart": 5, "stop": 6, "start": 8, "remove": 5,
    "remove_network": 4, "prune": 3,
}


@dataclass
class Network:
    """The arguments of `docker network create`, and where it ran."""

    name: str
    host: str
    internal: bool = False
    subnet: str = ""
    ip_range: str = ""
    gateway: str = ""
    aux_address: str = ""
    ipv6: str = ""
    options: dict[str, str] = field(default_factory=dict)

    @property
    def is_local(self) -> bool:
        return self.name in LOCAL.values()

    @property
    def labels(self) -> dict[str, str]:
        return {"on": self.host if self.is_local else "all"}

    def __str__(self) -> str:
        values = {"subnet": self.subnet, "ip-range": self.ip_range, "gateway": self.gateway,
                  "aux-address": self.aux_address and f"kept={self.aux_address}", "ipv6 --subnet": self.ipv6}
        words = ["--internal"] * self.internal + [f"--{flag} {value}" for flag, value in values.items() if value]
        words += [f"-o {key}={value}" for key, value in self.options.items()]
        return " ".join([*words, f"--label on={self.labels['on']}", self.name])

    def request(self, is_bridge: bool) -> dict[str, Any]:
        kept = {"kept": self.aux_address} if self.aux_address else {}
        pools = [{"Subnet": self.subnet, "IPRange": self.ip_range, "Gateway": self.gateway, "AuxiliaryAddresses": kept},
                 {"Subnet": self.ipv6}]
        driver, addresses = ("bridge", "default") if is_bridge or self.is_local else ("portolan", "portolan")
        return {
            "Name": self.name, "CheckDuplicate": True, "Driver": driver, "Internal": self.internal, "EnableIPv6": bool(self.ipv6),
            "IPAM": {"Driver": addresses, "Config": [pool for pool in pools if pool["Subnet"]]},
            "Options": self.options, "Labels": self.labels,
        }


@dataclass
class Connection:
    """The options that concern one network of a container."""

    network: str
    aliases: list[str]
    address: str
    link: str

    def flags(self, alias: str) -> str:
        words = [f"--{alias} {name} " for name in self.aliases]
        return "".join(words + [f"--ip {self.address} "] * bool(self.address) + [f"--link {self.link}:{LINK} "] * bool(self.link))

    def request(self) -> dict[str, Any]:
        fixed = {"IPv4Address": self.address} if self.address else None
        return {"Aliases": self.aliases, "IPAMConfig": fixed, "Links": [f"{self.link}:{LINK}"] if self.link else None}


@dataclass
class Container:
    host: str
    connections: dict[str, Connection]
    is_running: bool = True


@dataclass
class Operation:
    """One command for the Engine of `host`."""

    host: str
    kind: str
    name: str = ""  # of the container, or else of the network
    network: Network | None = None
    connection: Connection | None = None
    argument: str = ""  # the host name, the new name, or the network to leave

    def __str__(self) -> str:
        flags = self.connection.flags("network-alias" if self.kind == "run" else "alias") if self.connection else ""
        network = self.connection.network if self.connection else self.argument
        hostname = f"--hostname {self.argument} " if self.argument else ""
        return f"{self.host}: docker " + {
            "create": f"network create {self.network}",
            "run": f"run -d --name {self.name} --network {network} {flags}{hostname}box:1 sleep 1d",
            "connect": f"network connect {flags}{network} {self.name}",
            "disconnect": f"network disconnect {network} {self.name}",
            "rename": f"rename {self.name} {self.argument}",
            "remove": f"rm -f {self.name}",
            "remove_network": f"network rm {self.name}",
            "prune": "network prune --filter label=on",
        }.get(self.kind, f"{self.kind} {self.name}")

    def attempt(self, host: Host, is_bridge: bool) -> str:
        """Carries out the operation on `host`, which has either all containers on bridges, or its own in networks of the cluster.
        Returns the error, or nothing after success."""
        try:
            for method, path, body in self.requests(is_bridge):
                host.docker(method, path, body, LIMIT)
        except TimeoutError:
            raise
        except OSError as error:
            return str(error)
        return ""

    def requests(self, is_bridge: bool) -> list[tuple[str, str, Any]]:
        container = f"/containers/{self.name}"
        if self.network:
            return [("POST", "/networks/create", self.network.request(is_bridge))]
        if self.connection and self.kind == "run":
            network = self.connection.network
            return [("POST", f"/containers/create?name={self.name}", {
                "Image": "box:1", "Cmd": ["sleep", "1d"], "StopSignal": "SIGKILL", "Hostname": self.argument,
                "HostConfig": {"NetworkMode": network},
                "NetworkingConfig": {"EndpointsConfig": {network: self.connection.request()}},
            }), ("POST", f"{container}/start", None)]
        if self.connection:
            body = {"Container": self.name, "EndpointConfig": self.connection.request()}
            return [("POST", f"/networks/{self.connection.network}/connect", body)]
        if self.kind == "prune":
            # A host with all containers also has the local bridges of other hosts.
            labels = [f"on={self.host}", "on=all"] if is_bridge else ["on"]
            filters = [urllib.parse.quote(json.dumps({"label": [label]})) for label in labels]
            return [("POST", f"/networks/prune?filters={each}", None) for each in filters]
        return [{
            "disconnect": ("POST", f"/networks/{self.argument}/disconnect", {"Container": self.name}),
            "rename": ("POST", f"{container}/rename?name={self.argument}", None),
            "remove": ("DELETE", f"{container}?force=1", None),
            "remove_network": ("DELETE", f"/networks/{self.name}", None),
        }.get(self.kind, ("POST", f"{container}/{self.kind}", None))]


class Model:
    """The networks and containers that exist, from which the next operation is chosen."""

    def __init__(self) -> None:
        self.networks: dict[str, Network] = {}
        self.containers: dict[str, Container] = {}
        self.is_clearing = False

    def choose(self, seed: int, number: int) -> Operation:
        """Chooses the step with this number. Each round ends by removing everything, so that networks with other options follow."""
        self.is_clearing = (self.is_clearing or number % ROUND == 0) and bool(self.networks or self.containers)
        if self.is_clearing:
            for name, container in self.containers.items():
                return Operation(container.host, "remove", name)
            return Operation(next(iter(self.networks.values())).host, "prune")
        chance = random.Random(f"{seed} {number}")
        while True:
            (kind,) = chance.choices(list(WEIGHTS), list(WEIGHTS.values()))
            # Little can differ while there is little.
            if sum(not network.is_local for network in self.networks.values()) < 2:
                kind = "create"
            elif len(self.containers) < 4:
                kind = "run"
            with contextlib.suppress(IndexError):  # there is nothing to choose from
                return self.choose_arguments(chance, kind)

    def choose_arguments(self, chance: random.Random, kind: str) -> Operation:
        host, free = chance.choice(HOSTS), [name for name in NAMES if name not in self.containers]
        if kind == "create":
            unused = [name for name in [*SHARED, LOCAL[host]] if name not in self.networks]
            network = choose_network(chance, chance.choice(unused if chance.random() < 0.9 else SHARED), host)
            return Operation(host, kind, network.name, network=network)
        if kind == "prune":
            return Operation(host, kind)
        if kind == "remove_network":
            network = chance.choice(list(self.networks.values()))
            return Operation(network.host if network.is_local else host, kind, network.name)
        if kind == "run":
            name = chance.choice(free if len(self.containers) < CONTAINERS_MAX else [])
            hostname = chance.choice(HOSTNAMES + [""] * 4)
            return Operation(host, kind, name, connection=self.choose_connection(chance, host, []), argument=hostname)
        states = {"start": [False], "stop": [True], "restart": [True]}.get(kind, [True, False])
        name, container = chance.choice([item for item in self.containers.items() if item[1].is_running in states])
        operation = Operation(container.host, kind, name)
        if kind == "connect":
            operation.connection = self.choose_connection(chance, container.host, list(container.connections))
        elif kind == "disconnect":
            operation.argument = chance.choice([network for network in container.connections if network in self.networks])
        elif kind == "rename":
            operation.argument = chance.choice(free)
        return operation

    def choose_connection(self, chance: random.Random, host: str, present: list[str]) -> Connection:
        usable = [each for each in self.networks.values() if each.host == host or not each.is_local]
        network = chance.choice([each for each in usable if each.name not in present])
        address = ""
        if network.subnet and chance.random() < 0.4:
            subnet = ipaddress.ip_network(network.subnet)
            # Few choices, so that containers ask for the same address, and for those that the network keeps.
            address = str(subnet[chance.choice([1, 2, 20, 20, subnet.num_addresses // 2, -3, -2])])
        link = chance.choice(NAMES[:4]) if chance.random() < 0.15 else ""
        return Connection(network.name, chance.sample(ALIASES, chance.choice([0, 1, 1, 2])), address, link)

    def users(self, network: str) -> set[str]:
        """The hosts with running containers in a network."""
        return {each.host for each in self.containers.values() if network in each.connections and each.is_running}

    def fixed_addresses(self, operation: Operation) -> set[str]:
        """The addresses that an operation asks for."""
        connections = [operation.connection] if operation.connection else []
        if operation.kind in ("start", "restart"):
            connections = list(self.containers[operation.name].connections.values())
        return {connection.address for connection in connections if connection.address}

    def apply(self, operation: Operation) -> None:
        """Follows an operation that has succeeded."""
        name, kind, connection = operation.name, operation.kind, operation.connection
        if operation.network:
            self.networks[name] = operation.network
        elif connection:
            self.containers.setdefault(name, Container(operation.host, {})).connections[connection.network] = connection
        elif kind == "disconnect":
            del self.containers[name].connections[operation.argument]
        elif kind == "rename":
            self.containers[operation.argument] = self.containers.pop(name)
        elif kind == "remove":
            self.containers.pop(name, None)
        elif kind == "remove_network":
            self.networks.pop(name, None)
        elif kind == "prune":
            self.networks = {name: network for name, network in self.networks.items()
                             if network.is_local and network.host != operation.host or self.users(name)}
        else:
            self.containers[name].is_running = kind != "stop"


def choose_network(chance: random.Random, name: str, host: str) -> Network:
    network = Network(name, host, internal=chance.random() < 0.25)
    if network.is_local:
        network.subnet = f"10.30.{host[1:]}.0/24"
        return network
    if chance.random() < 0.75:
        subnet = ipaddress.ip_network(chance.choice(SUBNETS))
        network.subnet = str(subnet)
        network.ip_range = str(chance.choice(list(subnet.subnets(1)))) if chance.random() < 0.35 else ""
        network.gateway = str(subnet[-2]) if chance.random() < 0.3 else ""
        network.aux_address = str(subnet[chance.choice([2, -3])]) if chance.random() < 0.3 else ""
    if chance.random() < 0.3:
        network.options[MTU_OPTION] = chance.choice(["1300", "1400"])
    if chance.random() < 0.25:
        network.ipv6 = f"fd00:{SHARED.index(name) + 1}::/64"
    if chance.random() < 0.1:
        network.options[ICC_OPTION] = "false"
    return network
