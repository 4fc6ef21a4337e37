"""Uses kazoo over TLS. It would find a second frame in one record only with the reply to its next ping."""

import logging
import sys
import threading

from kazoo.client import KazooClient
from kazoo.exceptions import SystemZookeeperError

pings = []
counter = logging.Handler()
counter.emit = lambda record: "Received Ping" in record.getMessage() and pings.append(record)
logger = logging.Logger("kazoo", level=1)
logger.addHandler(counter)

client = KazooClient(sys.argv[1], timeout=40, use_ssl=True, verify_certs=False, logger=logger)
client.start(60)
client.create("/a", b"")
changed = threading.Event()
client.get("/a", watch=lambda event: changed.set())
client.set("/a", b"data")
for reply in [client.get_async("/a") for _ in range(20)]:
    reply.get()
print("pings", len(pings))
print("events", int(changed.wait(60)))

try:
    client.create_async("/large", bytes(200_000)).get(timeout=60)
except SystemZookeeperError:
    print("refused")
print(client.get("/a")[0].decode())
