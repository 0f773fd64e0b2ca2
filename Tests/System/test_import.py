"""`grepvine import` and `export` on three nodes. The full size needs about 5 GB of memory."""

import contextlib
import gzip
import hashlib
import itertools
import json
import signal
import subprocess

import pytest

from harness import wait_until

FILE = "documents.ndjson"
LINE_SIZE = 500
MAX_MEMORY = 150 << 20
TIMEOUT = 1200
SMALL = 4_000_000
sizes = pytest.mark.parametrize("size", [SMALL, pytest.param(10**9, marks=pytest.mark.slow)])


@pytest.fixture
def nodes(new_cluster):
    return new_cluster("--max-memory", "2g", "--enable-chaos").start(3)


@pytest.fixture
def start(spawn):
    """Returns a function that starts a command against a node, with its output in a pipe."""
    numbers = itertools.count()
    return lambda node, *arguments, **options: spawn(
        f"{arguments[0]}{next(numbers)}", *node.cli(*arguments), stdout=subprocess.PIPE, **options)


def write_documents(size, opener=open):
    """Writes lines with distinct ids. Returns their number, and the command that imports them."""
    with opener(FILE, "wt") as file:
        for number in range(size // LINE_SIZE):
            file.write(f'{{"id":"{number:09}","text":"'.ljust(LINE_SIZE - 3, "x") + '"}\n')
    return size // LINE_SIZE, [
        "import", FILE, "--json", "--prefix", "doc/", "--part-size", min(16 << 20, size // 32)]


def report(importer, code=0, max_memory=MAX_MEMORY):
    """Returns the report of an importer, and checks its exit code and its peak memory."""
    def has_ended():
        # A process that has just exited has no memory to report.
        with contextlib.suppress(TypeError):
            assert importer.resident_bytes(peak=True) < max_memory
        return not importer.is_running()

    wait_until("the importer ends", has_ended, TIMEOUT, pause=0.01)
    assert importer.wait() == code
    return json.load(importer.process.stdout)


def assert_holds_file(start, node, prefix="doc/"):
    exporter = start(node, "export", "--documents", "--prefix", prefix)
    with open(FILE, "rb") as file:
        expected = hashlib.file_digest(file, "sha256").digest()
    assert hashlib.file_digest(exporter.process.stdout, "sha256").digest() == expected
    assert exporter.wait() == 0


@contextlib.contextmanager
def slowed(nodes, size):
    """Makes a small import last for seconds on any machine, so that a fault can hit it."""
    for node in nodes[:2] if size == SMALL else []:
        node.require("chaos", "set", "--delay", "25ms")
    yield
    for node in nodes[:2]:
        node.require("chaos", "heal")


def running_job(node):
    jobs = map(json.loads, node.require("jobs", "--json").splitlines())
    return next((job for job in jobs if job["state"] == "running"), {"applied": 0, "workers": []})


def active_workers(node):
    return sum(bool(worker["active"]) for worker in running_job(node)["workers"])


@sizes
def test_an_import_that_is_killed_halfway_resumes_in_bounded_memory(nodes, start, size):
    count, command = write_documents(size)
    with slowed(nodes, size):
        first = start(nodes[0], *command)
        wait_until("half is stored", lambda: running_job(nodes[0])["applied"] >= count / 2, TIMEOUT)
        assert first.resident_bytes(peak=True) < MAX_MEMORY
        assert first.stop(signal.SIGKILL) == -signal.SIGKILL
    second = report(start(nodes[1], *command))
    assert second["stored"] == count and 0 < second["stored_by_this_run"] <= count / 2
    assert_holds_file(start, nodes[2])


@sizes
def test_an_importer_takes_over_the_part_of_a_suspended_one(nodes, start, size):
    def is_suspended_with_part():
        first.process.send_signal(signal.SIGSTOP)
        return active_workers(nodes[0]) or first.process.send_signal(signal.SIGCONT)

    count, command = write_documents(size // 4)
    with slowed(nodes, size):
        first = start(nodes[0], *command, "--key", "id")
        wait_until("the importer holds a part", is_suspended_with_part)
    assert report(start(nodes[1], *command, "--key", "id"))["stored"] == count
    first.process.send_signal(signal.SIGCONT)
    assert report(first)["stored"] == count
    assert_holds_file(start, nodes[0])


@sizes
def test_two_importers_share_a_file_while_a_node_is_killed(nodes, start, size):
    count, command = write_documents(size // 4)
    with slowed(nodes, size):
        importers = [start(node, *command, "--key", "id") for node in nodes[:2]]
        wait_until("both work", lambda: (
            (job := running_job(nodes[0]))["applied"] and len(job["workers"]) == 2))
        nodes[2].kill()
    for result in map(report, importers):
        assert result["stored"] == count and result["stored_by_this_run"] > 0
    assert_holds_file(start, nodes[0])


@sizes
def test_export_piped_into_import_copies_every_document(nodes, start, size):
    count, command = write_documents(size // 4)
    report(start(nodes[0], *command, "--key", "id"))
    exporter = start(nodes[0], "export", "--prefix", "doc/")
    importer = start(
        nodes[1], "import", "-", "--json", "--prefix", "copy/", stdin=exporter.process.stdout)
    assert report(importer)["stored"] == count and exporter.wait() == 0
    assert_holds_file(start, nodes[0], "copy/")


def test_a_gzip_file_is_inflated(nodes, start):
    count, command = write_documents(1 << 20, gzip.open)
    assert report(start(nodes[0], *command))["stored"] == count


@sizes
def test_a_huge_line_is_rejected_in_bounded_memory(nodes, start, size):
    with open(FILE, "w") as file:
        file.writelines(['{"n":1}\n{"text":"', *["x" * 500_000] * (size // 10**6), '"}\n{"n":3}'])
    limit = ["--max-line-size", "1m"] if size == SMALL else []
    importer = start(nodes[0], "import", FILE, "--json", "--prefix", "long/", *limit)
    result = report(importer, code=3, max_memory=2 * MAX_MEMORY)
    assert (result["stored"], result["rejected"]) == (2, 1)
