"""The recordings, and nodes that start from their data directories."""

import json
import shutil
import types

import pytest

from .observations import FIXTURES


def pytest_generate_tests(metafunc):
    """Runs a test for the recording of each release. One marked `every_build` also runs for the
    builds before 0.2.0, of which only the files are promised.
    """
    if "release" in metafunc.fixturenames:
        names = sorted(path.name for path in FIXTURES.iterdir())
        if not metafunc.definition.get_closest_marker("every_build"):
            names = [name for name in names if name != "0.1.0" and "-dev" not in name]
        metafunc.parametrize("release", names, indirect=True, scope="session")


@pytest.fixture(scope="session")
def release(request, tmp_path_factory):
    """The members of a release's facts.json, with its `name` and the `path` of its files."""
    path = tmp_path_factory.mktemp("recording")
    shutil.unpack_archive(FIXTURES / request.param / "recording.tar.xz", path)
    facts = json.loads((path / "facts.json").read_text())
    yield types.SimpleNamespace(name=request.param, path=path, **facts)
    shutil.rmtree(path)


@pytest.fixture
def unpack(release, new_cluster):
    """Returns a function that creates a cluster from recorded directories, without starting it."""
    def create(name, *flags, **options):
        if name == "cluster":
            flags += (*release.key_flags, "--gossip-encryption", "accept")
        cluster = new_cluster(*release.flags, *flags, persistent=True, **options)
        for node in cluster.create(len(list((release.path / name).iterdir()))):
            shutil.copytree(release.path / name / node.name, node.data)
        return cluster

    return create


@pytest.fixture
def resume(unpack):
    """Like `unpack`, but the function starts the nodes and returns them."""
    def start(name, *flags, **options):
        cluster = unpack(name, *flags, **options)
        for node in cluster.members:
            cluster.launch(node)
        cluster.await_healthy()
        return cluster.members

    return start
