"""Data directories, backups, exports and cursors of every release."""

import hashlib
import json
import shutil

import pytest

from harness import BINARY, Connection, call, require, run

from .frames import crc32c
from .observations import records, replies, wall_clock


def assert_has_keys(node, release):
    assert replies(node, release.reads) == release.reads
    assert call(node.resp, "EXISTS", "expired") == 0
    assert node.request("GET", "/v1/keys/json")[1]["Content-Type"] == "application/json"
    assert node.require("grep", "-l", "order/07[12]").split() == ["order/071", "order/072"]


@pytest.mark.parametrize("name", ["stopped", "killed", "cluster"])
@pytest.mark.every_build
def test_nodes_start_from_their_data_directories(release, resume, name):
    nodes = resume(name)
    assert nodes[0].metrics()["compressed_values"] > 0
    for node in nodes:
        assert_has_keys(node, release)
        # A node starts without a checkpoint or a list of files that it cannot read.
        assert [event for event in records(node.log()) if event["level"] == "error"] == []
    assert call(nodes[0].resp, "INCR", "counter") == 43
    assert call(nodes[0].resp, "HSET", "hash:chunked", 2, "old field", "new", "field") == 1
    if name == "cluster":
        assert nodes[0].metrics()["gossip_keys"] == 2


@pytest.mark.parametrize("name", ["stopped", "cluster"])
@pytest.mark.every_build
def test_a_migrated_directory_has_the_current_format_and_opens_again(release, unpack, name):
    cluster = unpack(name)
    magic = json.loads(require(BINARY, "version", "--json"))["disk_formats"][0].encode()
    # A crash during an earlier migration has left a part of the new file.
    (cluster.members[0].data / "state.tmp").write_bytes(magic)
    for size in "2m", "3m":
        for node in cluster.members:
            cluster.launch(node)
        cluster.await_healthy()
        cluster.await_sync()
        cluster.members[0].require("config", "set", "max-value-size", size)
        assert_has_keys(cluster.members[-1], release)
        for node in cluster.members:
            node.kill()
            state = (node.data / "state").read_bytes()
            assert state.startswith(magic) and b"witnesses" not in state


def test_an_interrupted_migration_of_a_state_without_records_is_no_damage(unpack):
    cluster = unpack("stopped")
    [node] = cluster.members
    is_migrated = (node.data / "state").read_bytes().startswith(b"GRVSTAT2")
    shutil.rmtree(node.data / "records")
    # The first start fails after it has opened the log, and before its first checkpoint.
    (node.data / "state.tmp").mkdir()
    assert run(*node.command)[0] != 0
    (node.data / "state.tmp").rmdir()
    cluster.launch(node)
    if is_migrated:
        cluster.await_ready()
    else:
        assert node.wait() == 2 and "checkpoint is missing" in node.log()


@pytest.mark.every_build
def test_a_process_with_two_cores_starts_from_its_data_directory(resume):
    [node] = resume("cores", "--resp-mode", "cluster", cores=2)
    assert node.require("grep", "-l", "shipped").split() == [f"order/00{n}" for n in range(10)]


@pytest.mark.every_build
def test_accounts_rules_and_settings_still_apply(release, resume):
    [node] = resume("stopped")
    for credentials, denied in [(["app", "a test password"], "DEL"), ([release.token], "GET")]:
        with Connection(node.resp) as connection:
            connection.call("AUTH", *credentials)
            assert connection.call("EXISTS", "order/001") == 1
            assert connection.pipeline([(denied, "text")])[0].startswith("NOPERM")
    assert node.run("import", "-", "--prefix", "logs/", "--key", "n", input='{"n":1}\n')[0] != 0
    node.require("import", "-", "--prefix", "logs/", "--key", "n", input='{"n":1,"id":1}\n')
    assert 6 < call(node.resp, "TTL", "logs/1") / 86400 <= 7
    assert "max-value-size 4m" in " ".join(node.require("config", "list").split())


@pytest.mark.debian("datefudge")
@pytest.mark.every_build
def test_jobs_are_listed_until_they_expire(release, resume):
    with wall_clock(release.time + 3600):
        [node] = resume("stopped")
        [job], [recorded] = records(node.require("jobs", "--json")), release.jobs
    for field in "id", "kind", "owner", "state", "created", "applied":
        assert job[field] == recorded[field]


@pytest.mark.debian("datefudge")
def test_leases_are_held_until_they_expire(release, resume):
    with wall_clock(release.time + 3600):
        [node] = resume("stopped")
        assert records(node.require("leases", "--json")) == getattr(release, "leases", [])


@pytest.mark.every_build
def test_a_backup_is_restored(release, new_cluster):
    require(BINARY, "backup", "verify", release.path / "backup")
    [node] = new_cluster().start(1)
    node.require("restore", release.path / "backup")
    assert_has_keys(node, release)


@pytest.mark.every_build
def test_an_export_is_imported(release, new_cluster):
    [node] = new_cluster().start(1)
    node.require("import", release.path / "export.ndjson")
    assert_has_keys(node, release)


def test_feed_cursors_and_session_tokens_are_accepted(release, resume):
    [node] = resume("stopped")
    # The journal is in memory, so the feed must report that it lost the write after the cursor.
    feed = records(node.get(f"/v1/changes?follow=false&cursor={release.feed}"))
    assert "gap" in [record["type"] for record in feed]
    read = dict(target="/v1/keys/session?consistency=one",
                headers={"Grepvine-Session": release.session})
    assert node.get(**read) == "value"


def test_version_lists_the_recorded_formats(release):
    current = json.loads(require(BINARY, "version", "--json"))
    for field in "protocol_versions", "disk_formats", "backup_formats":
        assert set(release.version[field]) <= set(current[field])
    starts = {path.read_bytes()[:8] for path in release.path.glob("cluster/**/*") if path.is_file()}
    assert {start.decode() for start in starts if start[:3] == b"GRV"} <= {*current["disk_formats"]}


@pytest.mark.parametrize("pattern, has_later_number", [
    ("state", True), ("state", False), ("keyring", True), ("keyring", False),
    ("records/*.records", True), ("records/checkpoint", True), ("records/checkpoint", False),
    ("records/new-files", True)])
def test_a_node_refuses_an_unknown_format_and_keeps_its_data(unpack, pattern, has_later_number):
    def contents():
        return {each: each.read_bytes() for each in [path, *node.data.glob("records/*.records")]}

    node = unpack("cluster").members[2]
    path = max(node.data.glob(pattern))
    data = bytearray(path.read_bytes())
    if has_later_number:
        data[7:8] = b"9"
    else:
        data += b"a later field"
    if path.suffix == ".records":
        data[40:44] = crc32c(data[:40])
    elif path.name == "new-files":
        end = 12 + 8 * int.from_bytes(data[8:12], "little")
        data[end:] = crc32c(data[:end])
    elif path.name == "checkpoint":
        data[-4:] = crc32c(data[:-4])
    else:
        data[8:40] = hashlib.sha256(data[40:]).digest()
    path.write_bytes(data)
    before = contents()
    code, output = run(*node.command)
    assert code == 2 and str(path) in output and "another release" in output
    assert "corrupt" not in output and "remove" not in output
    assert contents() == before


def test_a_backup_of_an_unknown_format_is_refused(release, tmp_path):
    manifest = shutil.copytree(release.path / "backup", tmp_path / "backup") / "manifest"
    lines = b"".join([b"grepvine-backup 99\n", *manifest.read_bytes().splitlines(True)[1:-1]])
    manifest.write_bytes(lines + b"crc32c %d\n" % int.from_bytes(crc32c(lines), "little"))
    code, output = run(BINARY, "backup", "verify", "backup")
    assert code != 0 and "newer version" in output and "corrupt" not in output
