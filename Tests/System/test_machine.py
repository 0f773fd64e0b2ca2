"""Stores on emulated machines: large pages, few mappings, and a disk that stays full."""

import os
import pathlib
import random
import signal
import subprocess
from collections.abc import Callable, Iterator

import pytest

from harness import Cluster, Connection, Node, ReplyError, call, require, wait_until

NewCluster = Callable[..., Cluster]
Preload = Callable[[str], dict[str, str]]
SMALL = "--max-memory", "16m", "--value-compression", "off"

LARGE_PAGES = """
#include <errno.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

int getpagesize(void) { return 65536; }

void *mmap(void *at, size_t count, int protection, int flags, int file, off_t offset) {
    if (offset % 65536) return errno = EINVAL, MAP_FAILED;
    return (void *)syscall(SYS_mmap, at, count, protection, flags, file, offset);
}
"""

# Takes all mappings but 2,000, and shows that number as the limit.
FEW_MAPPINGS = """
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static const char *path = "/proc/sys/vm/max_map_count";

__attribute__((constructor)) static void take(void) {
    int limit = 0;
    fscanf(fopen(path, "r"), "%d", &limit);
    for (int i = 2000; i < limit; i++) mmap(0, 4096, i % 2, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
}

int open(const char *name, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    if (strcmp(name, path)) return syscall(SYS_openat, AT_FDCWD, name, flags, va_arg(rest, int));
    int file = memfd_create("limit", 0);
    pwrite(file, "2000", 4, 0);
    return file;
}
"""


@pytest.fixture
def preload(tmp_path: pathlib.Path) -> Preload:
    """Returns a function that gives the environment of a node with a library in C."""
    def build(source: str) -> dict[str, str]:
        (tmp_path / "shim.c").write_text(source)
        require("clang", "-shared", "-fPIC", "-o", tmp_path / "shim.so", tmp_path / "shim.c")
        return os.environ | {"LD_PRELOAD": str(tmp_path / "shim.so")}
    return build


@pytest.fixture
def small_disk(tmp_path: pathlib.Path) -> Iterator[pathlib.Path]:
    """A file system of 64 MiB, which is mounted only in the namespace of another process."""
    script = f"mount -t tmpfs -o size=64m,nr_inodes=500 none {tmp_path}; echo; read -r _"
    with subprocess.Popen(["unshare", "-Urm", "sh", "-ec", script],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        assert owner.stdout and owner.stdout.readline()
        yield pathlib.Path(f"/proc/{owner.pid}/root{tmp_path}")


def fill(disk: pathlib.Path) -> None:
    with open(disk / "other", "ab") as other:
        subprocess.run(["cat", "/dev/zero"], stdout=other, stderr=subprocess.DEVNULL)


def value(key: int, size: int) -> bytes:
    return random.Random(key).randbytes(size)


def restart(node: Node, how: signal.Signals, between: Callable[[], object] = lambda: None) -> None:
    node.stop(how)
    between()
    node.start()
    wait_until("the node is ready", node.is_ready)


def test_files_are_the_same_with_pages_of_64_kib(new_cluster: NewCluster, preload: Preload) -> None:
    [node] = new_cluster(*SMALL).start(1, persistent=True)
    environments = [preload(LARGE_PAGES), dict(os.environ)]
    for turn, environment in enumerate(environments):
        with Connection(node.resp) as client:
            for key in range(200 * turn, 200 * turn + 200):
                client.call("SET", key, value(key, 100_000))
        node.options["env"] = environment
        restart(node, signal.SIGTERM)
        with Connection(node.resp) as client:
            for key in range(200 * turn + 200):
                assert client.call("GET", key) == value(key, 100_000)


@pytest.mark.slow
def test_a_store_without_mappings_refuses_writes_until_keys_are_deleted(
        new_cluster: NewCluster, preload: Preload) -> None:
    [node] = new_cluster(*SMALL).start(1, persistent=True, env=preload(FEW_MAPPINGS))
    with Connection(node.resp) as client:
        for count in range(2000):
            [reply] = client.pipeline([("SET", count, value(count, 70_000))])
            if isinstance(reply, ReplyError):
                break
        assert count > 700 and "vm.max_map_count" in str(reply)
    wait_until("status has the cause", lambda: "vm.max_map_count" in node.run("status")[1])
    assert "out-of-mappings" in node.log()
    restart(node, signal.SIGKILL)
    with Connection(node.resp) as client:
        for key in range(count):
            assert client.call("GET", key) == value(key, 70_000)
        for key in range(count):
            assert client.call("DEL", key) == 1
        write = [("SET", "again", value(0, 70_000))]
        wait_until("writes resume", lambda: client.pipeline(write) == [b"OK"])
    wait_until("the node is healthy", node.is_healthy)


@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL])
def test_restarts_on_a_full_disk_use_up_no_reserve(
        small_disk: pathlib.Path, new_cluster: NewCluster, how: signal.Signals) -> None:
    [node] = new_cluster("--data", small_disk / "data").start(1)
    for key in range(10):
        call(node.resp, "SET", key, "value")
    taken = []
    for key in range(8):
        restart(node, how, between=lambda: fill(small_disk))
        assert (call(node.resp, "DEL", key), call(node.resp, "DBSIZE")) == (1, 9 - key)
        taken.append((small_disk / "other").stat().st_size)
    assert taken[-1] == taken[3], taken


def test_restarts_on_a_full_disk_leave_no_nearly_empty_files(
        small_disk: pathlib.Path, new_cluster: NewCluster) -> None:
    [node] = new_cluster("--data", small_disk / "data").start(1)
    with Connection(node.resp) as client:
        client.pipeline([("SET", key, "v" * 100) for key in range(1000)])
    for key in range(12):
        restart(node, signal.SIGTERM, between=lambda: fill(small_disk))
        assert (call(node.resp, "DEL", key), call(node.resp, "DBSIZE")) == (1, 999 - key)


def test_the_state_is_written_while_no_inode_is_free(
        small_disk: pathlib.Path, new_cluster: NewCluster) -> None:
    [node] = new_cluster("--data", small_disk / "data").start(1)
    call(node.resp, "SET", "key", "value")
    with pytest.raises(OSError, match="No space left"):
        for number in range(500):
            (small_disk / str(number)).touch()
    for user in "ann", "bob":
        assert call(node.resp, "ACL", "SETUSER", user, "on", "nopass") == b"OK"
    for number in range(20):
        (small_disk / str(number)).unlink()
    restart(node, signal.SIGKILL)
    assert call(node.resp, "GET", "key") == b"value"
    assert call(node.resp, "ACL", "USERS") == [b"ann", b"bob", b"default"]
