"""The HTTP API with unchanged programs: ccache, sccache, curl, syslog-ng and schemathesis."""

import collections
import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time

import pytest

from harness import ROOT, TIMEOUT, call, free_port, require, run, wait_until

pytestmark = pytest.mark.debian("curl")
UNITS = 5


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def compile_all(launcher, environment):
    """Compiles some sources through the launcher, and returns the object files' contents."""
    objects = []
    for number in range(UNITS):
        pathlib.Path(f"{number}.c").write_text(f"int f(int x) {{ return x * {number}; }}\n")
        require(launcher, "gcc", "-c", f"{number}.c", "-o", "unit.o", env=environment)
        objects.append(pathlib.Path("unit.o").read_bytes())
        os.remove("unit.o")
    return objects


# Each build starts with an empty local cache, and returns its objects and its number of hits.
def ccache(url, token):
    environment = dict(
        os.environ, CCACHE_DIR=tempfile.mkdtemp(dir=os.getcwd()), CCACHE_REMOTE_ONLY="1",
        CCACHE_REMOTE_STORAGE=f"{url}|bearer-token={token}|connect-timeout=30000")
    objects = compile_all("ccache", environment)
    counts = dict(map(str.split, require("ccache", "--print-stats", env=environment).splitlines()))
    return objects, int(counts["direct_cache_hit"]) + int(counts["preprocessed_cache_hit"])


def sccache(url, token):
    program = pathlib.Path(sys.executable).with_name("sccache")
    environment = dict(os.environ, SCCACHE_WEBDAV_ENDPOINT=url, SCCACHE_WEBDAV_TOKEN=token,
                       SCCACHE_SERVER_PORT=str(free_port()), SCCACHE_IDLE_TIMEOUT="60")

    def hits_and_writes():
        output = require(program, "--show-stats", "--stats-format=json", env=environment)
        counts = json.loads(output)["stats"]
        return sum(counts["cache_hits"]["counts"].values()), counts["cache_writes"]

    subprocess.run([program, "--start-server"], env=environment, timeout=TIMEOUT, check=True)
    try:
        objects = compile_all(program, environment)
        # sccache stores a result after the compiler has returned.
        wait_until("every result is stored", lambda: sum(hits_and_writes()) == UNITS)
        return objects, hits_and_writes()[0]
    finally:
        run(program, "--stop-server", env=environment)


@pytest.mark.debian("ccache", "gcc")
@pytest.mark.parametrize(
    "build", [ccache, pytest.param(sccache, marks=[pytest.mark.slow, pytest.mark.pypi("http")])])
def test_a_build_through_a_killed_node_is_a_hit_through_another(new_cluster, build):
    first, second, third = nodes = new_cluster().start(3)
    first.require("rule", "set", "cache/", "--ttl", "1h")
    token = first.create_token("write", "--prefix", "cache/")
    # The change closes this connection too, possibly before the reply.
    with contextlib.suppress(ConnectionError):
        call(first.resp, "ACL", "SETUSER", "default", "off")
    wait_until("all nodes require a token",
               lambda: all(node.request("GET", "/v1/keys")[0] == 401 for node in nodes))
    objects, hits = build(f"{first.url}/v1/keys/cache", token)
    assert hits == 0
    first.kill()
    assert build(f"{second.url}/v1/keys/cache", token) == (objects, UNITS)
    entries = json.loads(third.get("/v1/keys", headers=bearer(token)))["keys"]
    assert len(entries) >= UNITS
    for key in keys(entries):
        headers = third.request("HEAD", f"/v1/keys/{key}", headers=bearer(token))[1]
        assert 3e6 < int(headers["Grepvine-TTL"].removesuffix("ms")) <= 3.6e6


@pytest.fixture
def curl(spawn, certs):
    """Returns a function for a response's records. curl reads only as fast as they are consumed."""
    def records(node, target, token):
        output = spawn("curl", "curl", "-sSN", "--max-time", TIMEOUT, "--cacert", certs / "ca.pem",
                       "--oauth2-bearer", token, node.url + target, stdout=subprocess.PIPE)
        return (json.loads(line) for line in output.process.stdout if line.endswith(b"\n"))

    return records


def read_through(records, **members):
    """Returns the records up to the first one that has these members, or else all of them."""
    read = []
    for record in records:
        read.append(record)
        if members.items() <= record.items():
            break
    return read


def keys(records):
    return [record["key"] for record in records if "key" in record]


@pytest.mark.slow
def test_the_client_timeout_ends_a_stalled_stream_but_no_slow_or_idle_one(new_cluster, certs, curl):
    node, _, other = new_cluster("--client-timeout", "3s", tls_dir=certs).start(3)
    token = node.create_token("admin")
    read_through(idle := curl(other, "/v1/changes?prefix=idle/", token), type="checkpoint")
    body = (json.dumps({"text": "x" * 10_000}) + "\n") * 2000
    assert node.request("POST", "/v1/ingest?prefix=bulk/", body, bearer(token))[0] == 200
    target = "/v1/changes?prefix=bulk/&existing&values&follow=false"
    slow, stalled, read = curl(node, target, token), curl(node, target, token), []
    # 200 KB per second is too slow for the kernel to report the socket as writable in time.
    for _ in range(300):
        read.append(next(slow))
        time.sleep(0.05)
    assert len(keys([*read, *slow])) == 2000
    assert len(keys(stalled)) < 2000
    node.require("set", "idle/key", "value")
    assert keys(read_through(idle, key="idle/key")) == ["idle/key"]


@pytest.mark.parametrize("target", ["/v1/changes", "/v1/grep?pattern=needle&follow&existing=0"])
def test_a_stream_has_only_its_tokens_keys_and_ends_on_revocation(new_cluster, certs, curl, target):
    admin, node, _ = new_cluster(tls_dir=certs).start(3)
    created = json.loads(admin.create_token("read", "--prefix", "team/", "--json"))
    read_through(records := curl(node, target, created["token"]), type="checkpoint")
    for key in "other/key", "team/key":
        admin.require("set", key, "needle")
    read = read_through(records, key="team/key")
    admin.require("token", "revoke", created["id"])
    read += records
    assert keys(read) == ["team/key"] and read[-1]["code"] == "unauthenticated"


def test_a_node_that_stops_ends_its_streams_which_resume_at_another(new_cluster, certs, curl):
    first, second, third = new_cluster(tls_dir=certs).start(3)
    token = first.create_token("admin")
    read = read_through(records := curl(third, "/v1/changes", token), type="checkpoint")
    first.require("set", "before", "value")
    read += read_through(records, key="before")
    third.stop()
    read += records
    assert keys(read) == ["before"] and read[-1]["code"] == "unavailable"
    cursor = [record["cursor"] for record in read if "cursor" in record][-1]
    first.require("set", "after", "value")
    read = list(curl(second, f"/v1/changes?follow=false&cursor={cursor}", token))
    assert "after" in keys(read) and "gap" not in [record["type"] for record in read]


# The recipe of docs/guides/import.md.
SYSLOG_NG = """@version: 3.38
options {{ use-uniqid(yes); }};
source app {{ file("{directory}/app.log" flags(no-parse) follow-freq(0.1) log-iw-size(5000)); }};
destination grepvine {{
  http(url({urls})
       body("$(format-json id=$UNIQID time=$ISODATE message=$MSG)")
       batch-lines(500) batch-timeout(200) workers(3) time-reopen(2) timeout(60)
       persist-name("grepvine") response-action(413 => drop));
}};
log {{ source(app); destination(grepvine); flags(flow-control); }};
"""


@pytest.mark.slow
@pytest.mark.debian("syslog-ng-core", "syslog-ng-mod-http")
def test_syslog_ng_ships_each_line_once_while_a_node_dies_and_returns(new_cluster, spawn, tmp_path):
    def append_lines(first, end):
        with open("app.log", "a") as log:
            log.writelines(f'request number-{n}-end from "é\\{n % 7}"\n' for n in range(first, end))

    def ingested(nodes, outcome="stored"):
        name = f'ingest_documents_total{{outcome="{outcome}"}}'
        return sum(node.metrics()[name] for node in nodes)

    def occurrences(node):
        """Returns how often a QUORUM grep finds each line; nothing if the grep is incomplete."""
        code, output = node.run(
            "grep", "-o", "number-[0-9]+-end", "--consistency", "quorum", "--timeout", "100s")
        return collections.Counter([] if code else map(int, re.findall(r"-(\d+)-end", output)))

    cluster = new_cluster()
    victim, *survivors = nodes = cluster.start(3)
    urls = " ".join(f'"{node.url}/v1/ingest?prefix=logs/&key=id"' for node in nodes)
    pathlib.Path("conf").write_text(SYSLOG_NG.format(directory=tmp_path, urls=urls))
    append_lines(0, 50_000)
    shipper = spawn(
        "syslog-ng", "/usr/sbin/syslog-ng", "-F", "-e", "--no-caps", "-f", tmp_path / "conf",
        "-R", tmp_path / "state", "-p", tmp_path / "pid", "-c", tmp_path / "control")
    wait_until("the first node receives lines", lambda: ingested([victim]))
    victim.kill()
    before = ingested(survivors)
    append_lines(50_000, 75_000)
    wait_until("the other nodes take over", lambda: ingested(survivors) >= before + 25_000)
    victim.start()
    append_lines(75_000, 100_000)
    cluster.await_healthy()
    wait_until("all lines arrive", lambda: len(occurrences(nodes[1])) >= 100_000, 300, pause=1)
    # syslog-ng sends what it still holds before it exits, so late duplicates would show.
    shipper.stop()
    assert "error sending HTTP request" in shipper.log()
    found = occurrences(victim)
    assert not [(n, found[n]) for n in range(100_000) if found[n] != 1]
    assert ingested(nodes, "rejected") == 0


def shape(value):
    """Returns the names in a JSON value, without the values, which change from call to call."""
    if isinstance(value, dict):
        return {name: shape(member) for name, member in value.items()}
    return [shape(item) for item in value] if isinstance(value, list) else None


def test_routes_have_the_members_that_the_command_line_prints(new_cluster):
    node, *_ = new_cluster().start(3)
    for command in ["topology"], ["explain", "a/b"], ["status"]:
        served = json.loads(node.get(f"/v1/{'/'.join(command)}"))
        assert shape(served) == shape(json.loads(node.require(*command, "--json")))


@pytest.mark.slow
@pytest.mark.pypi("http")
def test_responses_to_generated_requests_obey_the_openapi_document(new_cluster):
    nodes, folder = new_cluster().start(3), ROOT / "Tests/System/openapi"
    require(
        sys.executable, "-m", "schemathesis.cli", "--config-file", folder / "schemathesis.toml",
        "--no-color", "run", f"{nodes[0].url}/v1/openapi.json", "--checks", "all",
        "--header", f"Authorization: Bearer {nodes[0].create_token('admin')}",
        "--seed", os.environ.get("SEED", 1), "--max-examples", os.environ.get("EXAMPLES", 100),
        timeout=1800, env=dict(os.environ, SCHEMATHESIS_HOOKS=f"{folder}/schemathesis_hooks.py"))
    assert all(node.is_ready() for node in nodes)
