"""Runs kazoo's lock, election and barrier while the server of one client dies.

The argument lists the servers. The caller kills the first one when asked, and then sends a line.
"""

import queue
import sys
import threading
import time

from kazoo.client import KazooClient

LIMIT = 90
RETRY = {"max_tries": -1, "max_delay": 1}


def connect(hosts):
    client = KazooClient(hosts, timeout=40, randomize_hosts=False, connection_retry=RETRY, command_retry=RETRY)
    client.start(LIMIT)
    return client


def until(what, condition):
    deadline = time.monotonic() + LIMIT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.05)


def background(function, *arguments):
    """Returns a queue that receives the function's result."""
    result = queue.Queue()
    threading.Thread(target=lambda: result.put(function(*arguments)), daemon=True).start()
    return result


def lead(name, resign):
    leaders.put(name)
    resign.wait()


def pass_barrier(client):
    """kazoo drops its watches with the connection, so a waiting client has to look again."""
    while not client.retry(client.Barrier("/barrier").wait, 1):
        pass
    return True


servers = sys.argv[1].split(",")
ann, bob = connect(servers), connect(servers[::-1])
sessions = (ann.client_id, bob.client_id)
states = queue.Queue()
ann.add_listener(states.put)
assert ann.server_version()[:2] == (3, 8)

# Ann, whose server dies, holds the lock and waits in the election. Bob does the opposite.
lock = ann.Lock("/lock", "ann")
assert lock.acquire(timeout=LIMIT)
bob_has_lock = background(bob.Lock("/lock", "bob").acquire)
until("Bob waits for the lock", lambda: lock.contenders() == ["ann", "bob"])

leaders, bob_resigns = queue.Queue(), threading.Event()
election = bob.Election("/election", "bob")
background(election.run, lead, "bob", bob_resigns)
assert leaders.get(timeout=LIMIT) == "bob"
background(ann.Election("/election", "ann").run, lead, "ann", threading.Event())
until("Ann is a candidate", lambda: election.contenders() == ["bob", "ann"])

ann.Barrier("/barrier").create()
passed = [background(pass_barrier, client) for client in (ann, bob)]

input("kill the first server\n")

assert [states.get(timeout=LIMIT), states.get(timeout=LIMIT)] == ["SUSPENDED", "CONNECTED"]
assert ann.retry(lock.contenders) == ["ann", "bob"]
assert bob.retry(election.contenders) == ["bob", "ann"]
assert (ann.client_id, bob.client_id) == sessions
assert all(result.empty() for result in [bob_has_lock, leaders, *passed])

assert bob.Barrier("/barrier").remove()
assert all(result.get(timeout=LIMIT) for result in passed)

bob_resigns.set()
assert leaders.get(timeout=LIMIT) == "ann"

# The end of a session releases its lock.
ann.stop()
assert bob_has_lock.get(timeout=LIMIT)
assert election.contenders() == []
bob.stop()
print("all recipes work")
