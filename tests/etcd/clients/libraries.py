"""libraries.py HOST: the common calls of three Python libraries, against an empty etcd with the v2 API."""

import io
import sys
import unittest

import etcd
import etcd3
import etcd3gw

HOST = sys.argv[1]


class Grpc(unittest.TestCase):
    def setUp(self):
        self.client = etcd3.client(HOST, timeout=60)

    def test_keys_and_transactions(self):
        client = self.client
        client.put("/keys/a", "1")
        self.assertEqual(client.put("/keys/a", "2", prev_kv=True).prev_kv.value, b"1")
        self.assertFalse(client.replace("/keys/a", "1", "3"))
        self.assertTrue(client.put_if_not_exists("/keys/b", "4"))
        self.assertEqual([value for value, _ in client.get_prefix("/keys/", sort_order="descend")], [b"4", b"2"])
        steps = client.transactions
        succeeded, responses = client.transaction([steps.version("/keys/a") > 1], [steps.get("/keys/b")], [])
        self.assertEqual((succeeded, responses[0][0][0]), (True, b"4"))
        self.assertEqual(client.delete_prefix("/keys/").deleted, 2)

    def test_a_watch_sees_a_lease_end(self):
        events, cancel = self.client.watch_prefix("/leased/")
        lease = self.client.lease(600)
        self.client.put("/leased/a", "1", lease=lease)
        self.assertEqual((lease.refresh()[0].TTL, lease.granted_ttl, list(lease.keys)), (600, 600, [b"/leased/a"]))
        lease.revoke()
        self.assertEqual(next(events).value, b"1")
        self.assertIsInstance(next(events), etcd3.events.DeleteEvent)
        cancel()

    def test_a_watch_reports_a_compaction(self):
        revisions = [self.client.put("/compacted", "1").header.revision for _ in range(2)]
        self.client.compact(revisions[1], physical=True)
        with self.assertRaises(etcd3.exceptions.RevisionCompactedError):
            next(self.client.watch("/compacted", start_revision=revisions[0])[0])

    def test_lock(self):
        with self.client.lock("one") as lock:
            self.assertTrue(lock.is_acquired())
        self.assertFalse(lock.is_acquired())

    def test_maintenance(self):
        members = list(self.client.members)
        self.assertIn([f"http://{HOST}:2379"], [list(member.client_urls) for member in members])
        self.assertIn(self.client.status().leader.id, [member.id for member in members])
        self.assertEqual(list(self.client.list_alarms()), [])
        self.client.defragment()
        self.client.put("/saved", "in the snapshot")
        file = io.BytesIO()
        self.client.snapshot(file)
        self.assertTrue(b"in the snapshot" in file.getvalue())


class Gateway(unittest.TestCase):
    def setUp(self):
        self.client = etcd3gw.Etcd3Client(HOST, api_path="/v3/", timeout=60)

    def test_keys_and_transactions(self):
        client = self.client
        self.assertEqual([client.create("/json/a", "1") for _ in range(2)], [True, False])
        self.assertTrue(client.replace("/json/a", "1", "2"))
        client.put("/json/b", "3")
        self.assertEqual([value for value, _ in client.get_prefix("/json/", sort_order="descend")], [b"3", b"2"])
        self.assertEqual([client.delete_prefix("/json/") for _ in range(2)], [True, False])

    def test_a_watch_sees_a_lease_end(self):
        events, cancel = self.client.watch_prefix("/json-leased/")
        self.addCleanup(cancel)
        lease = self.client.lease(600)
        self.client.put("/json-leased/a", "1", lease=lease)
        self.assertEqual((lease.refresh(), lease.keys()), (600, [b"/json-leased/a"]))
        lease.revoke()
        self.assertEqual(next(events)["kv"]["value"], b"1")
        self.assertEqual(next(events)["type"], "DELETE")

    def test_a_watch_parses_each_chunk_as_one_message(self):
        events, cancel = self.client.watch("/json-burst")
        self.addCleanup(cancel)
        values = [b"%d" % number * 10 ** (number % 3) for number in range(12)]
        for value in values:
            self.client.put("/json-burst", value)
        self.assertTrue([next(events)["kv"]["value"] for _ in values] == values)

    def test_lock(self):
        with self.client.lock("two") as lock:
            self.assertTrue(lock.is_acquired())
            self.assertFalse(self.client.lock("two").acquire())
        self.assertFalse(lock.is_acquired())

    def test_members(self):
        self.assertIn(self.client.status()["leader"], [member["ID"] for member in self.client.members()])


class V2(unittest.TestCase):
    def setUp(self):
        self.client = etcd.Client(HOST, 2379)

    def test_keys_and_waits(self):
        client = self.client
        first = client.write("/tree/a", "1", prevExist=False)
        self.assertRaises(etcd.EtcdAlreadyExist, client.write, "/tree/a", "1", prevExist=False)
        self.assertRaises(etcd.EtcdCompareFailed, client.test_and_set, "/tree/a", "2", "0")
        last = client.write("/tree/a", "2", prevIndex=first.modifiedIndex, ttl=1)
        self.assertEqual(client.watch("/tree", index=first.modifiedIndex + 1, recursive=True).value, "2")
        self.assertEqual(client.watch("/tree/a", index=last.modifiedIndex + 1).action, "expire")
        self.assertRaises(etcd.EtcdKeyNotFound, client.read, "/tree/a")

    def test_lock(self):
        with etcd.Lock(self.client, "three"):
            self.assertFalse(etcd.Lock(self.client, "three").acquire(blocking=False))

    def test_members(self):
        self.assertIn(f"http://{HOST}:2379", self.client.machines)
        self.assertIn(self.client.leader["id"], self.client.members)


unittest.main(argv=sys.argv[:1], verbosity=2, warnings="ignore")
