"""The jobs of scaling.py. Each prepares a server for a size, and returns the work to measure."""

import contextlib
import dataclasses
import functools
import json
import random
import time
from collections.abc import Callable, Iterable, Sequence

from harness import Connection, Failure, ReplyError, wait_until
from harness.resp import encode

Command = Sequence[object]
Work = Callable[[], object]


class Server:
    """The Redis port of an empty server."""

    def __init__(self, stack: contextlib.ExitStack, port: int) -> None:
        self.stack, self.port = stack, port
        self.client = self.connect()

    def connect(self) -> Connection:
        return self.stack.enter_context(Connection(self.port, timeout=120))

    def pipeline(self, commands: Iterable[Command], refusal: str | None = None) -> Work:
        """Returns the work of sending commands, none of which may fail but with `refusal`."""
        encoded = [encode(*command) for command in commands]

        def send() -> None:
            self.client.socket.sendall(b"".join(encoded))
            for reply in [self.client.reply() for _ in encoded]:
                if isinstance(reply, ReplyError) and not (refusal and refusal in reply):
                    raise Failure(f"a command failed: {reply}")

        return send

    def await_clients(self, field: str, count: int) -> None:
        line = f"{field}:{count}\r".encode()
        wait_until(f"INFO has {line!r}", lambda: line in self.client.call("INFO", "clients"))


@dataclasses.dataclass
class Job:
    name: str
    # The larger of the two sizes.
    size: int
    prepare: Callable[[Server, int], Work]
    is_in_valkey: bool = True


def commands(
    name: str, size: int, work: Callable[[int], Iterable[Command]],
    after: Callable[[int], Iterable[Command]] = lambda _: [], is_in_valkey: bool = True,
) -> Job:
    """Returns the job of one pipeline, which follows the pipeline `after`."""
    def prepare(server: Server, count: int) -> Work:
        server.pipeline(after(count))()
        return server.pipeline(work(count))

    return Job(name, size, prepare, is_in_valkey)


def names(count: int) -> list[str]:
    return [f"member:{number}" for number in range(count)]


def shuffled(count: int, seed: int) -> list[int]:
    return random.Random(seed).sample(range(count), count)


def pairs(first: Iterable[object], second: Iterable[object]) -> list[object]:
    return [word for pair in zip(first, second, strict=True) for word in pair]


def hset(count: int, seed: int = 0) -> list[Command]:
    return [("HSET", "key", *pairs(names(count), shuffled(count, seed)))]


def zadd(count: int, seed: int = 0) -> list[Command]:
    return [("ZADD", "key", *pairs(shuffled(count, seed), names(count)))]


def sadd(count: int) -> list[Command]:
    return [("SADD", "key", *names(count))]


def rpush(count: int) -> list[Command]:
    return [("RPUSH", "key", *names(count))]


def sets(count: int) -> list[Command]:
    return [("SET", name, "value") for name in names(count)]


def ids(count: int) -> list[str]:
    return [f"{number + 1}-0" for number in range(count)]


def xadd(count: int) -> list[Command]:
    return [("XADD", "key", each, "job", each) for each in ids(count)]


GROUP: Command = ("XGROUP", "CREATE", "key", "group", 0, "MKSTREAM")


def delivered(count: int) -> list[Command]:
    return [*xadd(count), GROUP, ("XREADGROUP", "GROUP", "group", "old", "STREAMS", "key", ">")]


def script(call: str) -> Callable[[int], list[Command]]:
    text = f"for i = 1, ARGV[1] do redis.call({call}) end"
    return lambda count: [("EVAL", text, 1, "key", count)]


def document(value: Callable[[int], object]) -> Callable[[int], list[Command]]:
    return lambda count: [("JSON.SET", "key", "$", json.dumps(value(count)))]


def members(count: int, seed: int = 0) -> dict[str, int]:
    return dict(zip(names(count), shuffled(count, seed), strict=True))


def tree(count: int) -> object:
    if count == 1:
        return {"name": "leaf", "text": "x" * 100}
    return {"left": tree(count // 2), "right": tree(count - count // 2)}


def json_job(name: str, size: int, value: Callable[[int], object], *command: object) -> Job:
    return commands(name, size, lambda _: [command], document(value), is_in_valkey=False)


def close_tracking_clients(server: Server, count: int) -> Work:
    clients = [server.connect() for _ in range(count)]
    target = server.client.call("CLIENT", "ID")
    for number, client in enumerate(clients):
        prefixes = pairs(["PREFIX"] * 4, [f"tenant{number}:{area}:" for area in "abcd"])
        client.call("CLIENT", "TRACKING", "ON", "REDIRECT", target, "BCAST", *prefixes)
    return functools.partial(close, server, clients)


def close(server: Server, clients: list[Connection]) -> None:
    for client in clients:
        client.__exit__()
    server.await_clients("connected_clients", 1)


def block(server: Server, keys: list[str]) -> list[Connection]:
    clients = [server.connect() for _ in keys]
    for client, key in zip(clients, keys, strict=True):
        client.send([("BLPOP", key, 0)])
    server.await_clients("blocked_clients", len(keys))
    return clients


def wake_clients(server: Server, count: int, has_one_key: bool) -> Work:
    keys = ["key"] * count if has_one_key else names(count)
    clients = block(server, keys)
    push = server.pipeline(rpush(count) if has_one_key else [("RPUSH", key, 1) for key in keys])

    def work() -> None:
        push()
        if not all(isinstance(client.reply(), list) for client in clients):
            raise Failure("a blocked client got no element")

    return work


def publish_in_script(server: Server, count: int) -> Work:
    subscriber = server.connect()
    subscriber.send([("PSUBSCRIBE", *[f"room:{number}:*" for number in range(count)])])
    for _ in range(count):
        subscriber.reply()
    return server.pipeline(script("'PUBLISH', 'room:' .. i, 'hello'")(count // 10))


def refuse_block(server: Server, count: int) -> Work:
    """The node has the smallest limit on keys, which Valkey lacks."""
    server.pipeline([("MULTI",), *sets(count)])()
    time.sleep(0.2)
    return server.pipeline([("EXEC",)], refusal="the limit is")


LARGE = 200_000
JOBS = [
    commands("SET, pipelined", LARGE, sets),
    commands("MSET", 100_000, lambda n: [("MSET", *pairs(names(n), range(n)))]),
    commands("MGET", 100_000, lambda n: [("MGET", *names(n))], sets),
    commands("DEL", 100_000, lambda n: [("DEL", *names(n))], sets),
    commands("KEYS *", 500_000, lambda _: [("KEYS", "*")], sets),
    commands("APPEND in a script", 40_000, script("'APPEND', KEYS[1], string.rep('x', 20)")),
    commands("SETRANGE in a script", 40_000, script("'SETRANGE', KEYS[1], 20 * i, 'text'")),
    commands("SETBIT in a script", 40_000, script("'SETBIT', KEYS[1], 160 * i, 1")),
    commands("PFADD", LARGE, lambda n: [("PFADD", "key", *names(n))]),
    commands("HSET, new fields", LARGE, hset),
    commands("HSET, new values", LARGE, lambda n: hset(n, seed=1), hset),
    commands("HMGET", LARGE, lambda n: [("HMGET", "key", *names(n))], hset),
    commands("HEXPIRE", LARGE, lambda n: [("HEXPIRE", "key", 600, "FIELDS", n, *names(n))], hset),
    commands("HDEL", LARGE, lambda n: [("HDEL", "key", *names(n))], hset),
    commands("RPUSH", LARGE, rpush),
    commands("LRANGE", LARGE, lambda _: [("LRANGE", "key", 0, -1)], rpush),
    commands("SADD", LARGE, sadd),
    commands("SREM", LARGE, lambda n: [("SREM", "key", *names(n))], sadd),
    commands("ZADD, new members", LARGE, zadd),
    commands("ZADD, new scores", LARGE, lambda n: zadd(n, seed=1), zadd),
    commands("ZREM", LARGE, lambda n: [("ZREM", "key", *names(n))], zadd),
    commands("ZREMRANGEBYSCORE, half of the members", 100_000,
             lambda n: [("ZREMRANGEBYSCORE", "key", 1, n)], lambda n: zadd(2 * n)),
    commands("GEOADD", 100_000, lambda n: [("GEOADD", "key", *[
        word for k in range(n) for word in (k % 1700 / 10, k // 1700, k)])]),
    commands("XADD, pipelined", 100_000, xadd),
    commands("XCLAIM", 100_000,
             lambda n: [("XCLAIM", "key", "group", "new", 0, *ids(n))], delivered),
    commands("XAUTOCLAIM", 100_000,
             lambda n: [("XAUTOCLAIM", "key", "group", "new", 0, 0, "COUNT", n)], delivered),
    commands("XACK", 100_000, lambda n: [("XACK", "key", "group", *ids(n))], delivered),
    commands("XDEL", 100_000, lambda n: [("XDEL", "key", *ids(n))], xadd),
    commands("XGROUP CREATECONSUMER, pipelined", 10_000, lambda n: [
        ("XGROUP", "CREATECONSUMER", "key", "group", name) for name in names(n)],
        lambda _: [GROUP]),
    json_job("JSON.GET, a filter with length($.items)", 20_000,
             lambda n: {"items": [{"position": k + 1} for k in range(n)]},
             "JSON.GET", "key", "$.items[?@.position==length($.items)]"),
    json_job("JSON.GET $..name", 20_000, tree, "JSON.GET", "key", "$..name"),
    commands("JSON.MERGE", LARGE, lambda n: [("JSON.MERGE", "key", "$", json.dumps(members(n, 1)))],
             document(members), is_in_valkey=False),
    json_job("JSON.DEL $.*", LARGE, members, "JSON.DEL", "key", "$.*"),
    Job("EXEC, refused for its keys", 131_073, refuse_block),
    Job("PUBLISH in a script, beside ten times as many patterns", 10_000, publish_in_script),
    Job("BCAST clients disconnect", 5_000, close_tracking_clients),
    Job("blocked clients disconnect", 8_000,
        lambda server, n: functools.partial(close, server, block(server, ["key"] * n))),
    Job("a push wakes blocked clients", 8_000, functools.partial(wake_clients, has_one_key=True)),
    Job("pushes wake one client each", 8_000, functools.partial(wake_clients, has_one_key=False)),
]
