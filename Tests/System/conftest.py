"""Fixtures of all system tests. See docs/testing.md."""

import contextlib
import os
import signal

import pytest

from harness import ROOT, Cluster, ProcessGroup, require

# Like Ctrl-C, SIGTERM lets the fixtures stop their processes.
signal.signal(signal.SIGTERM, signal.default_int_handler)


def pytest_runtest_setup(item):
    if item.get_closest_marker("root") and os.geteuid() != 0:
        pytest.fail("this test must run as root", pytrace=False)
    for marker in item.iter_markers("debian"):
        require(ROOT / "Scripts/install-packages.sh", *marker.args, timeout=1800)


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
