"""The pod network: a bridge, a namespace for each pod, and a DNS server that lags behind."""

import itertools
import re
import socket
import struct
import threading
import time

from harness import require

GATEWAY = "10.244.0.1"
# CoreDNS keeps records, and their absence, for this many seconds by default.
CACHE_TIME = 30
# The time between a change of a pod and the change of its record.
PUBLISH_DELAY = 2


def ip(*commands, namespace=None):
    selection = ["-n", namespace] if namespace else []
    require("ip", *selection, "-batch", "-", input="\n".join(commands))


class Network:
    """Must be created inside `run_isolated`."""

    def __init__(self):
        ip("link add pods address 02:00:00:00:00:01 type bridge",
           f"address add {GATEWAY}/24 dev pods", "link set pods up")
        self.serials, self.hosts = itertools.count(), itertools.count(10)

    def attach(self, address=None):
        """Returns a new namespace and its address, which by default has never been used."""
        address = address or f"10.244.0.{next(self.hosts)}"
        name = f"pod{next(self.serials)}"
        # A hardware address for each IP address keeps the neighbours' ARP entries valid.
        hardware = f"02:00:00:00:00:{int(address.split('.')[3]):02x}"
        ip(f"netns add {name}",
           f"link add {name} type veth peer name eth0 address {hardware} netns {name}",
           f"link set {name} master pods up")
        ip("link set lo up", f"address add {address}/24 dev eth0", "link set eth0 up",
           namespace=name)
        return name, address

    def detach(self, name):
        ip(f"link delete {name}", f"netns delete {name}")


class NameServer:
    """Answers queries for the addresses that `records()` maps each name to."""

    def __init__(self, records):
        self.records, self.published, self.cache = records, {}, {}
        # While this is set, all answers come from these records.
        self.frozen = None
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((GATEWAY, 53))
        for work in (self.publish, self.serve):
            threading.Thread(target=work, daemon=True).start()

    def publish(self):
        while True:
            records = self.records()
            time.sleep(PUBLISH_DELAY)
            self.published = records

    def addresses(self, name):
        # CoreDNS derives these answers from the name alone (`pods insecure`).
        if match := re.fullmatch(r"(\d+(?:-\d+){3})\.[^.]+\.pod\.cluster\.local", name):
            return [match[1].replace("-", ".")]
        if frozen := self.frozen:
            return frozen.get(name, [])
        expiry, addresses = self.cache.get(name, (None, None))
        if expiry is None or expiry < time.monotonic():
            addresses = self.published.get(name, [])
            self.cache[name] = (time.monotonic() + CACHE_TIME, addresses)
        return addresses

    def serve(self):
        while True:
            query, client = self.socket.recvfrom(512)
            labels, end = [], 12
            while query[end]:
                labels.append(query[end + 1:end + 1 + query[end]].decode())
                end += 1 + query[end]
            addresses = self.addresses(".".join(labels))
            answers = addresses if query[end + 1:end + 3] == b"\0\1" else []
            flags = 0x8180 if addresses else 0x8183
            reply = query[:2] + struct.pack(">5H", flags, 1, len(answers), 0, 0) + query[12:end + 5]
            for address in answers:
                reply += struct.pack(">3HIH", 0xC00C, 1, 1, CACHE_TIME, 4)
                reply += socket.inet_aton(address)
            self.socket.sendto(reply, client)
