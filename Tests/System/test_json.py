"""The JSON commands on three nodes, through redis-py and langchain-redis."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from redis.cache import CacheConfig

from harness import HOST, installing, require, wait_until

LANGCHAIN = """
import sys
from langchain_core.outputs import Generation
from langchain_redis import RedisCache

writer, reader = (RedisCache(url, ttl=600) for url in sys.argv[1:])
answers = [Generation(text='Z\\u00fcrich, "of course"'), Generation(text="Bern")]
assert reader.lookup("capital?", "model") is None
writer.update("capital?", "model", answers)
assert reader.lookup("capital?", "model") == answers
assert reader.redis.ttl(*reader.redis.keys()) > 0
reader.clear()
assert writer.lookup("capital?", "model") is None
"""


@pytest.fixture
def nodes(new_cluster):
    return new_cluster().start(3)


def test_concurrent_edits_of_one_document_are_all_kept(nodes):
    clients = [redis.Redis(HOST, node.resp, db=2, protocol=2) for node in nodes]
    clients[0].json().set("d", "$", {"n": 2**60})

    def edit(number):
        document = clients[number % 3].json()
        document.set("d", f"$.m{number}", number)
        return document.numincrby("d", "$.n", 1)[0] - 2**60

    with ThreadPoolExecutor(6) as pool:
        assert sorted(pool.map(edit, range(60))) == list(range(1, 61))
    assert len(clients[1].json().get("d")) == 61
    assert clients[2].json().mget(["d", "absent"], "$.m7") == [[7], None]
    script = "return redis.call('JSON.NUMINCRBY', KEYS[1], '$.m7', 1)"
    assert clients[0].eval(script, 1, "d") == b"[8]"


def test_an_edit_invalidates_a_cached_value(nodes):
    writer = redis.Redis(HOST, nodes[0].resp).json()
    cached = redis.Redis(HOST, nodes[1].resp, protocol=3, cache_config=CacheConfig())
    writer.set("d", "$", [1])
    assert cached.get("d") == b"[1]"
    writer.set("d", "$[0]", 2)
    wait_until("the cached value is replaced", lambda: cached.get("d") == b"[2]")


@pytest.mark.slow
def test_langchain_caches_answers(nodes):
    urls = [f"redis://{HOST}:{node.resp}" for node in nodes[:2]]
    require(installing.environment("langchain"), "-c", LANGCHAIN, *urls, timeout=600)
