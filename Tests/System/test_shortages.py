"""Nodes to which the system refuses descriptors, threads, epoll entries or disk space."""

import contextlib
import gzip
import json
import os
import pathlib
import resource
import time
from collections.abc import Callable, Iterator

import pytest

from harness import (
    BINARY,
    Connection,
    Failure,
    Node,
    call,
    free_port,
    repeating,
    require,
    run,
    wait_until,
)

# While a file in $SHORTAGES exists, the calls of its name fail as their manual pages allow.
SHIM = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>
#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static int lacks(const char *name, int code) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("SHORTAGES"), name);
    return access(path, F_OK) == 0 && (errno = code);
}

int pthread_create(
    pthread_t *thread, const pthread_attr_t *how, void *(*body)(void *), void *with) {
    static _Atomic int count;
    if (getenv("MAX_THREADS") && ++count > atoi(getenv("MAX_THREADS"))) return EAGAIN;
    return lacks("threads", EAGAIN) ? EAGAIN : NEXT(pthread_create)(thread, how, body, with);
}

int epoll_ctl(int poller, int operation, int file, struct epoll_event *event) {
    if (operation == EPOLL_CTL_ADD && lacks("epoll-entries", ENOSPC)) return -1;
    if (operation == EPOLL_CTL_MOD && lacks("epoll-changes", ENOMEM)) return -1;
    return NEXT(epoll_ctl)(poller, operation, file, event);
}

int accept4(int listener, __SOCKADDR_ARG peer, socklen_t *size, int flags) {
    return lacks("sockets", ENOBUFS) ? -1 : NEXT(accept4)(listener, peer, size, flags);
}

int socket(int family, int type, int protocol) {
    return lacks("sockets", ENOBUFS) ? -1 : NEXT(socket)(family, type, protocol);
}

// Fails as it does without memory. OpenSSL's header is not needed for that.
int EVP_PBE_scrypt(
    char *password, size_t size, char *salt, size_t saltSize, size_t n, size_t r, size_t p,
    size_t memory, char *key, size_t keySize) {
    if (lacks("scrypt", ENOMEM)) return 0;
    return NEXT(EVP_PBE_scrypt)(password, size, salt, saltSize, n, r, p, memory, key, keySize);
}

int posix_fallocate(int file, off_t start, off_t size) {
    return lacks("disk", ENOSPC) ? ENOSPC : NEXT(posix_fallocate)(file, start, size);
}
"""
# What the log must say about each shortage. Threads are needed only to look up the peer's name.
CAUSES = {
    "descriptors": "too many open files", "threads": "no thread to spare",
    "epoll-entries": "max_user_watches", "epoll-changes": "cannot allocate memory",
    "sockets": "no buffer space", "disk": "no space left"}


@pytest.fixture
def environment(tmp_path: pathlib.Path) -> dict[str, str]:
    """The variables of a node whose calls fail while a file in the test's directory says so."""
    (tmp_path / "shim.c").write_text(SHIM)
    require("clang", "-shared", "-fPIC", "-o", tmp_path / "shim.so", tmp_path / "shim.c")
    return os.environ | {"LD_PRELOAD": str(tmp_path / "shim.so"), "SHORTAGES": str(tmp_path)}


@contextlib.contextmanager
def shortage(node: Node, kind: str) -> Iterator[None]:
    limits = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
    if kind == "descriptors":
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
    pathlib.Path(kind).touch()
    yield
    pathlib.Path(kind).unlink()
    resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, limits)


def commands() -> list[tuple[object, ...]]:
    """Commands that need the peers, a new log file, and the worker for passwords."""
    return [
        ("SET", "large", os.urandom(500_000)), ("GET", "large"), ("INCR", "count"),
        ("ACL", "SETUSER", "ann", "on", ">password"), ("AUTH", "ann", "password")]


def serves_everything(node: Node) -> None:
    with Connection(node.resp) as connection:
        connection.call("EVAL", "for i = 1, 2e6 do end return 1", 0)
        for command in commands():
            connection.call(*command)
    call(node.resp, "SET", "packed", gzip.compress(b"needle"))
    assert node.get("/v1/keys/packed?decode=true") == "needle"
    call(node.resp, "SET", "plain", "haystack")
    assert node.require("grep", "-l", "haystack") == "plain\n"
    call(node.resp, "FLUSHALL")


def attempt(action: Callable[[], object]) -> None:
    with contextlib.suppress(OSError, Failure):
        action()


@pytest.mark.parametrize("kind", CAUSES)
def test_a_node_names_a_shortage_and_outlasts_it(new_cluster, environment, kind: str) -> None:
    cluster = new_cluster(persistent=True)
    node, peer = cluster.create(2)
    node.options = node.options | {"env": environment}
    peer.command += ["--advertise", "localhost"]
    for each in node, peer:
        cluster.launch(each)
    cluster.await_ready()

    def use() -> None:
        with Connection(node.resp, timeout=1) as new:
            new.pipeline(commands())

    def await_cause() -> None:
        wait_until("the log names the cause", lambda: CAUSES[kind] in node.log().lower())

    with Connection(node.resp) as early:
        early.call("PING")
        with shortage(node, kind), repeating(lambda: attempt(use), 0.2):
            # The node must dial its peer again, and use each worker for the first time.
            peer.stop()
            # A name is looked up again only while its link is down.
            if kind == "threads":
                await_cause()
            peer.start()
            early.send(commands()[3:4] + commands()[:1])
            await_cause()
            time.sleep(2)
        for _ in range(2):
            early.reply()
    wait_until("the node is healthy", node.is_healthy)
    serves_everything(node)


def test_a_client_is_told_why_its_connection_is_refused(new_cluster, environment) -> None:
    [node] = new_cluster().start(1, env=environment)
    with shortage(node, "epoll-entries"):
        with Connection(node.resp) as connection:
            assert "max_user_watches" in connection.reply()
        with Connection(node.http) as connection:
            response = connection.reader.read()
        assert response.startswith(b"HTTP/1.1 503") and b"max_user_watches" in response


def test_a_password_that_cannot_be_hashed_fails_one_request(new_cluster, environment) -> None:
    [node] = new_cluster().start(1, env=environment)
    call(node.resp, "ACL", "SETUSER", "bob", "on", ">secret")
    with shortage(node, "scrypt"):
        for command in ("AUTH", "bob", "secret"), ("ACL", "SETUSER", "eve", "on", ">other"):
            with pytest.raises(Failure, match="refused the memory"):
                call(node.resp, *command)
    assert call(node.resp, "AUTH", "bob", "secret") == b"OK"
    assert call(node.resp, "ACL", "GETUSER", "eve") is None


def test_the_state_is_written_while_no_descriptor_is_free(new_cluster) -> None:
    [node] = new_cluster().start(1, persistent=True)

    def used() -> set[int]:
        return set(map(int, os.listdir(f"/proc/{node.process.pid}/fd")))

    with contextlib.ExitStack() as stack:
        # Connections fill the gaps, so that no descriptor below the limit is free.
        for _ in range(8):
            connection = stack.enter_context(Connection(node.resp))
            connection.call("PING")
        limit = min(set(range(4096)) - used())
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (limit, limit))
        for user in "ann", "bob":
            assert connection.call("ACL", "SETUSER", user, "on", "nopass") == b"OK"


def test_a_node_without_all_of_its_threads_does_not_start(environment) -> None:
    flags = ["--port", free_port(), "--resp-port", 0, "--http-port", 0, "--data", "data"]
    # The signals, the service manager, the search, the disk, and a later worker.
    for count in 0, 1, 2, 4, 9:
        code, output = run(BINARY, "serve", *flags, env=environment | {"MAX_THREADS": str(count)})
        assert (code, "no thread to spare" in output) == (5, True), output


def test_the_cores_divide_the_limit_on_open_files(new_cluster) -> None:
    cluster = new_cluster("--resp-mode", "cluster")
    [node] = cluster.create(1, cores=2)
    node.command = ["prlimit", "--nofile=1024", *node.command]
    cluster.launch(node)
    cluster.await_ready()
    events = [json.loads(line) for line in node.log().splitlines() if "fd-limit-low" in line]
    assert [event["clients"] for event in events] == [256, 256]
