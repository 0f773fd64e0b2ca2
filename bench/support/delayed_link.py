"""A network link with a fixed delay, for kernels with or without netem.

Packets to MIRROR leave through a TUN device. A relay process holds each one for the delay, swaps
its source and destination addresses, which keeps all checksums valid, and writes it back. A server
that listens on LOCAL is thus reached at MIRROR, with the delay in each direction.
"""

import collections
import contextlib
import fcntl
import multiprocessing
import os
import select
import socket
import statistics
import struct
import subprocess
import time

LOCAL, MIRROR = "10.77.0.1", "10.77.0.2"
DEVICE = "delayed"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
MTU = 65535


def relay(devices, delay, route):
    """Forwards each packet after the delay. TCP's windows bound the number that are held."""
    held = collections.deque()
    while True:
        timeout = max(0, held[0][0] - time.monotonic()) if held else None
        for device in select.select(devices, [], [], timeout)[0]:
            packet = os.read(device.fileno(), MTU)
            if packet[0] >> 4 == 4 and (delivery := route(packet)):
                held.append((time.monotonic() + delay, delivery))
        while held and held[0][0] <= time.monotonic():
            device, packet = held.popleft()[1]
            os.write(device.fileno(), packet)


@contextlib.contextmanager
def relaying(devices, delay, route):
    """Runs a relay process. `route` returns a device and the packet for it, or None to drop it."""
    process = multiprocessing.get_context("fork").Process(
        target=relay, args=(devices, delay, route), daemon=True)
    process.start()
    try:
        yield
    finally:
        process.kill()
        process.join()


def ip(command):
    subprocess.run(["ip", *command.split()], check=True, timeout=10)


def open_device(mtu=MTU):
    """Creates the TUN device of the current network namespace, and returns its file."""
    device = open("/dev/net/tun", "r+b", buffering=0)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    ip(f"link set {DEVICE} mtu {mtu} txqueuelen 10000 up")
    return device


@contextlib.contextmanager
def delayed_link(delay):
    """Provides the link, with a delay in seconds. Use it in a private network namespace."""
    def mirror(packet):
        return device, packet[:12] + packet[16:20] + packet[12:16] + packet[20:]

    with open_device() as device, relaying([device], delay, mirror):
        ip(f"address add {LOCAL}/24 dev {DEVICE}")
        yield


def one_way_delay():
    """Returns the median time that a datagram takes through the link, in seconds."""
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind((LOCAL, 0))
        probe.settimeout(5)
        samples = []
        for _ in range(101):
            start = time.monotonic()
            probe.sendto(b"?", (MIRROR, probe.getsockname()[1]))
            probe.recv(1)
            samples.append(time.monotonic() - start)
    return statistics.median(samples)
