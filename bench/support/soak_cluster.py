"""The cluster of the soak test, which requires TLS and tokens, and the collector of its traces."""

import collections
import contextlib
import http.client
import http.server
import json
import socket
import ssl
import threading

from harness import BINARY, Connection, Failure, encode, require, run, wait_until

from .zones import ADDRESSES, CLIENT_ADDRESS, SEED_NAME, ZonedCluster

# The name of the machines that are ready, as of a service in Kubernetes.
SERVICE_NAME = "cache.test"
# Seconds after which a client gives up on a machine that has gone silent.
TIMEOUT = 10
# A grep without hits sends nothing until it ends, and may take ten minutes (docs/reference/grep.md).
GREP_TIMEOUT = 600


class SecureCluster(ZonedCluster):
    """The harness presents the administrator's certificate, and clients a token of their role.

    `serving` has the machines that a load balancer would use.
    """

    def __init__(self, zones, *flags, **options):
        super().__init__(zones, *flags, **options)
        self.certs = self.options["tls_dir"] = self.directory / "certs"
        require(BINARY, "certs", "create", self.certs, "--hosts", ",".join(
            [SEED_NAME, SERVICE_NAME, *(each for zone in ADDRESSES.values() for each in zone)]))
        self.tls, self.tokens = ssl.create_default_context(cafile=self.certs / "ca.pem"), {}
        # A reply that a kill has cut short must be an error, and not a shorter value.
        self.tls.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF
        self.serving = []

    def create(self, count, *flags, **options):
        nodes = super().create(count, *flags, **options)
        for node in nodes:
            node.tls.load_cert_chain(self.certs / "admin.pem", self.certs / "admin-key.pem")
        return nodes

    def serve(self, *nodes):
        """Waits until machines are ready, and sends clients to them."""
        for node in nodes:
            wait_until(f"{node} is ready", node.is_ready, self.timeout, pause=0.25)
        self.serving = [each for each in self.members if each in nodes or each in self.serving]
        self.zones.publish(SERVICE_NAME, self.serving)

    def drain(self, *nodes):
        """Sends no new clients to machines."""
        self.serving = [each for each in self.serving if each not in nodes]
        self.zones.publish(SERVICE_NAME, self.serving)

    def create_tokens(self):
        self.tokens = {role: self.members[0].create_token(role) for role in ("read", "write")}

    def connect(self, node, role="write"):
        """Returns a Redis connection, which has logged in unless `role` is None."""
        connection = Connection(node.resp, node.ip, TIMEOUT)
        connection.socket = self.tls.wrap_socket(
            connection.socket, server_hostname=node.ip, suppress_ragged_eofs=False)
        connection.reader = connection.socket.makefile("rb")
        if role:
            connection.call("AUTH", self.tokens[role])
        return connection

    @contextlib.contextmanager
    def request(self, node, target, timeout=TIMEOUT):
        """Yields the unread response to a GET. Its status must be 200.

        Whatever the `timeout` of a read, TCP keepalive notices a silent machine within `TIMEOUT`.
        """
        client = http.client.HTTPSConnection(node.ip, node.http, timeout=TIMEOUT, context=self.tls)
        with contextlib.closing(client):
            client.connect()
            client.sock.settimeout(timeout)
            client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option, value in [(socket.TCP_KEEPIDLE, 2), (socket.TCP_KEEPINTVL, 2),
                                  (socket.TCP_USER_TIMEOUT, 1000 * TIMEOUT)]:
                client.sock.setsockopt(socket.IPPROTO_TCP, option, value)
            client.request("GET", target, None, {"Authorization": f"Bearer {self.tokens['read']}"})
            with client.getresponse() as response:
                if response.status != 200:
                    raise Failure(f"{node} returned {response.status}: {response.read(1000)}")
                yield response

    def count_refusals(self, node):
        """Tries plaintext on the three ports, and TLS without a token. Counts the refusals."""
        count = "TLS" in run(BINARY, "get", "key", "--server", node.address)[1]
        for port, request in (node.resp, encode("PING")), (node.http, b"GET / HTTP/1.1\r\n\r\n"):
            with Connection(port, node.ip) as plain:
                plain.socket.sendall(request)
                count += b"requires TLS" in plain.socket.recv(4096)
        with self.connect(node, role=None) as anonymous:
            return count + ("NOAUTH" in str(anonymous.pipeline([("GET", "key")])))


class Collector(http.server.ThreadingHTTPServer):
    """An OTLP receiver that counts spans. While `is_down`, it hangs up without a response."""

    def __init__(self):
        super().__init__((CLIENT_ADDRESS, 0), Export)
        self.url, self.is_down = f"http://{CLIENT_ADDRESS}:{self.server_port}", False
        self.counts = collections.Counter()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Export(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        if self.server.is_down:
            self.server.counts["unanswered exports"] += 1
            return
        # The sender may be killed at any point.
        with contextlib.suppress(OSError, ValueError):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            for resource in body["resourceSpans"]:
                for scope in resource["scopeSpans"]:
                    self.server.counts["collected spans"] += len(scope["spans"])
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}")
