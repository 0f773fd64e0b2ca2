"""Three zones as network namespaces, with a delay between them and none within each.

The program's own namespace is the first zone. Each machine has its own address and the default
ports. A private /etc/hosts takes the place of DNS.
"""

import contextlib
import ctypes
import http.client
import multiprocessing
import random
import tempfile

from harness import TIMEOUT, Cluster, Node, require
from harness.sandbox import CLONE_NEWNET, unshare

from .delayed_link import DEVICE, ip, open_device, relaying

NAMES = "a", "b", "c"
ADDRESSES = {
    name: [f"10.77.{index}.{host}" for host in range(2, 50)] for index, name in enumerate(NAMES)}
CLIENT_ADDRESS = "10.77.0.1"
SEED_NAME = "nodes.test"
PORTS = 7946, 7379, 8379
MTU = 9000


class Zones(contextlib.ExitStack):
    """Use it after `comparison.enter_network_namespace`. `round_trip` is in seconds.

    `loss.value` is the share of the packets between zones that are dropped.
    """

    def __init__(self, round_trip):
        super().__init__()
        self.namespaces, self.names, devices = {}, {}, []
        self.unused = {name: iter(addresses) for name, addresses in ADDRESSES.items()}
        self.loss = multiprocessing.RawValue("d")
        for index, name in enumerate(NAMES):
            if index:
                unshare(CLONE_NEWNET)
            self.namespaces[name] = self.enter_context(open("/proc/thread-self/ns/net"))
            devices.append(self.enter_context(open_device(MTU)))
            ip("link set lo up")
            ip(f"address add 10.77.{index}.1/16 dev {DEVICE}")
        self.enter(NAMES[0])

        def route(packet):
            if packet[18] < len(devices) and random.random() >= self.loss.value:
                return devices[packet[18]], packet

        self.enter_context(relaying(devices, round_trip / 2, route))
        self.hosts = self.enter_context(tempfile.NamedTemporaryFile("wb", buffering=0))
        self.publish(SEED_NAME, [])
        require("mount", "--bind", self.hosts.name, "/etc/hosts")

    def enter(self, name):
        if ctypes.CDLL(None, use_errno=True).setns(self.namespaces[name].fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), f"cannot enter zone {name}")

    @contextlib.contextmanager
    def inside(self, name):
        """Puts the processes and sockets that this thread creates in the block into a zone."""
        self.enter(name)
        try:
            yield
        finally:
            self.enter(NAMES[0])

    def add_address(self, name):
        address = next(self.unused[name])
        with self.inside(name):
            ip(f"address add {address}/32 dev lo")
        return address

    def publish(self, name, machines):
        """Makes a name resolve to some machines."""
        self.names[name] = [machine.ip for machine in machines]
        lines = [f"{each} {name}\n" for name, listed in self.names.items() for each in listed]
        # One write of a fixed size, so that no lookup finds the file empty or in part.
        self.hosts.seek(0)
        self.hosts.write("".join(["127.0.0.1 localhost\n", *lines]).ljust(4096).encode())


class Machine(Node):
    def __init__(self, name, directory, *flags, zones, zone, **options):
        self.zones, self.zone, self.ip = zones, zone, zones.add_address(zone)
        super().__init__(
            name, directory, "--listen", self.ip, "--zone", zone, "--host-label", name, *flags,
            host=self.ip, ports=PORTS, **options)

    def start(self):
        with self.zones.inside(self.zone):
            super().start()

    def disconnect(self):
        """Takes the address away, after which packets to it get no answer."""
        with self.zones.inside(self.zone):
            ip(f"address delete {self.ip}/32 dev lo")

    def connect_http(self, core=0):
        if self.tls:
            return http.client.HTTPSConnection(
                self.ip, self.http, timeout=TIMEOUT, context=self.tls)
        return http.client.HTTPConnection(self.ip, self.http, timeout=TIMEOUT)


class ZonedCluster(Cluster):
    """Machines that find each other by one name, and differ only in name, address and zone."""

    def __init__(self, zones, *flags, **options):
        super().__init__("--seeds", f"{SEED_NAME}:{PORTS[0]}", "--expect", 3, *flags, **options)
        self.zones = zones

    def create(self, count, *flags, zone=None, **options):
        """Returns new members in `zone`, or else in the zones that have the fewest."""
        for _ in range(count):
            taken = [node.zone for node in self.members]
            self.members = self.members + [Machine(
                f"n{next(self.numbers)}", self.directory, *self.flags, *flags, zones=self.zones,
                zone=zone or min(NAMES, key=taken.count), **self.options | options)]
        self.zones.publish(SEED_NAME, self.members)
        return self.members[-count:]

    def forget(self, node):
        super().forget(node)
        self.zones.publish(SEED_NAME, self.members)
