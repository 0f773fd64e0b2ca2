"""Checks the files of `make dist` in a minimal Debian root file system without Swift."""

import contextlib
import gzip
import http.server
import json
import os
import pathlib
import re
import shlex
import ssl
import threading

import pytest

from harness import ROOT, Cluster, every, require, run, wait_until
from harness.debian import create_root, in_root

pytestmark = [pytest.mark.root, pytest.mark.debian("debootstrap")]

CONFIGURATION = "etc/grepvine/grepvine.json"
UNIT_LINK = "etc/systemd/system/multi-user.target.wants/grepvine.service"
SCRIPT = "redis.call('SET', KEYS[1], cjson.encode({n = 6 * 7})) return redis.call('GET', KEYS[1])"


class System:
    """A new minimal Debian system. `binary` is a script that runs Grepvine inside it."""

    def __init__(self):
        self.root = pathlib.Path(create_root("debian"))
        self.binary = self.root.with_name("grepvine")
        self.use_command("grepvine")

    def use_command(self, *command):
        self.binary.write_text(
            f'#!/bin/sh\nexec {shlex.join(in_root(self.root, *command))} "$@"\n')
        self.binary.chmod(0o755)

    @contextlib.contextmanager
    def running_node(self, *flags, login=()):
        with Cluster(*flags, binary=self.binary) as cluster:
            [node] = cluster.add(1)
            wait_until("the node is healthy", lambda: node.is_healthy(*login))
            yield node

    def require(self, *command):
        return require(*in_root(self.root, *command), timeout=600)

    def apt(self, *arguments):
        return self.require(
            "DEBIAN_FRONTEND=noninteractive", "apt-get", "--yes", "--no-install-recommends",
            "-o", "Dpkg::Use-Pty=0", *arguments)

    def unpack(self, archive):
        require("tar", "-xzf", archive, "--strip-components=1", "-C", self.root / "usr/local")

    def paths_with(self, word):
        found = require("find", self.root, "-iname", f"*{word}*", "-printf", "%P\n")
        return sorted(found.split())


@pytest.fixture
def system():
    return System()


@pytest.mark.debian("mandoc")
def test_archive_is_small_and_complete(dist, archive, system):
    assert require("sha256sum", "--check", "SHA256SUMS", cwd=dist).count(": OK") == 4
    assert archive.stat().st_size <= 22_000_000
    system.unpack(archive)
    share = system.root / "usr/local/share"
    assert require("mandoc", "-Tlint", share / "man/man1/grepvine.1") == ""
    expected = [
        "bash-completion/completions/grepvine", "zsh/site-functions/_grepvine",
        "fish/vendor_completions.d/grepvine.fish", "doc/grepvine/LICENSE", "doc/grepvine/copyright",
        *(f"doc/grepvine/licenses/*{name}*"
          for name in ["ssl", "lua5.1", "cjson", "msgpack", "zstd", "lz4"])]
    for name in expected:
        assert any(path.stat().st_size for path in share.glob(name)), name


@pytest.mark.debian("gdb")
def test_a_backtrace_names_its_lines(dist, archive, new_cluster, tmp_path):
    require("tar", "-xzf", archive, "--strip-components=1")
    [symbols] = dist.glob("grepvine-*.debug.gz")
    (tmp_path / "bin" / symbols.stem).write_bytes(gzip.decompress(symbols.read_bytes()))
    [node] = new_cluster(binary=tmp_path / "bin/grepvine").start(1)
    # An idle node waits in its event loop, which is among the functions that BOLT moves.
    backtrace = require("gdb", "--batch", "--pid", node.process.pid, "--eval-command", "backtrace")
    [number] = re.findall(r"runIteration.* at \S*GrepvineServer\.swift:(\d+)", backtrace)
    source = (ROOT / "Sources/Server/GrepvineServer.swift").read_text().splitlines()
    assert "poller.wait" in source[int(number) - 1], backtrace


def test_archive_runs_a_secure_cluster_without_libraries(archive, system, new_cluster):
    for library in ["libswift", "libssl", "liblua", "msgpack"]:
        assert not system.paths_with(library)
    system.unpack(archive)
    version = json.loads(system.require("grepvine", "version", "--json"))
    assert archive.name.startswith(f"grepvine-{version['version']}-")

    system.require("grepvine", "certs", "create", "/certs", "--hosts", "127.0.0.1")
    cluster = new_cluster(
        "--tls-dir", "/certs", "--gossip-preset", "local", binary=system.binary, persistent=True)
    system.require("mkdir", "-p", cluster.directory)
    first, second, third = nodes = cluster.add(3)
    admin, ca = ["--tls-dir", "/certs"], system.root / "certs/ca.pem"
    anonymous = ["--tls-ca", "/certs/ca.pem"]
    user = [*anonymous, "--user", "app", "--password-file", "/password"]

    def wait_until_healthy():
        wait_until("the cluster is healthy",
                   lambda: every(lambda node: node.is_healthy(*admin), nodes))

    wait_until_healthy()
    password = os.urandom(16).hex()
    (system.root / "password").write_text(password)
    first.require(
        "user", "add", "app", "--role", "write", "--prefix", "app/", "--password-file", "/password",
        *admin)
    first.require("set", "app/note", "a needle here", "--consistency", "quorum", *user)
    for claim, key, flags in [
        ("without TLS", "app/note", []), ("without a login", "app/note", anonymous),
        ("outside the user's prefix", "other", user),
    ]:
        assert second.run("set", key, "wrong", *flags)[0] > 0, f"a write {claim} is refused"

    first.kill()
    read = second.require("get", "app/note", "--consistency", "quorum", *user)
    assert read.strip() == "a needle here"
    script = run(
        "redis-cli", "--tls", "--cacert", ca, "-p", third.resp, "--user", "app",
        "EVAL", SCRIPT, 1, "app/lua", env={**os.environ, "REDISCLI_AUTH": password})
    assert script == (0, '{"n":42}\n'), "a Lua script with cjson runs over TLS"
    assert "a needle here" in third.require("grep", "ne+dle", "--consistency", "quorum", *user)

    first.start()
    wait_until_healthy()
    assert first.require("get", "app/lua", "--consistency", "all", *user).strip() == '{"n":42}'
    metrics = require("curl", "--silent", "--fail", "--cacert", ca,
                      "--cert", system.root / "certs/admin.pem",
                      "--key", system.root / "certs/admin-key.pem",
                      f"https://127.0.0.1:{first.http}/metrics")
    assert f'commit="{version["commit"]}"' in metrics, "the metrics name the commit"


def later_package(package):
    """Returns a copy of the package with a higher version."""
    require("dpkg-deb", "--raw-extract", package, "later")
    require("sed", "-i", "/^Version:/s/$/+1/", "later/DEBIAN/control")
    require("dpkg-deb", "-Znone", "--build", "later", "later.deb")
    return "later.deb"


@pytest.mark.debian("lintian")
def test_package_passes_lintian(package):
    require("lintian", "--allow-root", "--fail-on", "error,warning", package, timeout=600)


def test_package_keeps_data_and_settings_from_install_to_purge(package, system):
    root, data = system.root, system.root / "var/lib/grepvine"
    require("cp", package, root / "first.deb")
    require("cp", later_package(package), root)
    system.apt("update")
    system.apt("install", "/first.deb")
    assert system.require("dpkg", "--verify", "grepvine") == "", "the package installs"
    assert "libssl.so" in system.require("ldd", "/usr/bin/grepvine"), "it uses the system's OpenSSL"
    owner = system.require("stat", "--format=%U %a", "/var/lib/grepvine").strip()
    assert owner == "grepvine 700", "only the user grepvine can read the data directory"
    assert not os.path.lexists(root / UNIT_LINK), "the service is not enabled"
    system.apt("purge", "grepvine")
    left = system.paths_with("grepvine")
    assert not left, "a purge of the unused package leaves no file"

    system.apt("install", "/first.deb")
    system.use_command(
        "setpriv", "--reuid=grepvine", "--regid=grepvine", "--clear-groups", "/usr/bin/grepvine")
    with system.running_node("--config", f"/{CONFIGURATION}") as node:
        node.require("set", "kept", "across upgrades")
    # The link that `systemctl enable` creates.
    (root / UNIT_LINK).parent.mkdir(parents=True, exist_ok=True)
    (root / UNIT_LINK).symlink_to("/lib/systemd/system/grepvine.service")
    edited = "// Edited.\n" + (root / CONFIGURATION).read_text()
    (root / CONFIGURATION).write_text(edited)
    system.apt("install", "/later.deb")
    assert (root / CONFIGURATION).read_text() == edited and os.path.lexists(root / UNIT_LINK), (
        "an upgrade keeps the edited settings and the enabled service")
    system.apt("remove", "grepvine")
    assert not (root / "usr/bin/grepvine").exists() and (root / CONFIGURATION).exists(), (
        "a removal deletes the binary and keeps the settings")
    system.apt("purge", "grepvine")
    left = system.paths_with("grepvine")
    assert left == ["var/lib/grepvine"] and (data / "state").exists(), (
        "a purge leaves only the data directory")
    system.apt("install", "/first.deb")
    with system.running_node("--config", f"/{CONFIGURATION}") as node:
        assert node.require("get", "kept").strip() == "across upgrades"


class Collector(http.server.BaseHTTPRequestHandler):
    """An OTLP endpoint that keeps the bodies of its requests."""

    bodies = []

    def do_POST(self):
        self.bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def test_archive_exports_traces_with_libcurl(archive, system):
    """The archive's OpenSSL and the one that libcurl loads must work in the same process."""
    system.unpack(archive)
    system.require("grepvine", "certs", "create", "/certs", "--hosts", "127.0.0.1")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(system.root / "certs/node.pem", system.root / "certs/node-key.pem")
    server = http.server.HTTPServer(("127.0.0.1", 0), Collector)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    flags = ["--tls-dir", "/certs", "--trace-endpoint", f"https://127.0.0.1:{server.server_port}",
             "--trace-ca", "/certs/ca.pem", "--trace-sample", "100%", "--trace-service", "archive"]

    refused = run(system.binary, "serve", *flags)
    assert refused[0] > 0 and "libcurl4" in refused[1], "without libcurl, tracing is an error"
    system.apt("update")
    system.apt("install", "libcurl4")
    with system.running_node(*flags, login=["--tls-dir", "/certs"]) as node:
        def write():
            return node.run("set", "traced", "value", "--tls-dir", "/certs")[0] == 0

        wait_until("spans arrive", lambda: write() and Collector.bodies)
        assert write() and b"archive" in Collector.bodies[0], (
            "with libcurl, a node serves TLS and exports spans over HTTPS")
        assert node.stop() == 0, "it shuts down with both copies of OpenSSL"
