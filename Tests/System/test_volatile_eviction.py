"""The policy volatile-s3fifo on three nodes."""

import os

from harness import Connection, call, wait_until


def test_a_queue_and_locks_survive_eviction_and_a_restart(new_cluster):
    cluster = new_cluster("--max-memory", "16m", "--eviction", "volatile-s3fifo", persistent=True)
    first, _, third = cluster.start(3)
    jobs = [os.urandom(500) for _ in range(300)]

    def write(numbers):
        with Connection(first.resp) as client:
            for n in numbers:
                client.call("RPUSH", "queue", jobs[n])
                client.call("SET", f"lock:{n}", n, "NX")
                cache = [("SET", f"c:{n}:{i}", os.urandom(8000), "EX", 9999) for i in range(16)]
                assert set(client.pipeline(cache)) == {b"OK"}

    call(first.resp, "SET", "c:0:0", "an older version without an expiry")
    write(range(150))
    cluster.await_sync()
    third.kill()
    wait_until("the failure is known", lambda: first.metrics()['members{state="alive"}'] == 2)
    write(range(150, 300))
    cluster.launch(third)
    cluster.await_members()
    cluster.await_sync()
    with Connection(third.resp) as client:
        assert client.call("LRANGE", "queue", 0, -1) == jobs
        assert all(client.call("GET", f"lock:{n}") == b"%d" % n for n in range(300))
        assert client.call("GET", "c:0:0") is None


def test_a_node_leaves_a_full_cache_without_losing_other_keys(new_cluster):
    first, *_, last = new_cluster("--max-memory", "16m", "--eviction", "volatile-s3fifo").start(4)
    kept = {f"kept:{n}": os.urandom(8000) for n in range(500)}
    with Connection(first.resp) as client:
        for key, value in kept.items():
            cache = [("SET", f"{key}:{i}", os.urandom(8000), "EX", 9999) for i in range(5)]
            assert set(client.pipeline([("SET", key, value), *cache])) == {b"OK"}
        first.require("leave", last.name)
        assert [key for key, value in kept.items() if client.call("GET", key) != value] == []
