"""Scripts that reach their memory limit inside cjson."""

import json
import os

import pytest

from harness import Connection, call


@pytest.mark.parametrize("function", ["decode", "encode"])
def test_a_script_at_its_memory_limit_leaks_nothing(new_cluster, function: str) -> None:
    # With a fixed threshold, malloc returns each large block to the system.
    [node] = new_cluster().start(1, env=os.environ | {"MALLOC_MMAP_THRESHOLD_": "131072"})
    # The text, its copies and Lua's buffer for them leave no room for the result.
    script = f"""cjson.encode_keep_buffer(false)
        local copies = {{ARGV[1] .. 1, ARGV[1] .. 2}}
        return select(2, pcall(cjson.{function}, ARGV[1]))"""
    command = "EVAL", script, 0, json.dumps("x" * (7 << 20))
    with Connection(node.resp) as connection:
        def size_after(calls: int) -> int:
            for _ in range(calls):
                assert connection.call(*command) == b"not enough memory"
            return node.resident_bytes()

        before = size_after(2)
        assert size_after(8) - before < 28 << 20


def test_a_text_that_is_too_large_to_decode_stays_intact(new_cluster) -> None:
    [node] = new_cluster().start(1)
    text = json.dumps([{}] * 600_000)
    script = "assert(not pcall(cjson.decode, ARGV[1])) return ARGV[1]"
    assert call(node.resp, "EVAL", script, 0, text) == text.encode()
