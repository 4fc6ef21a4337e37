"""The test hosts of `engines`, for scripts in Python: their Docker Engines, agents and network namespaces.

All of it is used from outside the hosts. A request to an Engine is one to its socket, and a thread can enter the network of a
container. So a step costs no process, and many can run at once on few processors.
"""

import contextlib
import ctypes
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

ENGINES = Path(__file__).with_name("engines")
LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_NEWNET = 0x40000000


BEGAN = time.monotonic()


def say(text):
    """Prints a line with the time since the start."""
    print(f"{time.monotonic() - BEGAN:8.1f} s  {text}", flush=True)


def deadline(limit):
    """The seconds for something that takes at most `limit` on a quiet machine. `common` has the same rule for bash."""
    return limit if os.environ.get("PORTOLAN_BENCHMARK") else limit * 2 + 15


def until(limit, work):
    """Returns the result of `work` as soon as it succeeds."""
    limit = deadline(limit)
    end = time.monotonic() + limit
    while True:
        try:
            return work()
        except OSError as error:
            if time.monotonic() > end:
                sys.exit(f"FAILED: not within {limit} s: {error}")
            time.sleep(0.1)


def engines(*arguments):
    """Runs the script `engines`, and returns what it prints."""
    done = subprocess.run([ENGINES, *map(str, arguments)], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        raise OSError(f"engines {' '.join(map(str, arguments))}: {done.stderr.strip()}")
    return done.stdout


def in_network(path, work):
    """Returns the result of `work`, which is called in the network namespace `path`."""
    result = []

    def enter():
        try:
            with open(path) as file:
                if LIBC.setns(file.fileno(), CLONE_NEWNET):
                    raise OSError(ctypes.get_errno(), f"cannot enter {path}")
            result.append((work(), None))
        except Exception as error:  # the caller gets it
            result.append((None, error))

    # The thread ends with its work, so no other work runs in the namespace by mistake.
    thread = threading.Thread(target=enter)
    thread.start()
    thread.join()
    value, error = result[0]
    if error:
        raise error
    return value


@contextlib.contextmanager
def hosts_folder():
    """The folder of the hosts, which are removed at the end. After a failure, they stay if the user has chosen the folder."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by a signal"))  # `timeout` sends it
    is_chosen = "HOSTS" in os.environ
    with tempfile.TemporaryDirectory() as folder:
        hosts = Path(os.environ.setdefault("HOSTS", f"{folder}/hosts"))
        has_failed = True
        try:
            yield hosts
            has_failed = False
        finally:
            signal.signal(signal.SIGTERM, signal.SIG_IGN)  # hosts that are only half removed are hard to find
            if not (is_chosen and has_failed):
                engines("down")
            if not is_chosen:
                del os.environ["HOSTS"]


class Connection(http.client.HTTPConnection):
    """HTTP over a Unix socket."""

    def __init__(self, path, limit):
        super().__init__("localhost", timeout=limit)
        self.path = str(path)

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self.path)


class Host:
    def __init__(self, name, folder):
        self.name, self.folder = name, Path(folder) / name
        self.address = engines("address", name).strip()

    def process(self):
        """The host's first process, as this machine numbers it."""
        return (self.folder / "pid").read_text().strip()

    def file(self, path):
        """The name under which this machine finds a file of the host, such as a namespace in /run."""
        return Path(f"/proc/{self.process()}/root{path}")

    def run(self, *command):
        return engines("run", self.name, "--", *command)

    def docker(self, method, path, body=None, limit=10):
        """Asks the Engine. Raises `TimeoutError` if the answer takes longer than `limit` seconds."""
        with contextlib.closing(Connection(self.folder / "docker.sock", limit)) as connection:
            data = None if body is None else json.dumps(body)
            connection.request(method, path, data, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            text = answer.read()
        found = json.loads(text) if text.startswith((b"{", b"[")) else None
        if answer.status >= 400:
            raise OSError(found["message"] if found else f"status {answer.status}")
        return found

    def containers(self):
        """All running containers, as the Engine describes them."""
        return [self.docker("GET", f"/containers/{one['Id']}/json") for one in self.docker("GET", "/containers/json")]

    def kill_agent(self):
        """Ends the agent. It starts again as soon as `release_agent` is called."""
        (self.folder / "hold").touch()
        with contextlib.suppress(OSError):  # it may have ended
            self.run("kill", "-KILL", (self.folder / "agent.pid").read_text().strip())

    def release_agent(self):
        (self.folder / "hold").unlink(missing_ok=True)

    def kill_engine(self, signal="KILL"):
        """Ends the Engine, which starts again by itself."""
        with contextlib.suppress(OSError):
            self.run("sh", "-c", f"kill -{signal} $(cat /run/docker.pid)")


def start_command(program, options=""):
    """The command of `engines up --before` that runs an agent with Docker, again whenever it has ended. The first three hosts
    are the servers."""
    return f"""
        case $HOST in h1 | h2 | h3) role='-server -bootstrap-expect=3' ;; *) role= ;; esac
        address=$(ip -4 -o addr show eth0 | sed 's/.*inet \\([0-9.]*\\).*/\\1/')
        while :; do
            while [ -e "$FOLDER/hold" ]; do sleep 0.05; done
            '{program}' agent $role -docker -node="$HOST" -bind="$address" -client=127.0.0.1 \\
                -retry-join="${{address%.*}}.1" -retry-join="${{address%.*}}.2" -data-dir="$FOLDER/agent" {options} \\
                >>"$FOLDER/agent.log" 2>&1 &
            echo $! >"$FOLDER/agent.pid"
            wait $! || sleep 0.05
        done &"""
