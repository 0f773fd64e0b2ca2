"""Clients that overload a server, for test_overload.py and bench/noisy-neighbour.py."""

import collections
import contextlib
import pathlib
import re
import select
import socket
import time

from harness import HOST, TIMEOUT, Connection, encode

MB = 1_000_000
NODE_FLAGS = "--max-memory", "128m"
# The size of the process that the sizing guide gives for these flags.
MAX_RESIDENT_MIB = 384


def log_text(size):
    """Returns lines of 100 bytes that contain "error"."""
    return (b"error".ljust(99, b".") + b"\n") * (size // 100)


def http_get(target):
    return f"GET {target} HTTP/1.1\r\nHost: {HOST}\r\n\r\n".encode()


class NoisyClient(contextlib.ExitStack):
    """Connections to one server, which are closed on exit.

    The methods that overload the server return a description of how they ended. `seconds` is the
    time for which they stall.
    """

    def __init__(self, server, seconds=0):
        super().__init__()
        self.server, self.seconds, self.stalled = server, seconds, []

    def stall(self, count, request):
        """Opens connections that send a Redis or HTTP request and do not read."""
        port = self.server.http if b" HTTP/1.1" in request else self.server.resp
        for _ in range(count):
            connection = self.enter_context(socket.socket())
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            connection.settimeout(TIMEOUT)
            connection.connect((HOST, port))
            connection.sendall(request)
            self.stalled.append(connection)

    def describe_stalled(self):
        # A client that does not read never sees the end of the stream, so ask the kernel.
        rows = map(str.split, pathlib.Path("/proc/net/tcp").read_text().splitlines())
        established = {int(row[2][-4:], 16) for row in rows if row[3] == "01"}
        closed = sum(each.getsockname()[1] not in established for each in self.stalled)
        return f"{closed} of {len(self.stalled)} closed"

    def send(self, *commands):
        """Sends a pipeline, and reads the replies at once without parsing or keeping them."""
        size, tail, error = 0, b"\n", None
        with Connection(self.server.resp) as connection, contextlib.suppress(ConnectionError):
            connection.send([*commands, ("ECHO", "the end")])
            while data := connection.socket.recv(1 << 20):
                size, tail = size + len(data), tail[-16:] + data
                error = error or re.search(rb"\n-([A-Z][ -~]{2,39})", tail)
                if tail.endswith(b"the end\r\n"):
                    return error[1].decode() if error else f"read {size / MB:.0f} MB"
        return f"closed after {size / MB:.0f} MB"

    def evaluate(self, script):
        return self.send(("EVAL", script, 0))

    def follow(self, target):
        """Reads an endless HTTP response until it pauses after the first large record."""
        size = 0
        with Connection(self.server.http) as connection, contextlib.suppress(ConnectionError):
            connection.socket.sendall(http_get(target))
            while data := connection.socket.recv(1 << 20):
                size += len(data)
                pause = 0.5 if size > MB else 3 * self.seconds
                if not select.select([connection.socket], [], [], pause)[0]:
                    return f"read {size / MB:.0f} MB"
        return f"closed after {size / MB:.0f} MB"

    def ignore_replies(self, count, request):
        self.stall(count, request)
        time.sleep(self.seconds)
        return self.describe_stalled()

    def ignore_stream(self, count, request, commands):
        """Subscribes without reading, and sends commands that fill the streams."""
        self.stall(count, request)
        for connection in self.stalled:
            with contextlib.suppress(ConnectionError):
                connection.recv(1)
        deadline = time.monotonic() + self.seconds
        for command in commands:
            self.send(command)
        time.sleep(max(deadline - time.monotonic(), 0))
        return self.describe_stalled()

    def compete_for_value(self, count, key):
        """Ignores the replies to GET on many connections, and reads it on one more."""
        self.ignore_replies(count, encode("GET", key))
        start, outcome = time.monotonic(), self.send(("GET", key))
        return f"{self.describe_stalled()}; another {outcome} in {time.monotonic() - start:.1f} s"

    def leave_unfinished(self, count, *command):
        """Sends all of a command but its end, as far as the server accepts it."""
        self.stall(count, b"")
        unsent = dict.fromkeys(self.stalled, memoryview(encode(*command))[:-100])
        deadline = time.monotonic() + self.seconds
        for connection in unsent:
            connection.setblocking(False)
        while time.monotonic() < deadline:
            for connection, rest in unsent.items():
                with contextlib.suppress(BlockingIOError, ConnectionError):
                    unsent[connection] = rest and rest[connection.send(rest):]
            time.sleep(0.01)
        return self.describe_stalled()


def batches(command, count, arguments, size=5000):
    for start in range(0, count, size):
        yield *command, *(each for n in range(start, start + size) for each in arguments(n))


def log_writes(prefix, count, size):
    text = log_text(size)
    return [("SET", f"{prefix}{n}", text) for n in range(count)]


# The commands that store each data set. All sets together fit into the memory limit.
DATA = {
    "lines": lambda: [("SET", "lines", b"a\n" * 4 * MB)],
    "numbers": lambda: [("RPUSH", "numbers", *[b"1"] * 100_000)] * 20,
    "logs": lambda: log_writes("logs/", 4, 8 * MB),
    "values": lambda: [("SET", "string", b"v" * MB), ("HSET", "hash", "field", b"v" * MB)],
    "keys": lambda: batches(["MSET"], 150_000, lambda n: (f"key:{n}", n)),
    "scores": lambda: batches(["ZADD", "scores"], 200_000, lambda n: (n, n)),
    "ids": lambda: batches(["RPUSH", "ids"], 90_000, lambda n: [n]),
}

SCAN_LOOP = "local at = '0' repeat at = redis.call('SCAN', at)[1] until at == '0'"
LARGE_CALLS = "local v = ('v'):rep(1000000) for n = 1, 1500 do redis.call('%s', 'out:' .. n, v) end"

# `run` takes a `NoisyClient`, and `data` names entries of DATA.
Situation = collections.namedtuple("Situation", "run data", defaults=[()])

# Valkey has the commands of those whose names do not begin with "grep" or "feed".
SITUATIONS = {
    "grep-lines": Situation(lambda c: c.send(("GREP", "a", "PREFIX", "lines")), ["lines"]),
    "grep-context": Situation(
        lambda c: c.send(("GREP", "a", "PREFIX", "lines", "CONTEXT", 10_000)), ["lines"]),
    "grep-follow": Situation(
        lambda c: c.follow("/v1/grep?pattern=a&prefix=lines&follow"), ["lines"]),
    "grep-list": Situation(lambda c: c.send(("GREP", "1", "PREFIX", "numbers")), ["numbers"]),
    "grep-unread": Situation(lambda c: c.ignore_replies(60, encode("GREP", "error")), ["logs"]),
    "grep-unread-http": Situation(
        lambda c: c.ignore_replies(60, http_get("/v1/grep?pattern=error")), ["logs"]),
    "feed-large": Situation(lambda c: c.ignore_stream(
        60, http_get("/v1/changes?values"), DATA["logs"]())),
    "feed-many": Situation(lambda c: c.ignore_stream(
        400, http_get("/v1/changes?values&prefix=events/"), log_writes("events/", 120, 50_000))),
    "feed-grep": Situation(lambda c: c.ignore_stream(
        60, http_get("/v1/grep?pattern=error&follow"), DATA["logs"]())),
    "subscribers": Situation(lambda c: c.ignore_stream(
        60, encode("SUBSCRIBE", "news"), [("PUBLISH", "news", b"v" * 100_000)] * 280)),
    "script-set": Situation(lambda c: c.evaluate(LARGE_CALLS % "SET")),
    "script-publish": Situation(lambda c: c.evaluate(LARGE_CALLS % "PUBLISH")),
    "script-scan": Situation(lambda c: c.evaluate(SCAN_LOOP), ["keys"]),
    "script-loop": Situation(lambda c: c.evaluate("for n = 1, 3e6 do redis.call('GET', 'a') end")),
    "setrange": Situation(
        lambda c: c.send(*[("SETRANGE", f"range:{n}", 8 * MB, "v") for n in range(300)])),
    "setbit": Situation(
        lambda c: c.send(*[("SETBIT", f"bits:{n}", 64 * MB, 1) for n in range(300)])),
    "exec": Situation(lambda c: c.send(["MULTI"], *[("GET", "string")] * 80, ["EXEC"]), ["values"]),
    "hmget": Situation(lambda c: c.send(("HMGET", "hash", *["field"] * 175)), ["values"]),
    # Thirty different bitmaps would not fit into the store.
    "bitop": Situation(
        lambda c: c.send(("BITOP", "OR", "or", *[f"logs/{n % 4}" for n in range(30)])), ["logs"]),
    "zunionstore": Situation(lambda c: c.send(("ZUNIONSTORE", "union", 1, "scores")), ["scores"]),
    "sort": Situation(lambda c: c.send(("SORT", "ids", "BY", "key:*")), ["keys", "ids"]),
    # About 10,000 keys have the prefix.
    "keys": Situation(lambda c: c.send(("KEYS", f"key:14*[{'z' * 10_000}]")), ["keys"]),
    "set-unfinished": Situation(lambda c: c.leave_unfinished(100, "SET", "upload", bytes(8 * MB))),
    "get-unread": Situation(lambda c: c.compete_for_value(100, "logs/0"), ["logs"]),
}


def store_data(server, situations):
    """Stores the data sets of the situations with these names."""
    with Connection(server.resp) as connection:
        for name in sorted({each for name in situations for each in SITUATIONS[name].data}):
            for command in DATA[name]():
                connection.call(*command)
