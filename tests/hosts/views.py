"""What containers see of their networks: their interfaces, the answers to their questions, and whom they reach.

Nothing here depends on the driver of a network. An address is shown as CONTAINER@NETWORK, so the views of two sets of hosts can be
compared although their containers have different addresses.
"""

import contextlib
import ipaddress
import json
import select
import socket
import struct
import subprocess
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from hosts import Host, in_network

RESOLVER = ("127.0.0.11", 53)  # that of every container in a network
PORT = 9999
SO_RCVBUFFORCE = 33
ANSWER_LIMIT = 0.6  # seconds for the next answer of the resolver
QUIET = 0.1  # no more packets are expected after this many seconds without one
OUTSIDE_NAME, OUTSIDE_ADDRESS = "outside.test", "192.0.2.80"
TYPES = {"A": 1, "PTR": 12, "AAAA": 28}
CODES = {0: "no records", 2: "failure", 3: "NXDOMAIN", 5: "REFUSED"}

View = dict[str, str]  # what was tried, and its result


@dataclass(frozen=True)
class Container:
    """A running container, as its Engine reports it."""

    host: Host
    name: str
    short_id: str
    sandbox: Path
    addresses: dict[str, str]  # by network; an IPv6 address has "/6" after the network


def running(host: Host) -> Iterator[Container]:
    for found in host.containers():
        settings, addresses = found["NetworkSettings"], {}
        for network, end in settings["Networks"].items():
            addresses |= {network: end["IPAddress"], f"{network}/6": end["GlobalIPv6Address"]}
        sandbox = host.file(f"/proc/{found['State']['Pid']}/ns/net")
        addresses = {network: address for network, address in addresses.items() if address}
        yield Container(host, found["Name"].strip("/"), found["Id"][:12], sandbox, addresses)


class World:
    """The running containers of some hosts at one moment."""

    def __init__(self, hosts: Iterable[Host], outside: str) -> None:
        self.containers = [container for host in hosts for container in running(host)]
        self.outside = outside
        self.labels = {address: f"{container.name}@{network}"
                       for container in self.containers for network, address in container.addresses.items()}

    def label(self, address: str) -> str:
        address = address.removeprefix("::ffff:")
        return self.labels.get(address, address)

    def forget_ipv6_neighbours(self) -> None:
        for each in self.containers:
            if any(":" in address for address in each.addresses.values()):
                subprocess.run(["nsenter", f"--net={each.sandbox}", "ip", "-6", "neighbour", "flush", "all"], check=True)

    def view(self, observers: set[str], names: list[str]) -> View:
        """What the containers with the names `observers` see. They ask for `names`, and for all ids and addresses."""
        chosen = [container for container in self.containers if container.name in observers]

        def look(container: Container) -> View:
            found = in_network(container.sandbox, lambda: self.interfaces(container) | self.answers(names))
            return {f"{container.name}: {what}": result for what, result in found.items()}

        with ThreadPoolExecutor(len(chosen) + 1) as pool:
            views = [*pool.map(look, chosen), self.reached(chosen)]
        return {what: result for view in views for what, result in view.items()}

    def interfaces(self, container: Container) -> View:
        """The interfaces of this thread's namespace. That to `docker_gwbridge` only stands for the way to the outside."""
        gateway = []
        with contextlib.suppress(OSError):  # the Engine creates it with the first container that needs it
            ends = container.host.docker("GET", "/networks/docker_gwbridge")["Containers"].values()
            gateway = [end["MacAddress"] for end in ends]
        links = json.loads(subprocess.run(["ip", "-j", "address", "show", "type", "veth"], capture_output=True).stdout or "[]")
        links = [link for link in links if "address" in link and link["address"] not in gateway]
        view = {"interfaces": str(len(links))}
        for link in links:
            for address in link["addr_info"]:
                if address["scope"] == "global":
                    view[f"MTU of {self.label(address['local'])}"] = str(link["mtu"])
        return view

    def answers(self, names: list[str]) -> View:
        """The answers of the resolver in this thread's namespace."""
        kinds = ["A", "AAAA"] if any(":" in address for address in self.labels) else ["A"]
        questions = {f"{kind} {name}": (kind, name) for name in names for kind in kinds}
        questions |= {f"A id of {each.name}": ("A", each.short_id) for each in self.containers}
        questions |= {f"PTR {label}": ("PTR", ipaddress.ip_address(address).reverse_pointer)
                      for address, label in self.labels.items()}
        # Without a way to the outside, some Engines answer SERVFAIL and others not at all.
        view, waiting = dict.fromkeys(questions, CODES[2]), dict(enumerate(questions))
        with socket.socket(type=socket.SOCK_DGRAM) as client, contextlib.suppress(OSError):
            client.settimeout(ANSWER_LIMIT)
            for number, (kind, name) in enumerate(questions.values()):
                header = struct.pack("!6H", number, 0x0100, 1, 0, 0, 0)
                client.sendto(header + encode_name(name) + struct.pack("!2H", TYPES[kind], 1), RESOLVER)
            while waiting:
                answer = client.recv(4096)
                what, code = waiting.pop(int.from_bytes(answer[:2], "big")), answer[3] & 15
                view[what] = " ".join(sorted(map(self.label, records(answer)))) or CODES.get(code, f"code {code}")
        return view

    def reached(self, observers: list[Container]) -> View:
        """Each observer sends a datagram to each address, and whoever gets one sends it back."""
        view = {}
        with contextlib.ExitStack() as stack:
            owners = {stack.enter_context(in_network(each.sandbox, listen)): each for each in self.containers}
            for sender, observer in owners.items():
                for address, label in self.targets(observer).items() if observer in observers else ():
                    what = f"{observer.name}: datagram to {label}"
                    view[what] = "lost"
                    with contextlib.suppress(OSError):  # there is no route
                        sender.sendto(what.encode(), (address if ":" in address else f"::ffff:{address}", PORT))
            while ready := select.select(list(owners), [], [], QUIET)[0]:
                for receiver in ready:
                    data, source = receiver.recvfrom(200)
                    what = data.decode()
                    if what.startswith(f"{owners[receiver].name}:"):
                        view[what] = view.get(what, "").removeprefix("lost") + "answered"
                        continue
                    view[what] = f"reaches {owners[receiver].name} from {self.label(source[0])}; "
                    with contextlib.suppress(OSError):
                        receiver.sendto(data, source)
        return view

    def targets(self, observer: Container) -> dict[str, str]:
        """Engines before 27 don't keep networks apart in IPv6, so only the observer's own count there."""
        others = {address: self.labels[address] for each in self.containers if each != observer
                  for network, address in each.addresses.items() if ":" not in address or network in observer.addresses}
        return others | {self.outside: "the outside"}


def listen() -> socket.socket:
    listener = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    listener.bind(("::", PORT))
    return listener


def encode_name(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


def decode_name(message: bytes, at: int) -> tuple[str, int]:
    """Returns the name that begins at `at`, and where it ends."""
    if message[at] == 0:
        return "", at + 1
    if message[at] >= 0xC0:
        return decode_name(message, int.from_bytes(message[at:at + 2], "big") & 0x3FFF)[0], at + 2
    end = at + 1 + message[at]
    rest, after = decode_name(message, end)
    return f"{message[at + 1:end].decode()}.{rest}", after


def records(answer: bytes) -> Iterator[str]:
    """The addresses or names in an answer."""
    at = decode_name(answer, 12)[1] + 4
    for _ in range(int.from_bytes(answer[6:8], "big")):
        at = decode_name(answer, at)[1] + 10
        kind, _, _, length = struct.unpack("!2HIH", answer[at - 10:at])
        yield decode_name(answer, at)[0] if kind == TYPES["PTR"] else str(ipaddress.ip_address(answer[at:at + length]))
        at += length


def be_outside(address: str) -> None:
    """Plays the world outside of the hosts: a resolver that knows one name, and a server that sends datagrams back."""
    resolver, echo = socket.socket(type=socket.SOCK_DGRAM), socket.socket(type=socket.SOCK_DGRAM)
    resolver.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 8 << 20)  # all containers ask at once
    resolver.bind((address, 53))
    echo.bind((address, PORT))
    while True:
        for server in select.select([resolver, echo], [], [])[0]:
            data, client = server.recvfrom(4096)
            server.sendto(resolve(data) if server is resolver else data, client)


def resolve(question: bytes) -> bytes:
    name, end = decode_name(question, 12)
    is_known = name == f"{OUTSIDE_NAME}."
    has_record = is_known and question[end:end + 2] == b"\0\1"
    record = struct.pack("!3HIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(OUTSIDE_ADDRESS) if has_record else b""
    header = question[:2] + struct.pack("!5H", 0x8180 if is_known else 0x8183, 1, has_record, 0, 0)
    return header + question[12:end + 4] + record
