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


def relay(device, delay):
    """Returns each packet after the delay. TCP's windows bound the number that are held."""
    held = collections.deque()
    while True:
        timeout = max(0, held[0][0] - time.monotonic()) if held else None
        if select.select([device], [], [], timeout)[0]:
            packet = os.read(device, MTU)
            if packet[0] >> 4 == 4:
                mirrored = packet[:12] + packet[16:20] + packet[12:16] + packet[20:]
                held.append((time.monotonic() + delay, mirrored))
        while held and held[0][0] <= time.monotonic():
            os.write(device, held.popleft()[1])


@contextlib.contextmanager
def delayed_link(delay):
    """Provides the link, with a delay in seconds. Use it in a private network namespace."""
    with open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
        for command in (f"address add {LOCAL}/24 dev {DEVICE}",
                        f"link set {DEVICE} mtu {MTU} txqueuelen 10000 up"):
            subprocess.run(["ip", *command.split()], check=True, timeout=10)
        process = multiprocessing.get_context("fork").Process(
            target=relay, args=(device.fileno(), delay), daemon=True)
        process.start()
        try:
            yield
        finally:
            process.kill()
            process.join()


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
