"""A minimal client for the Redis protocol, which never retries or follows a redirection."""

import socket

from .processes import HOST, TIMEOUT, Failure


class ReplyError(str):
    """An error reply. Other strings are returned as bytes."""


def encode(*arguments):
    parts = [each if isinstance(each, bytes) else str(each).encode() for each in arguments]
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%s\r\n" % (len(p), p) for p in parts)


class Connection:
    """A blocking connection, and a context manager that closes it."""

    def __init__(self, port, host=HOST, timeout=TIMEOUT):
        self.socket = socket.create_connection((host, port), timeout=timeout)
        self.reader = self.socket.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.reader.close()
        self.socket.close()

    def send(self, commands):
        self.socket.sendall(b"".join(encode(*command) for command in commands))

    def reply(self):
        line = self.reader.readline()
        if not line:
            raise ConnectionError("the server closed the connection")
        kind, rest = line[:1], line[1:-2]
        if kind == b"$":
            return None if rest == b"-1" else self.reader.read(int(rest) + 2)[:-2]
        if kind == b"*":
            return None if rest == b"-1" else [self.reply() for _ in range(int(rest))]
        return int(rest) if kind == b":" else ReplyError(rest.decode()) if kind == b"-" else rest

    def pipeline(self, commands):
        """Sends a list of commands at once, and returns their replies, including errors."""
        self.send(commands)
        return [self.reply() for _ in commands]

    def call(self, *command):
        """Returns the reply to a command that must succeed."""
        [reply] = self.pipeline([command])
        if isinstance(reply, ReplyError):
            raise Failure(f"{' '.join(map(str, command))[:200]} failed: {reply}")
        return reply


def call(port, *command):
    """Sends one command that must succeed on a new connection, and returns its reply."""
    with Connection(port) as connection:
        return connection.call(*command)
