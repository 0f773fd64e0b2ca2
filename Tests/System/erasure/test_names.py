"""Names that are personal data, in the files of three nodes after an erasure."""

import json
import pathlib
import subprocess

from harness import Connection, call, wait_until

ADDRESS = b"ada@example.org"


def files_with_address(node):
    while True:
        try:
            return [path.name for path in pathlib.Path(node.data).rglob("*") if path.is_file()
                    for data in [path.read_bytes()]
                    if ADDRESS in data or ADDRESS.hex().encode() in data]
        except FileNotFoundError:
            continue  # A checkpoint has replaced or deleted the file.


def find(node):
    done = subprocess.run(node.cli("grep", "-F", ADDRESS.decode(), "--keys", "-l"),
                          capture_output=True, timeout=60)
    return done.returncode, done.stdout.splitlines()


def test_no_name_stays_in_the_files_after_a_compaction(new_cluster):
    cluster = new_cluster(persistent=True)
    first, second, _ = nodes = cluster.start(3)
    call(first.resp, "MSET", "user:ada@example.org", 1, "user:bob@example.org", 2)
    call(first.resp, "INCR", "visits:ada@example.org")
    call(first.resp, "SET", "code:ada@example.org", 1, "PX", 1)
    call(first.resp, "RPUSH", "cart:ada@example.org", *["x" * 1000] * 300)
    pathlib.Path("ada@example.org.json").write_text('{"id":1}\n')
    first.require("import", "ada@example.org.json", "--key", "id", "--prefix", "row:")
    with subprocess.Popen([*first.cli("lock", "export:ada@example.org"), "--", "cat"],
                          stdin=subprocess.PIPE) as holder:
        wait_until("the lease is held", lambda: "export:" in first.require("leases"))
        code, names = find(second)
        assert code == 0 and [name.split(b":")[-2] for name in names] == [
            b"cart", b"user", b"visits", b"export"]
        code, _ = first.run("grep", "-F", ADDRESS.decode(), "--keys", "--delete", "--yes")
        assert code == 3
        assert json.loads(first.require("leases", "--json"))["state"] == "held"
    assert holder.returncode == 0 and find(second) == (1, [])
    assert all(map(files_with_address, nodes))

    assert "3 of 3 nodes" in second.require("compact")
    assert [files_with_address(node) for node in nodes] == [[], [], []]
    assert call(first.resp, "EXISTS", "user:bob@example.org", "row:1") == 2


def test_no_consumer_user_rule_or_ingest_error_stays_in_the_files(new_cluster):
    cluster = new_cluster(persistent=True)
    first, second, _ = nodes = cluster.start(3)
    address = ADDRESS.decode()
    with Connection(first.resp) as client:
        client.pipeline([("XADD", "mail", "*", "to", f"bob{number}") for number in range(1000)])
    for group, consumer in ("senders", address), (f"feed:{address}", "reader"):
        call(first.resp, "XGROUP", "CREATE", "mail", group, 0)
        call(first.resp, "XREADGROUP", "GROUP", group, consumer, "STREAMS", "mail", ">")
    call(first.resp, "ACL", "SETUSER", address)
    first.require("rule", "set", f"{address}/", "--ttl", "1h")
    reply = first.request("POST", "/v1/ingest?format=csv&numeric=age", f"age\n30\n{address}\n",
                          {"Idempotency-Key": "once"})
    assert reply[0] == 200 and ADDRESS in reply[2]

    assert second.require("grep", "-F", address).count(address) == 2
    assert address in second.require("user", "list") and address in second.require("rule", "list")
    code, output = first.run("grep", "-F", address, "--delete", "--yes")
    assert code == 3 and "key mail: the name of a consumer group or consumer" in output
    pending = [entry[0] for entry in call(first.resp, "XRANGE", "mail", "-", "+")]
    call(first.resp, "XCLAIM", "mail", "senders", "other", 0, *pending, "JUSTID")
    call(first.resp, "XGROUP", "DELCONSUMER", "mail", "senders", address)
    call(first.resp, "XGROUP", "DESTROY", "mail", f"feed:{address}")
    first.require("user", "remove", address)
    first.require("rule", "delete", f"{address}/")
    assert second.run("grep", "-F", address)[0] == 1

    assert "3 of 3 nodes" in second.require("compact")
    assert [files_with_address(node) for node in nodes] == [[], [], []]
    assert call(first.resp, "XPENDING", "mail", "senders")[0] == 1000
