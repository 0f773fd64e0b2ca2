"""Fixtures of all system tests. See docs/internals/testing.md."""

import contextlib
import os
import signal

import pytest

from harness import BINARY, ROOT, Cluster, ProcessGroup, installing, require

# Like Ctrl-C, SIGTERM lets the fixtures stop their processes.
signal.signal(signal.SIGTERM, signal.default_int_handler)


def pytest_runtest_setup(item):
    if item.get_closest_marker("root") and os.geteuid() != 0:
        pytest.fail("this test must run as root", pytrace=False)
    for marker in item.iter_markers("debian"):
        installing.debian(*marker.args)
    for marker in item.iter_markers("pypi"):
        installing.pypi(*marker.args)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Adds the ends of the logs that were written during a failed test to its report."""
    report = yield
    if report.failed and (factory := item.funcargs.get("tmp_path_factory")):
        for path in sorted({path.resolve() for path in factory.getbasetemp().glob("*/*.log")}):
            if path.stat().st_mtime >= call.start:
                lines = path.read_text(errors="replace").splitlines()[-5:]
                report.sections.append((str(path), "\n".join(line[:300] for line in lines)))
    return report


@pytest.fixture(autouse=True)
def working_directory(tmp_path, monkeypatch):
    """Runs each test in an empty directory."""
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def new_cluster(tmp_path_factory):
    """Returns a function that creates an empty `Cluster`, which lasts until the test ends."""
    with contextlib.ExitStack() as stack:
        yield lambda *flags, **options: stack.enter_context(
            Cluster(*flags, directory=tmp_path_factory.mktemp("cluster"), **options))


@pytest.fixture
def spawn(tmp_path):
    """Returns `ProcessGroup.spawn`, for processes that last until the test ends."""
    with ProcessGroup(tmp_path) as group:
        yield group.spawn


@pytest.fixture
def certs(tmp_path):
    """The directory `certs`, with the certificates and keys of a secure cluster."""
    require(BINARY, "certs", "create", tmp_path / "certs")
    return tmp_path / "certs"


@pytest.fixture(scope="session")
def dist():
    """The output of `make dist`. DIST names a directory that has it already."""
    if "DIST" not in os.environ:
        require("make", "-C", ROOT, "dist", timeout=3600)
    return ROOT / os.environ.get("DIST", "dist")


@pytest.fixture
def archive(dist):
    [path] = dist.glob("grepvine-*.tar.gz")
    return path


@pytest.fixture
def package(dist):
    [path] = dist.glob("grepvine_*.deb")
    return path
