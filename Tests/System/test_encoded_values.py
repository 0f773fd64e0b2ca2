"""Compressed, escaped and unreadable values on three nodes."""

import base64
import gzip
import json
import lzma
import subprocess
import zlib

import pytest

from harness import Connection, call, wait_until
from noisy_clients import NoisyClient, http_get

LINE = "to Zoë <zoe@example.org>"
TEXT = f"{'an order at example.org, ' * 20}\n{LINE}\n".encode()
STRINGS = {
    "base64": base64.b64encode(TEXT),
    "escaped": json.dumps({"line": LINE}),
    "gzip": gzip.compress(TEXT),
    "plain": TEXT,
    "zlib": b"\0\x11header" + zlib.compress(TEXT),
}
MATCHES = sorted([*STRINGS, "list"])


@pytest.fixture
def node(new_cluster):
    cluster = new_cluster()
    first, second, _ = cluster.start(3)
    for key, value in {**STRINGS, "visits:Zoë": zlib.compress(b"three")}.items():
        call(first.resp, "SET", key, value)
    body = base64.b64encode(zlib.compress(TEXT)).decode()
    call(first.resp, "RPUSH", "list", "first", json.dumps({"body": body}))
    cluster.await_sync()
    return second


def http_grep(node, parameters):
    return list(map(json.loads, node.get(f"/v1/grep?pattern=Zo%C3%AB&{parameters}").splitlines()))


def test_encoded_values_are_found_and_shown(node):
    for level in "one", "quorum":
        assert node.require("grep", "-l", "Zoë", "--consistency", level).split() == MATCHES
    assert node.require("grep", "-l", "Zoë", "--raw").split() == ["plain"]
    assert node.require("grep", "-l", "Zoë", "--keys").split() == ["visits:Zoë"]
    assert node.require("get", "--decode", "zlib").splitlines()[1] == LINE
    assert node.get("/v1/keys/zlib?decode=true") == TEXT.decode()
    hit, summary = http_grep(node, "prefix=zlib")
    assert (hit["line"], hit["text"], hit["encodings"]) == (2, LINE, ["zlib"])
    assert summary["complete"]


def test_an_unreadable_value_is_reported_and_does_not_stop_a_deletion(node):
    call(node.resp, "SET", "archive", lzma.compress(TEXT))
    node.require("await-sync")
    for level in "one", "quorum":
        assert node.run("grep", "absent", "--consistency", level)[0] == 3
        *hits, summary = http_grep(node, f"files&consistency={level}")
        assert [hit["key"] for hit in hits] == MATCHES
        assert (summary["complete"], summary["unreadable_values"]) == (False, 1)
    assert "archive" in node.run("grep", "--unreadable")[1]

    code, output = node.run("grep", "Zoë", "--delete", "--yes")
    assert code == 3 and "archive" in output
    assert node.require("keys").split() == ["archive", "list", "visits:Zoë"]
    assert call(node.resp, "LRANGE", "list", 0, -1) == [b"first"]
    node.require("grep", "Zoë", "--keys", "--delete", "--yes")
    assert node.require("keys", "--consistency", "quorum").split() == ["archive", "list"]


def test_names_and_unreadable_values_outside_a_users_keys_stay_hidden(node):
    for key in "archive", "visits:archive":
        call(node.resp, "SET", key, lzma.compress(TEXT))
    call(node.resp, "ACL", "SETUSER", "guest", "on", ">password", "%R~visits:*", "+@read")
    node.require("await-sync")
    with Connection(node.resp) as guest:
        guest.call("AUTH", "guest", "password")
        assert guest.call("GREP", "archive", "KEYNAMES", "FILES")[0] == [b"visits:archive"]
        assert guest.call("GREP", "", "UNREADABLE")[0] == [b"visits:archive"]
        hits, summary = guest.call("GREP", "example.org")
        assert (hits, summary[summary.index(b"unreadable_values") + 1]) == ([], 1)


def test_decoded_reads_wait_while_unread_ones_fill_the_budget(node):
    size, target = 16_000_000, "/v1/keys/large?decode=true"
    call(node.resp, "SET", "large", zlib.compress(b" " * size))
    with NoisyClient(node) as client:
        client.stall(2 * int(node.metrics()["client_memory_limit_bytes"]) // size, http_get(target))
        wait_until("a read waits", lambda: node.metrics()["client_memory_delays_total"])
        assert node.get("/v1/keys/zlib?decode=true") == TEXT.decode()
        assert len(node.get(target)) == size


def test_marked_elements_are_searched_and_stay_as_they_are(node):
    record = json.dumps({"to": "Åsa", "score": float("nan")}, ensure_ascii=False)
    for encoding in "utf-8", "utf-16-le", "utf-16-be":
        value = ("\ufeff" + record).encode(encoding)
        call(node.resp, "SET", "m:string", value)
        call(node.resp, "DEL", "m:list", "m:set", "m:sorted", "m:stream")
        call(node.resp, "RPUSH", "m:list", "first", value)
        call(node.resp, "SADD", "m:set", value)
        call(node.resp, "ZADD", "m:sorted", 1, value)
        call(node.resp, "XADD", "m:stream", "*", "data", value)
        for words in [r'(^|\t)\{"to": "Åsa'], ["--json-path", '$..to == "Åsa"']:
            assert node.require("grep", "-l", "--prefix", "m:", *words).split() == [
                "m:list", "m:set", "m:sorted", "m:stream", "m:string"]
        assert node.require("get", "--decode", "m:string") == record
        assert call(node.resp, "STRLEN", "m:string") == len(value)
        status, *_, problem = node.request(
            "PUT", "/v1/keys/json", value, {"content-type": "application/json"})
        assert status == 422 and "byte order mark" in str(problem)


@pytest.mark.parametrize("words", [["--not", "ada@"], ["-v", "ada@"]])
def test_a_negation_deletes_nothing_that_it_could_not_read(node, words):
    wide = "ada@example.org".encode("utf-16-le")
    call(node.resp, "MSET", "n:wide", wide, "n:text", "bob@example.org")
    call(node.resp, "RPUSH", "n:list", wide)
    call(node.resp, "HSET", "n:hash", "name", "bob", "data", wide)
    done = subprocess.run(node.cli("grep", "--prefix", "n:", *words, "--delete", "--yes"),
                          capture_output=True, text=True, timeout=60)
    assert "not recognized: 3 " in done.stderr
    assert node.require("keys", "--prefix", "n:").split() == ["n:hash", "n:list", "n:wide"]
