"""Follows docs/operations/deployment.md on hosts that boot systemd, then makes the service fail."""

import ctypes
import json
import os
import shutil
import socket
import ssl

import pytest

from harness import require, wait_until
from harness.debian import create_root, in_root
from harness.hosts import ADDRESSES, Host, create_bridge
from harness.sandbox import run_isolated, write

CONFIG = "/etc/grepvine/grepvine.json"
CHECK = f"runuser -u grepvine -- grepvine config check --config {CONFIG}"
READY = f"grepvine ready --config {CONFIG} --wait 60s"
ADMIN = "export GREPVINE_TLS_DIR=certs GREPVINE_SERVER=a.example,b.example,c.example\n"
NODE_FILES = ["ca.pem", "node.pem", "node-key.pem", "gossip.key"]
# The endpoint refuses the spans, after libcurl has resolved its name and used TLS.
TRACING = {
    "trace.endpoint": "https://a.example:8379", "trace.ca": "/etc/grepvine/certs/ca.pem",
    "trace.sample": "100%"}
PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_FOR_THREADS = 0x4206, 0x4207, 0x40000000


def configure(host, **more):
    settings = {
        "data": "/var/lib/grepvine", "name": host.name, "listen": "0.0.0.0",
        "advertise": f"{host.name}.example", "seeds": ["a.example", "b.example", "c.example"],
        "expect": 3, "tls.dir": "/etc/grepvine/certs", "max.memory": "32m"}
    write(host.root + CONFIG, json.dumps(settings | more))


def copy_certificates(admin, host):
    for name in NODE_FILES:
        shutil.copy(f"{admin.root}/srv/certs/{name}", f"{host.root}/srv")
    host.require(f"""
        install -d -g grepvine -m 750 /etc/grepvine/certs
        install -g grepvine -m 640 -t /etc/grepvine/certs {" ".join(NODE_FILES)}""")


def stays_down(host, claim, status):
    wait_until("the service ends", lambda: host.unit("ActiveState") in ["inactive", "failed"])
    found = host.unit("ExecMainStatus"), host.unit("NRestarts")
    assert found == (status, "0"), f"{claim}\n{host.journal()[-2000:]}"


def single_node(host):
    code, output = host.run("systemd-analyze verify --man=no grepvine.service")
    assert code == 0 and not output, "systemd-analyze verify has no remarks"
    assert host.unit("ActiveState") == "inactive", "the package does not start the service"
    host.require(f"{CHECK}; systemctl start grepvine; grepvine set k v")
    assert host.unit("StatusText") == "ready", "the installed file starts a node"
    status = host.require(f"cat /proc/{host.unit('MainPID')}/status")
    assert "Seccomp:\t2" in status and "CapBnd:\t0000000000000000" in status, (
        "the node has a system call filter and no capabilities")
    host.require("systemctl stop grepvine")
    stays_down(host, "a stop ends with code 0", "0")

    # The node waits for its checkpoint for as long as the pipe has no writer.
    checkpoint = "/var/lib/grepvine/records/checkpoint"
    host.override("TimeoutStartSec=2")
    host.require(f"""mv {checkpoint} .; mkfifo -m 666 {checkpoint}
        systemctl start --no-block grepvine; sleep 5""")
    assert host.unit("StatusText") == "loading the data directory", "the status shows a recovery"
    host.require(f"timeout 10 cp checkpoint {checkpoint}")
    host.wait_for("SubState", "running")
    assert host.unit("NRestarts") == "0" and host.require("grepvine get k").strip() == "v", (
        "a recovery outlasts TimeoutStartSec")

    host.override()
    host.run("systemctl stop grepvine; chown root /var/lib/grepvine/state")
    code, output = host.run(CHECK)
    assert code == 2 and "Permission denied" in output, "the check finds an unreadable file"
    host.require("rm -r /var/lib/grepvine/*")


def failures_of_one_node(host):
    write(host.root + CONFIG, '{"expect": 3}')
    host.run("systemctl start grepvine; sleep 2")
    stays_down(host, "invalid settings are not tried again", "2")

    write(host.root + CONFIG, '{"listen": "10.0.0.44", "insecure": true}')
    host.run("systemctl start grepvine")
    require("nsenter", "--target", host.init, "--net", "ip", "address", "add", "10.0.0.44/24",
            "dev", "host0")
    host.wait_for("SubState", "running")
    assert "status=5" in host.journal(), "the node starts once the host has its address"

    write(host.root + CONFIG, '{"cores": 2, "resp.port": 0, "name": "core"}')
    host.override("WatchdogSec=2")
    host.require(f"systemctl stop grepvine; systemctl start grepvine; {READY}; sleep 4")
    assert host.unit("NRestarts") == "0", "the watchdog leaves two running cores alone"
    # Only the second core's event loop is stopped, by a tracer.
    threads = require("ps", "-eLo", "tid=,comm=").splitlines()
    thread = int(next(line.split()[0] for line in threads if line.split()[1] == "core-2"))
    for request in [PTRACE_SEIZE, PTRACE_INTERRUPT]:
        if ctypes.CDLL(None).ptrace(request, thread, None, None):
            raise RuntimeError(f"cannot trace thread {thread}")
    wait_until("the watchdog fires", lambda: "Watchdog timeout" in host.journal(), timeout=20)
    while os.WIFSTOPPED(os.waitpid(thread, WAIT_FOR_THREADS)[1]):
        pass
    host.wait_for("NRestarts", "1")
    host.require(READY)
    host.require("systemctl stop grepvine")


def form_cluster(nodes, admin):
    admin.require("grepvine certs create certs --hosts a.example,b.example,c.example,d.example")
    for host in nodes:
        copy_certificates(admin, host)
        configure(host, **(TRACING if host is nodes[1] else {}))
        host.require(f"{CHECK}; systemctl enable --now grepvine")
        if host is nodes[0]:
            status = host.unit("StatusText")
            assert status.startswith("not ready: "), f"the first node starts alone ({status})"
    for host in nodes:
        host.require(READY)
        host.wait_for("StatusText", "ready")
    wait_until("the cluster is healthy", lambda: admin.run(ADMIN + "grepvine status")[0] == 0)


def work(nodes, admin):
    """Uses Lua, TLS, password hashing, and more data than fits into memory."""
    admin.require(ADMIN + """
        mkdir data; for n in $(seq 100); do seq ${n}000000 ${n}060000 > data/$n; done
        grepvine load --consistency all data
        echo secret | grepvine user add app --role write""")
    counts = admin.require(ADMIN + "grepvine grep --count '^[0-9]+059999$'")
    oldest = admin.require(ADMIN + "for k in $(grepvine keys); do grepvine get $k; done | wc -l")
    context = ssl.create_default_context(cafile=f"{admin.root}/srv/certs/ca.pem")
    with context.wrap_socket(
            socket.create_connection((ADDRESSES["a"], 7379), 30), server_hostname="a.example"
    ) as redis, redis.makefile("rb") as replies:
        redis.sendall(b"AUTH app secret\r\nEVAL \"return cjson.decode('42')\" 0\r\n")
        lua = replies.readline(), replies.readline()
    assert len(counts.splitlines()) == 100 and int(oldest) >= 6000100
    assert lua == (b"+OK\r\n", b":42\r\n")
    for host in nodes:
        assert host.unit("NRestarts") == "0", f"a forbidden system call:\n{host.journal()[-2000:]}"


def operate(nodes, admin):
    a, b, c = nodes
    admin.require("grepvine certs renew certs")
    copy_certificates(admin, a)
    process = a.unit("MainPID")
    a.require("systemctl reload grepvine")
    wait_until("a reloads", lambda: '"reloading"' in a.journal())
    a.wait_for("SubState", "running")
    assert "certificates-reloaded" in a.journal() and a.unit("MainPID") == process, (
        "a reload takes new certificates")
    code, _ = a.run("chmod 600 /etc/grepvine/certs/node-key.pem; systemctl reload grepvine")
    assert code != 0 and a.unit("MainPID") == process, "a failed reload leaves the node running"
    copy_certificates(admin, a)

    for host in nodes:
        admin.require(ADMIN + f"grepvine await-sync; grepvine check --safe-to-stop {host.name}")
        host.override("WatchdogSec=6")
        host.require(f"systemctl restart grepvine; {READY}")
    for host in [b, c]:
        host.require("systemctl kill --signal STOP grepvine")
    for host in [b, c]:
        host.wait_for("NRestarts", "1")
    assert "Watchdog timeout" in b.journal()
    assert a.unit("NRestarts") == "0", "the watchdog spares a node that has lost its quorum"


def join_and_leave(admin):
    copy_certificates(admin, admin)
    configure(admin)
    admin.override()
    admin.require(f"systemctl start grepvine; {READY}")
    admin.require(ADMIN + "grepvine topology --wait --timeout 2m; grepvine leave d; sleep 2")
    stays_down(admin, "a member that has left is not restarted", "0")


@pytest.mark.root
@pytest.mark.debian("debootstrap", "iproute2", "procps", "systemd-container")
def test_deployment_guide_works_and_the_service_recovers(package):
    base = create_root("base")
    shutil.copy(package, f"{base}/srv/grepvine.deb")
    require(*in_root(base, "sh", "-ec", """
        export DEBIAN_FRONTEND=noninteractive; apt-get update
        apt-get install --yes --no-install-recommends systemd libcurl4 /srv/grepvine.deb
        """), timeout=900)

    def hosts():
        create_bridge()
        *nodes, admin = [Host(name, base) for name in "abcd"]
        for host in [*nodes, admin]:
            host.override()
        single_node(admin)
        failures_of_one_node(admin)
        form_cluster(nodes, admin)
        work(nodes, admin)
        operate(nodes, admin)
        join_and_leave(admin)

    run_isolated(hosts)
