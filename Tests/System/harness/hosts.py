"""Debian hosts that boot systemd, as systemd-nspawn containers on one bridge."""

import os

from .processes import Process, require, run, wait_until
from .sandbox import write

ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3", "d": "10.0.0.4"}


def create_bridge():
    require("ip", "link", "add", "hosts", "up", "type", "bridge")
    require("ip", "address", "add", "10.0.0.254/24", "dev", "hosts")


class Host:
    """A booted copy of the root file system `base`, with the name NAME.example."""

    def __init__(self, name, base):
        self.name, self.root = name, os.path.abspath(name)
        for directory in [name, f"{name}.upper", f"{name}.work"]:
            os.mkdir(directory)
        layers = f"lowerdir={base},upperdir={name}.upper,workdir={name}.work"
        require("mount", "-t", "overlay", "-o", layers, "overlay", name)
        names = "".join(f"{address} {host}.example\n" for host, address in ADDRESSES.items())
        write(f"{name}/etc/hosts", "127.0.0.1 localhost\n" + names)
        write(f"{name}/etc/hostname", f"{name}\n")
        write(f"{name}/etc/machine-id", "")
        group = f"/sys/fs/cgroup/{name}"
        os.mkdir(group)
        self.nspawn = Process(
            name, ".",
            ["systemd-nspawn", "--boot", "--directory", name, "--register=no", "--keep-unit",
             "--network-bridge=hosts", "--resolv-conf=off", "--link-journal=no"],
            preexec_fn=lambda: write(f"{group}/cgroup.procs", "0"))
        self.nspawn.start()
        wait_until(f"{name} boots", self.has_booted)
        address = f"{ADDRESSES[name]}/24"
        for change in [["address", "add", address, "dev", "host0"], ["link", "set", "host0", "up"]]:
            require("nsenter", "--target", self.init, "--net", "ip", *change)

    def has_booted(self):
        assert self.nspawn.is_running(), self.nspawn.log()
        self.init = run("pgrep", "-P", self.nspawn.process.pid, "--exact", "systemd")[1].strip()
        return self.init and self.run("systemctl is-system-running")[1].startswith(
            ("running", "degraded"))

    def run(self, script):
        """Runs shell commands as root in /srv; returns the exit code and all output."""
        return run(
            "nsenter", "--target", self.init, "--mount", "--uts", "--ipc", "--net", "--pid",
            "env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "sh", "-ec",
            f"exec 2>&1; cd /srv\n{script}", timeout=150)

    def require(self, script):
        code, output = self.run(script)
        if code:
            journal = self.run("journalctl --no-pager -n 30 -u grepvine")[1]
            raise RuntimeError(f"on {self.name}, `{script}` exited with {code}:\n{output}{journal}")
        return output

    def unit(self, name):
        """Returns a property of grepvine.service."""
        return self.require(f"systemctl show grepvine --value --property {name}").strip()

    def wait_for(self, name, value):
        wait_until(f"{name} is {value} on {self.name}", lambda: self.unit(name) == value)

    def journal(self):
        return self.require("journalctl --sync; journalctl --no-pager --output cat --unit grepvine")

    def override(self, *lines):
        """Replaces the test's additions to the [Service] section."""
        directory = f"{self.root}/etc/systemd/system/grepvine.service.d"
        os.makedirs(directory, exist_ok=True)
        # A forbidden system call must not go unnoticed.
        always = ["[Service]", "SystemCallErrorNumber=kill", "RestartSec=1"]
        write(f"{directory}/test.conf", "\n".join(always + list(lines)) + "\n")
        self.require("systemctl daemon-reload")
