"""A load generator that sends requests on schedule, even without replies."""

import collections
import gc
import multiprocessing
import random
import select
import socket
import time

from harness import HOST, Failure, encode
from harness.slots import SLOTS, slot_of, slot_ports

# Times are in seconds since 1970. `error` is None if the reply was the expected one.
Sample = collections.namedtuple("Sample", "command scheduled finished error")


class Pipeline:
    """A non-blocking connection and the requests that await its replies."""

    def __init__(self, port):
        self.socket = socket.create_connection((HOST, port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setblocking(False)
        self.fileno = self.socket.fileno
        self.unsent, self.unread, self.waiting = bytearray(), bytearray(), collections.deque()

    def flush(self):
        try:
            del self.unsent[:self.socket.send(self.unsent)]
        except BlockingIOError:
            pass

    def receive(self):
        """Yields each request whose reply is complete, with the first line of that reply."""
        data = self.socket.recv(1 << 16)
        if not data:
            raise Failure("a server closed the load generator's connection")
        self.unread += data
        while (end := self.unread.find(b"\r\n")) >= 0:
            line, length = bytes(self.unread[:end]), end + 2
            if line[:1] == b"$" and line != b"$-1":
                length += int(line[1:]) + 2
            if length > len(self.unread):
                return
            del self.unread[:length]
            yield self.waiting.popleft(), line


def generate(port, keys, value, rate, is_routed, control):
    """Alternates GET and SET until `control` has a message, then sends the samples to it.

    A second message ends the wait for replies.
    """
    gc.disable()  # A collection would show up as latency.
    ports, pipelines, samples = slot_ports(port) if is_routed else [port] * SLOTS, {}, []
    expected = {"GET": b"$%d" % len(value), "SET": b"+OK"}

    def send(command, key, scheduled):
        # Reads have their own connections, so that they do not queue behind a paused write.
        route = command, ports[slot_of(key)]
        pipeline = pipelines.get(route) or pipelines.setdefault(route, Pipeline(route[1]))
        pipeline.unsent += encode("GET", key) if command == "GET" else encode("SET", key, value)
        pipeline.waiting.append((command, key, scheduled))
        pipeline.flush()

    start, sent, is_sending = time.time(), 0, True
    while is_sending or len(samples) < sent:
        while is_sending and (due := start + sent / rate) <= time.time():
            send("SET" if sent % 2 else "GET", random.choice(keys), due)
            sent += 1
        readable, writable, _ = select.select(
            [control, *pipelines.values()],
            [each for each in pipelines.values() if each.unsent], [],
            max(0, due - time.time()) if is_sending else None)
        if control in readable and not is_sending:
            control.recv()
            samples += [(command, scheduled, time.time(), "unanswered")
                        for each in pipelines.values() for command, _, scheduled in each.waiting]
            break
        for pipeline in writable:
            pipeline.flush()
        for source in readable:
            if source is control:
                is_sending = control.recv()
                continue
            for (command, key, scheduled), line in source.receive():
                if line.startswith(b"-MOVED"):
                    ports[slot_of(key)] = int(line.rpartition(b":")[2])
                    send(command, key, scheduled)
                else:
                    error = None if line == expected[command] else line.decode()
                    samples.append((command, scheduled, time.time(), error))
    control.send(samples)


class FixedRateLoad:
    """Runs `generate` in a process of its own. `samples` is set when the `with` block ends.

    Latency counts from the time at which a request was due, and includes its redirections. A stall
    therefore shows in every request that it delays (there is no coordinated omission).

    With `is_routed`, requests go to the primaries of a Redis Cluster. If `grace` is set, requests
    without a reply that many seconds after the block get the error "unanswered".
    """

    def __init__(self, port, keys, value, rate, is_routed=True):
        self.control, self.remote = multiprocessing.Pipe()
        self.process = multiprocessing.get_context("fork").Process(
            target=generate, args=(port, keys, value, rate, is_routed, self.remote))
        self.samples, self.grace = [], None

    def __enter__(self):
        self.process.start()
        self.remote.close()
        return self

    def __exit__(self, error, *_):
        try:
            if not error:
                self.control.send(False)
                if self.grace and not self.control.poll(self.grace):
                    self.control.send(False)
                if not self.control.poll(60):
                    raise Failure("requests had no reply after 60 s")
                self.samples = [Sample(*each) for each in self.control.recv()]
        except (EOFError, OSError):
            raise Failure("the load generator failed") from None
        finally:
            self.process.kill()
            self.process.join()
