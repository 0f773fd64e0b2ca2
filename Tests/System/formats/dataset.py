"""The keys of a recording. Only the recorder uses this module, so a release may add to it."""

import json

from harness import Connection, wait_until

from .observations import replies

YEAR_2200 = 7_258_118_400_000
ORDERS = [f"order/{number:03}" for number in range(150)]
# With elements of 500 bytes, the larger collections exceed the 80 KB at which chunks begin.
SIZES = {"small": 3, "chunked": 200}
READS = [
    "GET text", "GET binary", "GET empty", "GET large", "GET counter", "GET overwritten",
    "GET json", "PEXPIRETIME expiring", "PEXPIRETIME hash:chunked", "EXISTS deleted doomed/1",
    "MGET first second", "PFCOUNT visitors", "GEOHASH cities Oslo", "KEYS *:*",
    f"MGET {' '.join(ORDERS)}",
    *(read.format(size) for size in SIZES for read in [
        "HGETALL hash:{}", "HGET hash:{} 2", "LRANGE list:{} 0 -1", "SMEMBERS set:{}",
        f"SISMEMBER set:{{}} {2:x<500}", "ZRANGE zset:{} 0 -1 WITHSCORES",
        f"ZSCORE zset:{{}} {2:x<500}", "XRANGE stream:{} - +", "XPENDING stream:{} readers"]),
    "SELECT 1", "GET elsewhere",
]


def collections(size):
    elements = [f"{number:x<500}" for number in range(SIZES[size])]
    numbered = [part for pair in enumerate(elements) for part in pair]
    yield "HSET", f"hash:{size}", *numbered
    yield "RPUSH", f"list:{size}", *elements
    yield "SADD", f"set:{size}", *elements
    yield "ZADD", f"zset:{size}", *numbered
    for start in range(0, len(numbered), 50):
        yield "XADD", f"stream:{size}", f"{start}-1", *numbered[start:start + 50]
    yield "XGROUP", "CREATE", f"stream:{size}", "readers", 0
    yield "XREADGROUP", "GROUP", "readers", "ada", "STREAMS", f"stream:{size}", ">"


def writes():
    for key in reversed(ORDERS):
        yield "SET", key, json.dumps({"order": key, "items": [{"status": "shipped"}] * 30})
    for size in SIZES:
        yield from collections(size)
    yield "MSET", "text", "grüße\nline 2", "binary", bytes(range(256)), "empty", ""
    yield "SET", "large", "a line\n" * 50_000
    yield from map(str.split, [
        "INCRBY counter 42", "SET overwritten old", "SET overwritten new", "SET deleted old",
        "DEL deleted", "SET doomed/1 old", "SET expired old EX 86400",
        f"SET expiring value PXAT {YEAR_2200}", f"PEXPIREAT hash:chunked {YEAR_2200}",
        "PFADD visitors a b c", "GEOADD cities 10.75 59.91 Oslo",
        "MULTI", "SET first 1", "SET second 2", "EXEC", "SELECT 1", "SET elsewhere value"])


def send(node, commands):
    with Connection(node.resp) as connection:
        connection.call("CONSISTENCY", "ALL")
        for command in commands:
            connection.call(*command)


def fill(node):
    """Writes the keys, runs a job, and returns the replies to `READS`."""
    send(node, writes())
    node.request("PUT", "/v1/keys/json", '{"id":1}', {"Content-Type": "application/json"})
    node.require("grep", "old", "--prefix", "doomed/", "--delete", "--yes")
    wait_until("values are compressed", lambda: node.metrics()["compressed_values"] > 0)
    return replies(node, READS)
