"""Keys of every type and encoding, and their comparison through ordinary commands."""

import random

import redis

FUTURE = 4_000_000_000_123
ODD = [b"", b"\0\xff", b"a\tb\nc\\n", b"\r\n", b"@group", b"007", b"-0", b"-9223372036854775808"]


def commands(scale):
    """Yields the commands that create the keys. The large collections have `scale` elements."""
    generator = random.Random(1)
    yield from (("SET", b"string" + odd, odd) for odd in ODD)
    for number in range(2000):
        yield "SET", f"plain:{number}", number * 37
        if number % 2:
            yield "PEXPIREAT", f"plain:{number}", FUTURE + number
    yield "SET", "random", generator.randbytes(1 << 20)
    yield "SETBIT", "bitmap", 8_000_000, 1
    yield "PFADD", "hll:sparse", "a", "b"
    yield "PFADD", "hll:dense", *range(20000)
    yield "GEOADD", "geo", 13.361389, 38.115556, "Palermo", 15.087269, 37.502669, "Catania"
    yield "SADD", "intset", -2**63, 0, 2**63 - 1
    for score in "inf", "-inf", "1e308", "2.3e-308", "0.1", "-1.5e-9", "9007199254740993":
        yield "ZADD", "scores", score, score
    # Listpack entries around the size at which servers disagree about the trailing length.
    for size in 16377, 16378, 16379:
        yield "RPUSH", "boundary:list", b"x" * size, "next"
        yield "XADD", "boundary:stream", f"{size}-0", "f", b"x" * size, "g", "next"
    for size, count in ("small", 0), ("medium", 700), ("large", scale):
        members = ODD + [b"%d:%s" % (n, generator.randbytes(50)) for n in range(count)]
        for number, member in enumerate(members):
            yield "RPUSH", f"list:{size}", member
            yield "SADD", f"set:{size}", member
            yield "HSET", f"hash:{size}", member, number
            yield "ZADD", f"zset:{size}", number % 1000 / 7, member
            yield "XADD", f"stream:{size}", f"{number // 3 + 1}-{number % 3}", (
                "f" if number % 5 else member), member
        stream = f"stream:{size}"
        yield "XGROUP", "CREATE", stream, "late", "$"
        yield "XGROUP", "CREATE", stream, b"g\t\xff", 0
        yield "XGROUP", "CREATECONSUMER", stream, b"g\t\xff", "idle"
        for consumer in "ada", b"b \n":
            yield "XREADGROUP", "GROUP", b"g\t\xff", consumer, "COUNT", len(members) // 3, (
                "STREAMS"), stream, ">"
        yield "XCLAIM", stream, b"g\t\xff", "eve", 0, "1-1", "RETRYCOUNT", 9
        yield "XDEL", stream, "1-2", "2-0"
        for kind in "list", "zset", "stream":
            yield "PEXPIREAT", f"{kind}:{size}", FUTURE
    yield "XGROUP", "CREATE", "stream:empty", "g", "$", "MKSTREAM"
    yield "XADD", "stream:trimmed", "MAXLEN", 0, "7-7", "f", "v"


def field_expiries():
    """Yields commands that only newer servers know."""
    for name, count in ("small", 3), ("medium", 700), ("large", 20000):
        for key in f"expiring:{name}", f"all-expiring:{name}":
            for field in range(count):
                yield "HSET", key, field, "v"
                if field % 2 or key.startswith("all"):
                    yield "HPEXPIREAT", key, FUTURE + field, "FIELDS", 1, field
    yield "PEXPIREAT", "all-expiring:small", FUTURE + 5000


def load(client, all_commands):
    pipeline = client.pipeline(transaction=False)
    for command in all_commands:
        pipeline.execute_command(*command)
        if len(pipeline) == 2000:
            pipeline.execute()
    pipeline.execute()


def knows(client, command):
    return client.execute_command("COMMAND", "INFO", command) != [None]


def scan(client, *command):
    cursor, found = b"0", []
    while True:
        cursor, page = client.execute_command(*command, cursor, "COUNT", 5000)
        found += page
        if cursor == b"0":
            return found


def pairs(items):
    return dict(zip(items[::2], items[1::2]))


def pages(ask, *command):
    """Returns all items of XRANGE or XPENDING; `command` has None in place of the first ID."""
    found, start = [], b"-"
    while page := ask(*(start if word is None else word for word in command)):
        found, start = found + page, b"(" + page[-1][0]
    return found


def stream(ask, key, has_counters):
    info = pairs(ask("XINFO", "STREAM", key))
    names = [b"length", b"last-generated-id"]
    names += [b"max-deleted-entry-id", b"entries-added"] if has_counters else []
    groups = {}
    for group in map(pairs, ask("XINFO", "GROUPS", key)):
        name = group[b"name"]
        consumers = map(pairs, ask("XINFO", "CONSUMERS", key, name))
        pending = pages(ask, "XPENDING", key, name, None, "+", 5000)
        groups[name] = (
            group[b"last-delivered-id"], {each[b"name"]: each[b"pending"] for each in consumers},
            [(entry, owner, count) for entry, owner, _, count in pending])
    entries = pages(ask, "XRANGE", key, None, "+", "COUNT", 5000)
    return [info[name] for name in names], groups, entries


def value(client, key, kind, features):
    ask = client.execute_command
    if kind == b"string":
        return ask("PFCOUNT", key) if key.startswith(b"hll:") else None
    if kind == b"list":
        starts = range(0, ask("LLEN", key), 5000)
        return [ask("LRANGE", key, start, start + 4999) for start in starts]
    if kind == b"set":
        return ask("SCARD", key), set(scan(client, "SSCAN", key))
    if kind == b"zset":
        scores = {name: float(score) for name, score in pairs(scan(client, "ZSCAN", key)).items()}
        starts = range(0, ask("ZCARD", key), 5000)
        return scores, [ask("ZRANGE", key, start, start + 4999) for start in starts]
    if kind == b"hash":
        fields = pairs(scan(client, "HSCAN", key))
        if not features["HPEXPIRETIME"] or b"expiring" not in key:
            return fields
        return fields, ask("HPEXPIRETIME", key, "FIELDS", len(fields), *sorted(fields))
    return stream(ask, key, features["PEXPIRETIME"]) if kind == b"stream" else None


def contents(client, features):
    """Returns the type, the expiry and the value of every key of the client's database."""
    keys = sorted(set(scan(client, "SCAN")))
    pipeline = client.pipeline(transaction=False)
    for key in keys:
        for command in "TYPE", "PEXPIRETIME" if features["PEXPIRETIME"] else "PTTL", "GET":
            pipeline.execute_command(command, key)
    replies = pipeline.execute(raise_on_error=False)
    found = {}
    for key, kind, expiry, text in zip(keys, replies[::3], replies[1::3], replies[2::3]):
        # Without PEXPIRETIME, a time is known only roughly.
        expiry = expiry if features["PEXPIRETIME"] else expiry > 0
        text = None if isinstance(text, redis.ResponseError) else text
        found[key] = kind, expiry, text, value(client, key, kind, features)
    return found


def differences(sources, target):
    """Returns the keys that differ between the target and the union of the sources."""
    features = {name: knows(sources[0], name) for name in ("PEXPIRETIME", "HPEXPIRETIME")}
    expected = {key: item for each in sources for key, item in contents(each, features).items()}
    assert expected, "the source has no keys"
    actual = contents(target, features)
    return sorted(key for key in expected | actual if expected.get(key) != actual.get(key))
