"""The count that a delete returns, with which applications redeem one-time tokens.

With four nodes, each key has three owners and one node that is not an owner.
"""

import contextlib
import random

import pytest

from harness import Connection

TOKENS = [f"token:{n}" for n in range(300)]


@pytest.mark.parametrize("flags", [(), ("--eviction", "s3fifo")], ids=["default", "s3fifo"])
def test_exactly_one_of_concurrent_deletes_counts_the_key(new_cluster, flags):
    nodes, generator = new_cluster(*flags).start(4), random.Random(1)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Connection(node.resp)) for node in nodes * 3]
        for token in TOKENS:
            generator.choice(clients).call("SET", token, "unused")
            generator.shuffle(clients)
            for client in clients:
                client.send([("DEL", token)])
            replies = [client.reply() for client in clients]
            assert (replies.count(1), replies.count(0)) == (1, len(clients) - 1), (token, replies)
        assert clients[0].call("EXISTS", *TOKENS) == 0


def test_a_delete_of_several_keys_in_a_cache_counts_each_existing_key_once(new_cluster):
    for node in new_cluster("--eviction", "s3fifo").start(4):
        with Connection(node.resp) as client:
            for command in ("DEL", "UNLINK"):
                for start in range(0, 50, 5):
                    *keys, missing = TOKENS[start:start + 5]
                    for key in keys:
                        client.call("SET", key, "unused")
                    arguments = [keys[0], *keys, missing, keys[1], missing]
                    assert client.call(command, *arguments) == len(keys)
                    assert client.call("EXISTS", *keys) == 0
                    assert client.call(command, *arguments) == 0
