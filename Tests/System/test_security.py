"""TLS, users and tokens on three nodes, with redis-cli, redis-py, GLIDE, curl and the CLI."""

import contextlib
import functools
import pathlib
import random
import socket
import ssl
import time

import glide_sync as glide
import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from harness import BINARY, HOST, TIMEOUT, repeating, require, run, wait_until

pytestmark = pytest.mark.debian("curl", "openssl", "redis-tools")
PASSWORD = "correct horse battery staple"
CA = "certs/ca.pem"


@pytest.fixture
def cluster(new_cluster, certs, monkeypatch):
    """Three nodes with two keys and the user alice, who may write `team/`."""
    # Otherwise redis-py parses all of the system's authorities for each connection.
    monkeypatch.setenv("SSL_CERT_FILE", CA)
    cluster = new_cluster("--resp-mode", "cluster", "--client-host", "localhost", tls_dir=certs)
    cluster.start(3)
    cluster.require("set", "team/key", "shared value", "--consistency", "all")
    cluster.require("set", "other/key", "private value", "--consistency", "all")
    pathlib.Path("secret").write_text(PASSWORD + "\n")
    cluster.require(
        "user", "add", "alice", "--role", "write", "--prefix", "team/", "--password-file", "secret")
    return cluster


@pytest.fixture
def token(cluster):
    """A token that may read `team/`. After the test, no log may hold it or the password."""
    token = read_token(cluster)
    yield token
    assert not [node for node in cluster.members if PASSWORD in node.log() or token in node.log()]


def read_token(cluster, expires="30d"):
    return cluster.members[0].create_token("read", "--prefix", "team/", "--expires", expires)


def connect(node):
    context = ssl.create_default_context(cafile=CA)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    plain = socket.create_connection((HOST, node.resp), timeout=TIMEOUT)
    return context.wrap_socket(plain, server_hostname="localhost")


def redis_py(kind, port, user=None, secret=None, **options):
    return kind(host="localhost", port=port, username=user, password=secret, ssl=True,
                ssl_ca_certs=CA, ssl_check_hostname=True, socket_timeout=TIMEOUT,
                retry=Retry(NoBackoff(), 0), **options)


def master_port(node, key):
    """Returns the port that serves a key, which a standalone client must connect to."""
    with redis_py(redis.RedisCluster, node.resp, ssl_certfile="certs/admin.pem",
                  ssl_keyfile="certs/admin-key.pem") as client:
        return client.get_node_from_key(key).port


# Each client returns the value of a key, or its error, as text. A token has no user name, and a
# secret of None sends no credentials.
def with_redis_cli(node, user, secret, key):
    login = (["--user", user] if user else []) + (["--pass", secret] if secret else [])
    return run("redis-cli", "--tls", "--cacert", CA, "--no-auth-warning", "-c", "-h", "localhost",
               "-p", node.resp, *login, "get", key)[1]


def with_redis_py(node, user, secret, key, kind=redis.Redis):
    port = master_port(node, key) if kind is redis.Redis else node.resp
    try:
        with redis_py(kind, port, user, secret) as client:
            return str(client.get(key))
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        return f"{type(error).__name__}: {error}"


def with_glide(node, user, secret, key, kind="GlideClient"):
    glide.Logger.set_logger_config(glide.LogLevel.OFF)
    port = master_port(node, key) if kind == "GlideClient" else node.resp
    tls = glide.TlsAdvancedConfiguration(root_pem_cacerts=pathlib.Path(CA).read_bytes())
    configuration = getattr(glide, f"{kind}Configuration")(
        [glide.NodeAddress("localhost", port)], use_tls=True, request_timeout=30_000,
        credentials=glide.ServerCredentials(secret, user) if secret else None,
        advanced_config=getattr(glide, f"Advanced{kind}Configuration")(
            connection_timeout=30_000, tls_config=tls))
    try:
        with contextlib.closing(getattr(glide, kind).create(configuration)) as client:
            return str(client.get(key))
    except glide.GlideError as error:
        return str(error)


def with_curl(node, user, secret, key):
    login = ["--user", f"{user}:{secret}"] if user else ["--oauth2-bearer", secret]
    return run("curl", "-sS", "-w", "status %{http_code}", "--cacert", CA, *login if secret else [],
               f"https://localhost:{node.http}/v1/grep?pattern=value&prefix={key}"
               "&consistency=quorum")[1]


def with_command_line(node, user, secret, key):
    pathlib.Path("secret").write_text(secret or "")
    login = ["--user", user, "--password-file", "secret"] if user else ["--token", secret]
    return run(BINARY, "get", key, "--server", f"localhost:{node.rpc}",
               *(["--tls-dir", "certs", *login] if secret else ["--tls-ca", CA]))[1]


# Each client, with what its errors contain for a bad login and for a key that it may not read.
REDIS = (["noauth", "wrongpass", "authenticat", "invalid username"], ["no permissions"])
CLIENTS = {
    "redis-cli": (with_redis_cli, *REDIS),
    "redis-py": (with_redis_py, *REDIS),
    "redis-py cluster": (functools.partial(with_redis_py, kind=redis.RedisCluster), *REDIS),
    "GLIDE": (with_glide, *REDIS),
    "GLIDE cluster": (functools.partial(with_glide, kind="GlideClusterClient"), *REDIS),
    "curl": (with_curl, ["status 401"], ["status 200", "status 403"]),
    "grepvine": (with_command_line, ["unauthenticated"], ["permission-denied"]),
}


def test_all_clients_log_in_before_and_after_a_node_is_killed(cluster, token):
    def assert_clients_work(node):
        for name, (read, _, _) in CLIENTS.items():
            assert "shared value" in read(node, "alice", PASSWORD, "team/key"), name
            assert "shared value" in read(node, None, token, "team/key"), name
        with redis_py(redis.RedisCluster, node.resp, "alice", PASSWORD) as client:
            assert all(client.set(f"team/{number}", "value") for number in range(50))

    *survivors, victim = cluster.members
    assert_clients_work(survivors[0])
    victim.kill()
    wait_until("n3 is dead", lambda: all("dead" in node.run("members")[1] for node in survivors))
    assert_clients_work(survivors[1])


def test_all_nodes_refuse_bad_credentials_even_after_a_restart(cluster, token):
    cluster.members[2].kill()
    cluster.members[2].start()
    cluster.await_healthy()
    expired, revoked = read_token(cluster, expires="1s"), read_token(cluster)
    cluster.require("token", "revoke", revoked.split("_")[1])
    time.sleep(1)  # The lifetime of the token.
    logins = [(None, None), ("alice", "wrong"), (None, expired), (None, revoked)]
    # Failed logins are slowed, so they are spread over the nodes.
    for node, (name, (read, bad_login, forbidden)) in zip(cluster.members * 3, CLIENTS.items()):
        cases = [(login, "team/key", bad_login) for login in logins]
        for login, key, errors in [*cases, ((None, token), "other/key", forbidden)]:
            reply = read(node, *login, key)
            assert any(error in reply.lower() for error in errors), (name, login, reply)
            assert "shared value" not in reply and "private value" not in reply, (name, login)


def test_a_read_token_cannot_write(cluster, token):
    code, output = cluster.run("set", "team/key", "changed", "--token", token)
    assert code and "permission-denied" in output
    assert "shared value" in cluster.require("get", "team/key")


@pytest.mark.parametrize("seconds", [TIMEOUT, pytest.param(2, marks=pytest.mark.slow)])
def test_a_token_is_valid_at_once_and_revocation_closes_its_connections(cluster, token, seconds):
    connections = list(map(connect, cluster.members))
    for connection in connections:
        connection.sendall(f"AUTH {token}\r\n".encode())
        assert connection.recv(100) == b"+OK\r\n"
    start = time.monotonic()
    cluster.require("token", "revoke", token.split("_")[1])
    for connection in connections:
        with connection, contextlib.suppress(ConnectionError, ssl.SSLError):
            while reply := connection.recv(1000):
                assert reply.startswith(b"-")
    assert time.monotonic() - start < seconds


def test_no_call_fails_while_certificates_are_replaced(cluster, token, certs):
    nodes = cluster.members

    def certificate(node):
        with connect(node) as connection:
            return connection.getpeercert(binary_form=True)

    def read_on_new_connections():
        with redis_py(redis.Redis, port, None, token) as reader:
            assert reader.get("team/key") == b"shared value"
        assert "shared value" in nodes[2].require("get", "team/key", "--token", token)

    port = master_port(nodes[1], "team/key")
    with (redis_py(redis.RedisCluster, nodes[0].resp, "alice", PASSWORD) as client,
          repeating(lambda: client.set(f"team/{random.randrange(100)}", "value"), pause=0.005),
          repeating(read_on_new_connections, pause=0.02)):
        for replaces_key in False, True:
            old = certificate(nodes[0])
            if replaces_key:
                (certs / "node-key.pem").unlink()
            require(BINARY, "certs", "renew", certs)
            wait_until("all nodes have reloaded", lambda: old not in map(certificate, nodes))
            read_on_new_connections()


def test_every_port_requires_tls_1_2_or_later(new_cluster, certs):
    [node] = new_cluster(tls_dir=certs).start(1)
    for port in node.rpc, node.resp, node.http:
        # Level 0 lets the client offer old versions, so that the refusal is the node's.
        client = ["openssl", "s_client", "-connect", f"{HOST}:{port}", "-cipher",
                  "DEFAULT@SECLEVEL=0", "-CAfile", CA, "-verify_return_error"]
        for version in "-tls1", "-tls1_1":
            assert "alert protocol version" in run(*client, version)[1]
        for version in "-tls1_2", "-tls1_3":
            require(*client, version)
    code, output = run(BINARY, "get", "key", "--server", node.address)
    assert code and "TLS" in output
