"""Bulk access to the keys of servers that route clients as Redis Cluster does."""

import binascii
import collections

from .processes import Failure
from .resp import Connection, ReplyError, call

SLOTS = 16384


def slot_of(key):
    """The hash slot of a key that has no hash tag."""
    return binascii.crc_hqx(key, 0) % SLOTS


def slot_ports(port):
    """Returns the port of the primary of each slot. A standalone server serves them all."""
    if b"cluster_enabled:0" in call(port, "INFO", "cluster"):
        return [port] * SLOTS
    ports = [None] * SLOTS
    for first, last, primary, *_ in call(port, "CLUSTER", "SLOTS"):
        ports[first:last + 1] = [primary[1]] * (last - first + 1)
    if None in ports:
        raise Failure(f"CLUSTER SLOTS leaves out {ports.count(None)} slots")
    return ports


def for_each_key(port, keys, command, depth=200):
    """Sends `command(key)` for each key to a cluster at rest. Yields keys and replies."""
    ports, groups = slot_ports(port), collections.defaultdict(list)
    for key in keys:
        groups[ports[slot_of(key)]].append(key)
    for primary, group in groups.items():
        with Connection(primary) as connection:
            for start in range(0, len(group), depth):
                batch = group[start:start + depth]
                for key, reply in zip(batch, connection.pipeline(list(map(command, batch)))):
                    # A busy machine can make a request time out. A second error is a failure.
                    if isinstance(reply, ReplyError):
                        reply = connection.call(*command(key))
                    yield key, reply


def store(port, keys, value_of):
    for key, reply in for_each_key(port, keys, lambda key: (b"SET", key, value_of(key))):
        if reply != b"OK":
            raise Failure(f"SET {key.decode()} failed: {reply}")


def fetch(port, keys):
    return for_each_key(port, keys, lambda key: (b"GET", key))
