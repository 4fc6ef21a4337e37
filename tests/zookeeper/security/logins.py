"""Logs in with kazoo and pure-sasl. A node of one user is closed to the other."""

import sys

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import CREATOR_ALL_ACL


def login(user, password):
    options = {"mechanism": "DIGEST-MD5", "username": user, "password": password}
    client = KazooClient(sys.argv[1], timeout=40, sasl_options=options)
    client.start(60)
    return client


bob = login("bob", "pässword")
bob.create("/bob", b"data", acl=CREATOR_ALL_ACL)
print(*bob.get_acls("/bob")[0][0].id)
for client in bob, login("eve", "other"), login("admin", "mighty"):
    try:
        print(client.get("/bob")[0].decode())
    except NoAuthError:
        print("refused")
