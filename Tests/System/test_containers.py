"""Builds the image with Podman, and runs compose.yaml with Docker Compose on Podman's API."""

import json
import os
import shlex
import socket
import ssl

import pytest

from harness import ROOT, require, run, wait_until
from harness.debian import create_root
from harness.sandbox import run_isolated, write

COMPOSE = [
    *shlex.split(os.environ.get("COMPOSE", "docker compose")), "--file",
    f"{ROOT}/deploy/container/compose.yaml"]


def configure_podman():
    """Keeps all of Podman's state in the current directory and on a private mount."""
    here = os.getcwd()
    # Podman limits the length of `runroot`, so that directory is on this mount too.
    require("mount", "-t", "tmpfs", "tmpfs", "/etc/containers")
    write("/etc/containers/policy.json", '{"default": [{"type": "insecureAcceptAnything"}]}')
    write("/etc/containers/storage.conf", f"""[storage]
        driver = "overlay"
        graphroot = "{here}/storage"
        runroot = "/etc/containers/run"
        """)
    write("/etc/containers/containers.conf", f"""[containers]
        cgroups = "disabled"
        log_driver = "k8s-file"
        default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
        [network]
        network_backend = "netavark"
        network_config_dir = "{here}/networks"
        [engine]
        cgroup_manager = "cgroupfs"
        events_logger = "file"
        lock_type = "file"
        tmp_dir = "/etc/containers/tmp"
        """)
    os.environ["DOCKER_HOST"] = "unix:///run/podman.sock"


def build(image, dist):
    """Builds on a minimal Debian system instead of debian:slim, and so needs no registry."""
    configure_podman()
    require("tar", "-cf", "base.tar", "--exclude=*.deb", "-C", create_root("base"), ".")
    require("podman", "import", "base.tar", "base", timeout=300)
    require("podman", "build", "--format", "docker", "--isolation", "chroot", "--pull-never",
            "--build-arg", "BASE=base", "--file", f"{ROOT}/deploy/container/Containerfile",
            "--tag", image, dist, timeout=900)


def compose(*arguments):
    return require(*COMPOSE, *arguments, timeout=90)


def state(name):
    return json.loads(require("podman", "inspect", f"grepvine-{name}-1"))[0]["State"]


def is_healthy(name):
    """Runs the image's health check, which Podman schedules only under systemd."""
    return run("podman", "healthcheck", "run", f"grepvine-{name}-1")[0] == 0


def cli(*arguments):
    """Runs the service `cli` detached, because Podman 4.3 loses output when Compose attaches."""
    compose("run", "--detach", "--no-TTY", "--name", "cli", "cli", *arguments)
    code, output = require("podman", "wait", "cli").strip(), require("podman", "logs", "cli")
    require("podman", "rm", "cli")
    assert code == "0", output
    return output


def up():
    compose("up", "--detach")
    wait_until("the nodes are healthy", lambda: all(map(is_healthy, "abc")))


def operate(image, spawn):
    configure_podman()
    code, output = run("podman", "run", "--rm", "--network", "none", image)
    assert code == 2 and "refusing to listen" in output, "the image is not open by default"
    assert image in compose("config", "--images").split(), "compose.yaml names this version"
    spawn("podman", "podman", "system", "service", "--time", 0, os.environ["DOCKER_HOST"])
    wait_until("Podman listens", lambda: os.path.exists("/run/podman.sock"))
    up()
    cli("set", "greeting", "hello")
    cli("await-sync")
    cli("status")
    inside = compose("exec", "--no-TTY", "a", "sh", "-c", "cat /proc/1/comm; id -u; ls /certs")
    assert inside.split() == "grepvine 10001 ca.pem gossip.key node-key.pem node.pem".split(), (
        "the node is process 1, is not root, and has only its own keys")

    token = cli("token", "create", "--role", "write").strip()
    authority = compose("exec", "--no-TTY", "a", "cat", "/certs/ca.pem")
    with ssl.create_default_context(cadata=authority).wrap_socket(
            socket.create_connection(("127.0.0.1", 7380), 30), server_hostname="localhost"
    ) as redis, redis.makefile("rb") as replies:
        redis.sendall(f"GET greeting\r\nAUTH {token}\r\nGET greeting\r\n".encode())
        lines = [replies.readline() for _ in range(4)]
    assert lines[0].startswith(b"-NOAUTH") and lines[3] == b"hello\r\n", (
        "a Redis client logs in at a published port")

    compose("stop", "c")
    assert state("c")["ExitCode"] == 0, "a stop ends with code 0"
    assert is_healthy("a"), "a node stays healthy while a minority is down"
    compose("stop", "b")
    wait_until("a is unhealthy without a quorum", lambda: not is_healthy("a"))
    up()
    compose("down")
    up()
    assert cli("get", "greeting").strip() == "hello", "the data outlasts the containers"
    compose("down", "--volumes")


@pytest.mark.root
@pytest.mark.debian(
    "debootstrap", "iproute2", "podman", "crun", "netavark", "aardvark-dns", "iptables")
def test_compose_file_runs_a_secure_cluster(dist, package, spawn):
    image = "grepvine:" + require("dpkg-deb", "--field", package, "Version").strip()
    run_isolated(lambda: build(image, dist), shares_network=True)
    run_isolated(lambda: operate(image, spawn))
