"""Follows docs/guides/erasure.md on three nodes, and counts the copies in their files."""

import pathlib
import re
import shlex

import pytest

from harness import ROOT, call, wait_until


def copies(node):
    while True:
        try:
            return sum(len(re.findall(rb"(?i)ada\d*@example", path.read_bytes()))
                       for path in pathlib.Path(node.data).rglob("*") if path.is_file())
        except FileNotFoundError:
            continue  # A checkpoint has replaced or deleted the file.


@pytest.mark.parametrize("compression", ["off", "always"])
def test_the_guide_leaves_no_copy_on_disk(new_cluster, compression):
    guide = (ROOT / "docs/guides/erasure.md").read_text()
    find, _, _, delete, *_, compact, delete_list = map(
        shlex.split, re.findall(r"^    grepvine (.*)", guide, re.M))
    cluster = new_cluster("--value-compression", compression, persistent=True)
    first, second, third = nodes = cluster.start(3)
    names = ["ada", "ada0", "ADA9999"] * 20 + [f"bob{n}" for n in range(1000)]
    for number, name in enumerate(names):
        call(first.resp, "SET", f"user:{number}", f"{name}@example.org " + "likes tea, " * 100)
    cluster.await_sync()
    assert all(map(copies, nodes))

    third.stop()
    pathlib.Path("addresses.txt").write_text(
        "".join(f"ada{n}@example.org\r\n" for n in range(10_000)), encoding="utf-8-sig")
    for command in delete, delete_list:
        first.require(*command, "--yes")
    assert first.run(*find)[0] == 1
    code, output = first.run(*compact)
    assert code == 3 and f"{third.name}: unreached" in output
    assert copies(first) == copies(second) == 0 < copies(third)

    third.start()
    cluster.await_healthy()
    assert "3 of 3 nodes" in second.require(*compact)
    assert [copies(node) for node in nodes] == [0, 0, 0]
    wait_until("the other keys are counted", lambda: call(third.resp, "DBSIZE") == 1000)
