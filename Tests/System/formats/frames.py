"""RPC frames and gossip datagrams: their capture on loopback, and their replay."""

import collections
import contextlib
import socket
import struct

from harness import HOST, TIMEOUT

HEADER_SIZE = 64
HELLO, WELCOME, REJECTED, REQUEST, RESPONSE = 1, 2, 3, 10, 11
# Linux constants that Python lacks.
ETH_P_IP, SO_RCVBUFFORCE = 0x800, 33


def crc32c(data):
    state = 0xFFFFFFFF
    for byte in data:
        state ^= byte
        for _ in range(8):
            state = state >> 1 ^ 0x82F63B78 * (state & 1)
    return struct.pack("<I", state ^ 0xFFFFFFFF)


class Frame(bytes):
    kind = property(lambda self: self[4])
    request = property(lambda self: int.from_bytes(self[8:16], "little"))
    body = property(lambda self: self[HEADER_SIZE:])

    def with_body(self, body):
        before, after = struct.pack("<I", HEADER_SIZE + len(body)) + self[4:36], self[40:64] + body
        return Frame(before + crc32c(before + bytes(4) + after) + after)


class Link:
    """A connection to a node's RPC port, and a context manager that closes it."""

    def __init__(self, node):
        self.socket = socket.create_connection((HOST, node.rpc), timeout=TIMEOUT)
        self.reader = self.socket.makefile("rb")
        self.send = self.socket.sendall

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.reader.close()
        self.socket.close()

    def receive(self):
        if not (size := self.reader.read(4)):
            raise ConnectionError("the node closed the connection")
        return Frame(size + self.reader.read(int.from_bytes(size, "little") - 4))

    def ask(self, frame):
        """Returns the reply to a frame, and skips announcements of the topology."""
        self.send(frame)
        while (reply := self.receive()).request != frame.request:
            pass
        return reply


class Traffic:
    """The datagrams that a port received, and the frames of its connections."""

    def __init__(self, port):
        self.port, self.datagrams = port, []
        self.streams, self.origins = collections.defaultdict(bytearray), {}

    def add(self, packet):
        segment = packet[(packet[0] & 15) * 4:]
        source, target, sequence = struct.unpack_from("!HHI", segment)
        if packet[9] == socket.IPPROTO_UDP and target == self.port:
            self.datagrams.append(segment[8:])
        elif packet[9] == socket.IPPROTO_TCP and (data := segment[(segment[12] >> 4) * 4:]):
            offset = (sequence - self.origins.setdefault((source, target), sequence)) % 2**32
            stream = self.streams[source, target]
            stream += bytes(max(0, offset - len(stream)))
            stream[offset:offset + len(data)] = data

    def connections(self):
        """Returns the received and the sent frames of each connection that the port accepted."""
        return [(split(stream), split(self.streams.get((target, source), b"")))
                for (source, target), stream in self.streams.items() if target == self.port]


def split(stream):
    frames = []
    while HEADER_SIZE <= (size := int.from_bytes(stream[:4], "little")) <= len(stream):
        frames.append(Frame(stream[:size]))
        stream = stream[size:]
    return frames


@contextlib.contextmanager
def capturing(port):
    """Yields a port's `Traffic`, which is complete when the block ends."""
    traffic = Traffic(port)
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as tap:
        tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 256 << 20)
        tap.bind(("lo", ETH_P_IP))
        yield traffic
        with contextlib.suppress(BlockingIOError):
            while True:
                traffic.add(tap.recv(1 << 17))
