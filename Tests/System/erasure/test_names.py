"""Names that are personal data, in the files of three nodes after an erasure."""

import json
import pathlib
import subprocess

from harness import call, wait_until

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
