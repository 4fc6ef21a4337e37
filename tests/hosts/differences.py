"""Compares the networks of containers with what the Docker Engines report, without any code of the product.

The Engines say which containers run, and with which addresses. From this follows what every host must have: namespaces,
interfaces, routes, neighbours, forwarding entries, blocks of addresses, names, and connections. Everything else is a
difference.
"""

import http.client
import ipaddress
import json
import os
import socket
import struct
import subprocess
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from hosts import in_network

PORT = 8080
RESOLVER = ("127.0.0.11", 53)  # that of every container in a network
FOLDER = "/run/portolan/networks"
LIMIT = 2  # seconds for an answer to a container


@dataclass(frozen=True)
class Member:
    """The connection of a running container to a network."""

    host: str
    name: str
    names: frozenset
    network: str
    address: str
    ipv6: str
    mac: str
    endpoint: str
    sandbox: str


def members(host, networks):
    """The connections of all containers of a host, as its Engine reports them."""
    # After a `docker network connect` that has failed, the Engine still describes the container with the connection that it
    # has removed. Its description of the network is right.
    connected = {end["EndpointID"] for network in networks
                 for end in host.docker("GET", f"/networks/{network}")["Containers"].values()}
    found = []
    for container in host.containers():
        name, settings = container["Name"].strip("/"), container["NetworkSettings"]
        for network, end in settings["Networks"].items():
            if network in networks and end["EndpointID"] in connected:
                names = frozenset([name, container["Id"][:12], *(end["Aliases"] or [])])
                sandbox = str(host.file(settings["SandboxKey"].removeprefix("/var")))
                found.append(Member(host.name, name, names, network, end["IPAddress"], end["GlobalIPv6Address"],
                                    end["MacAddress"], end["EndpointID"], sandbox))
    return found


def differences(hosts, networks, all_names):
    """Returns a line for each difference. `networks` has the number of each network, and `all_names` every name that a
    container may have had."""
    lists = list(ThreadPoolExecutor(len(hosts)).map(lambda host: members(host, networks), hosts))
    everyone = [member for found in lists for member in found]
    if unconnected := [f"{each.name} on {each.host} runs without an address in {each.network}"
                       for each in everyone if not each.address]:
        return unconnected
    states = {host.name: json.loads((host.folder / "agent/networks.json").read_text()) for host in hosts}
    found = []
    for name, number in networks.items():
        found += block_differences(name, str(number), states)
    for host, own in zip(hosts, lists):
        found += state_differences(host, own, states[host.name], networks)
        found += kernel_differences(host, hosts, everyone, states, networks)
    sandboxes = defaultdict(list)
    for member in everyone:
        sandboxes[member.sandbox].append(member)

    def ask(item):
        sandbox, own = item
        return in_network(sandbox, lambda: container_differences(own, everyone, all_names))

    for lines in ThreadPoolExecutor(4).map(ask, sandboxes.items()):
        found += lines
    return found


def compare(what, wanted, present):
    """A line for each element that only one of the collections has."""
    wanted, present = set(wanted), set(present)
    lines = [f"{what}: {show(each)} is missing" for each in sorted(wanted - present, key=str)]
    return lines + [f"{what}: {show(each)} is left over" for each in sorted(present - wanted, key=str)]


def show(item):
    return " ".join(map(str, item)) if isinstance(item, tuple) else str(item)


# --- what the agents have stored

def block_differences(network, number, states):
    owners, lines = {}, []
    for host, state in states.items():
        for block in state["blocks"].get(number, []):
            if block in owners:
                lines.append(f"{network}: {owners[block]} and {host} both own {block}")
            owners[block] = host
    return lines


def state_differences(host, own, state, networks):
    lines = compare(f"{host.name}, stored connections", {each.endpoint for each in own}, state["endpoints"])
    for network, number in networks.items():
        addresses = {each.address for each in own if each.network == network}
        what = f"{host.name}, {network}"
        lines += compare(f"{what}, taken addresses", addresses, state["taken"].get(str(number), []))
        # The end of an IPv6 address is an IPv4 address.
        ends = {str(ipaddress.ip_address(ipaddress.ip_address(each.ipv6).packed[-4:]))
                for each in own if each.network == network and each.ipv6}
        lines += compare(f"{what}, taken IPv6 addresses", ends, state["taken_ipv6"].get(str(number), []))
        blocks = [ipaddress.ip_network(block) for block in state["blocks"].get(str(number), [])]
        lines += [f"{what}: {address} is in none of the host's blocks" for address in addresses
                  if not any(ipaddress.ip_address(address) in block for block in blocks)]
    return lines


# --- what the kernel has

def host_mac(address):
    return "0e:00:" + ":".join(f"{int(part):02x}" for part in address.split("."))


def output(namespace, *command):
    done = subprocess.run(["nsenter", f"--net={namespace}", *command], capture_output=True, text=True, check=True)
    return json.loads(done.stdout or "[]")


def kernel_differences(host, hosts, everyone, states, networks):
    own = {each.network for each in everyone if each.host == host.name}
    folder = host.file(FOLDER)
    lines = compare(f"{host.name}, namespaces", {str(networks[name]) for name in own}, os.listdir(folder))
    links = {each["ifname"] for each in output(host.file("/proc/1/ns/net"), "ip", "-j", "link")}
    lines += [f"{host.name}: the interface {name} is left over" for name in links if name.startswith("pl-")]
    for network in own:
        number = str(networks[network])
        if not (folder / number).exists():
            continue
        here = [each for each in everyone if each.network == network]
        others = {other.address: states[other.name]["blocks"].get(number, []) for other in hosts
                  if other != host and any(each.host == other.name for each in here)}
        here = [each for each in here if each.host == host.name]
        lines += namespace_differences(f"{host.name}, {network}", folder / number, here, others)
    return lines


def namespace_differences(what, namespace, here, others):
    """`here` are the containers of this host, and `others` the blocks of the other hosts by their addresses."""
    neighbours = {(each["dst"], each["lladdr"]): each["dev"]
                  for each in output(namespace, "ip", "-4", "-j", "neigh", "show", "nud", "permanent")}
    wanted = {(each.address, each.mac) for each in here} | {(address, host_mac(address)) for address in others}
    lines = compare(f"{what}, neighbours", wanted, neighbours)

    ports = {address: device for (address, _), device in neighbours.items() if device.startswith("pl-")}
    links = {each["ifname"] for each in output(namespace, "ip", "-j", "link")}
    lines += compare(f"{what}, interfaces", {"lo", "vxlan", *ports.values()}, links)

    routes = {each["dst"]: each.get("gateway", each["dev"]) for each in output(namespace, "ip", "-j", "route")}
    wanted = {each.address: ports.get(each.address) for each in here}
    for address, blocks in others.items():
        wanted |= {block.removesuffix("/32"): address for block in blocks}
    lines += compare(f"{what}, routes", wanted.items(), routes.items())

    entries = {each["mac"]: each["dst"] for each in output(namespace, "bridge", "-j", "fdb", "show", "dev", "vxlan")}
    return lines + compare(f"{what}, forwarding", {(host_mac(address), address) for address in others}, entries.items())


# --- what a container gets

def resolve(name):
    """The addresses of a name. The caller is in the network of a container."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(LIMIT)
        client.connect(RESOLVER)
        client.send(struct.pack(">6H", 1, 0x100, 1, 0, 0, 0) + labels + struct.pack(">BHH", 0, 1, 1))
        answer = client.recv(4096)
    at, addresses = 12 + len(labels) + 5, set()
    for _ in range(struct.unpack_from(">H", answer, 6)[0]):
        while answer[at] and answer[at] < 0xC0:  # the name is repeated, or a pointer of two bytes
            at += answer[at] + 1
        at += 2 if answer[at] else 1
        kind, _, _, length = struct.unpack_from(">HHIH", answer, at)
        at += 10 + length
        if kind == 1:
            addresses.add(socket.inet_ntoa(answer[at - 4:at]))
    return addresses


def page(address):
    """The page of a container, which has its name and its host."""
    connection = http.client.HTTPConnection(address, PORT, timeout=LIMIT)
    try:
        connection.request("GET", "/")
        return connection.getresponse().read().decode().strip()
    except OSError as error:
        return f"no answer ({error})"
    finally:
        connection.close()


def container_differences(own, everyone, all_names):
    """Asks for all names and pages. The caller is in the network of the container with the connections `own`."""
    lines = []
    for network in sorted(each.network for each in own):
        what = f"{own[0].name} on {own[0].host}, in {network}"
        others = [each for each in everyone if each.network == network]
        for name in sorted(all_names.union(*(each.names for each in others))):
            wanted = {each.address for each in others if name in each.names}
            try:
                lines += compare(f"{what}, the name {name}", wanted, resolve(f"{name}.{network}"))
            except OSError as error:
                lines.append(f"{what}, the name {name}: {error}")
        for other, address in [(other, address) for other in others for address in (other.address, other.ipv6) if address]:
            answer = page(address)
            if answer != f"{other.name} on {other.host}":
                lines.append(f"{what}: {address} is {other.name} on {other.host}, and its page is '{answer}'")
    return lines
