"""The data types of the soak test, and the states that a QUORUM read of a key may return.

A state is None for a missing key, and otherwise the key's content as an immutable value. Every
change stores a number that was never used before, so an older state differs from the newer ones.
"""

import time

# Seconds around an expiry time in which a key may be present or missing.
EXPIRY_MARGIN = 1
# Seconds after which a change with an unknown outcome is no longer in flight.
SETTLING_TIME = 20


def tag(number, size=0):
    return (b"seq=%d " % number).ljust(size, b".")


class String:
    name, read = "string", ("GET",)

    def parse(self, reply):
        return reply

    def change(self, random, number):
        """Returns a command without its key, and a function from the old state to the new one."""
        value = tag(number, random.randrange(400))
        if random.random() < 0.15:
            return ("APPEND", tag(number)), lambda old: (old or b"") + tag(number)
        return ("SET", value), lambda old: value


class Counter:
    name, read = "counter", ("GET",)

    def parse(self, reply):
        return None if reply is None else int(reply)

    def change(self, random, number):
        return ("INCRBY", number), lambda old: (old or 0) + number


class Hash:
    name, read = "hash", ("HGETALL",)

    def parse(self, reply):
        return frozenset(zip(reply[::2], reply[1::2])) or None

    def change(self, random, number):
        field = b"field%d" % random.randrange(8)

        def others(old):
            return frozenset(pair for pair in old or () if pair[0] != field)

        if random.random() < 0.2:
            return ("HDEL", field), lambda old: others(old) or None
        return ("HSET", field, tag(number)), lambda old: others(old) | {(field, tag(number))}


class Set:
    name, read = "set", ("SMEMBERS",)

    def parse(self, reply):
        return frozenset(reply) or None

    def change(self, random, number):
        return ("SADD", tag(number)), lambda old: (old or frozenset()) | {tag(number)}


class SortedSet:
    name, read = "zset", ("ZRANGE", 0, -1)

    def parse(self, reply):
        return tuple(reply) or None

    def change(self, random, number):
        if random.random() < 0.3:
            return ("ZPOPMIN",), lambda old: (old or ())[1:] or None
        return ("ZADD", number, tag(number)), lambda old: (old or ()) + (tag(number),)


class List:
    read = ("LRANGE", 0, -1)

    def __init__(self, name, count, size):
        """A change pushes or pops `count` elements of `size` bytes."""
        self.name, self.count, self.size = name, count, size

    def parse(self, reply):
        return tuple(reply) or None

    def change(self, random, number):
        if random.random() < 0.35:
            return ("LPOP", self.count), lambda old: (old or ())[self.count:] or None
        elements = (tag(number, self.size),) * self.count
        return ("RPUSH", *elements), lambda old: (old or ()) + elements


class Stream:
    name, read = "stream", ("XRANGE", "-", "+")

    def parse(self, reply):
        return tuple(identifier for identifier, _ in reply) or None

    def change(self, random, number):
        identifier = b"%d-1" % number
        return (("XADD", "MAXLEN", 10, identifier, "note", tag(number)),
                lambda old: ((old or ()) + (identifier,))[-10:])


# The types and their shares of the keys. A list of more than 80 KB is stored in chunks.
TYPES = {
    String(): 400, Counter(): 100, Hash(): 150, Set(): 80, SortedSet(): 80, Stream(): 80,
    List("list", 1, 0): 105, List("chunked", 25, 4000): 5}


class Key:
    """A key with a single writer. `evictions` says when the cluster may have evicted keys."""

    def __init__(self, name, kind, evictions):
        self.name, self.kind, self.evictions = name, kind, evictions
        self.states = {None}
        # When a value was last written or read, and so had not been evicted.
        self.seen = time.time()
        self.expiry = None
        self.unsettled_until = None

    def allowed(self, started):
        """Returns the states that an operation may have found between `started` and now."""
        if self.expiry and started > self.expiry + EXPIRY_MARGIN:
            return {None}
        may_be_missing = (self.evictions.possible_since(self.seen)
                          or self.expiry and time.time() > self.expiry - EXPIRY_MARGIN)
        return self.states | {None} if may_be_missing else self.states

    def apply(self, transition, started, is_acknowledged):
        before = self.allowed(started)
        self.states = {transition(state) for state in before}
        if is_acknowledged:
            self.seen = started
        else:
            self.states |= before
            self.unsettled_until = time.time() + SETTLING_TIME

    def observe(self, state, started):
        """Records the result of a read, and returns its verdict."""
        if state not in self.allowed(started):
            return "lost" if state is None else "stale"
        if state is None:
            # An evicted value may be found again until all of its owners have dropped it.
            if None in self.states:
                return "correct"
            is_due = self.expiry and time.time() > self.expiry - EXPIRY_MARGIN
            return "expired" if is_due else "evicted"
        if not self.unsettled_until:
            self.states, self.seen = {state}, started
        return "correct"
