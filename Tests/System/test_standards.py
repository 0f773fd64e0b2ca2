"""What RFC 9110 and OpenTelemetry require of a node."""

import email.utils
import os
import pathlib
import subprocess
import time

import pytest

from harness import BINARY, HOST, TIMEOUT, Connection, call, require, run

ENDPOINT = "OTEL_EXPORTER_OTLP_ENDPOINT"
# Gives every name a loopback address, as Debian's /etc/hosts does for that of the machine.
RESOLVER = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>

int getaddrinfo(
    const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
    __typeof__(&getaddrinfo) next = dlsym(RTLD_NEXT, "getaddrinfo");
    return next(hints->ai_flags & AI_NUMERICHOST ? host : "127.0.0.1", port, hints, found);
}
"""


def test_every_http_response_has_a_date(new_cluster) -> None:
    [node] = new_cluster().start(1)
    for target in "/readyz", "/absent":
        date = node.request("GET", target)[1]["Date"]
        parsed = email.utils.parsedate_to_datetime(date)
        assert email.utils.format_datetime(parsed, usegmt=True) == date
        assert abs(parsed.timestamp() - time.time()) < 60
    with Connection(node.http) as connection:
        connection.socket.sendall(b"nonsense\r\n\r\n")
        assert b"\r\ndate: " in connection.reader.read()


def test_a_put_has_an_entity_tag_only_if_its_body_was_stored(new_cluster) -> None:
    [node] = new_cluster().start(1)
    pathlib.Path("schema").write_text('{"properties": {"level": {"default": "info"}}}')
    node.require("rule", "set", "logs/", "--schema", "schema")
    stored = b'{"id":1,"level":"info"}'
    for body in b'{"id":1}', stored:
        headers = node.request("PUT", "/v1/keys/logs/1", body)[1]
        assert call(node.resp, "GET", "logs/1") == stored
        assert ("ETag" in headers) == (body == stored)


@pytest.mark.parametrize("name, value", [
    (ENDPOINT, "collector:4317"), ("OTEL_EXPORTER_OTLP_TIMEOUT", "600000"),
    ("OTEL_EXPORTER_OTLP_TIMEOUT", "-1"), ("OTEL_EXPORTER_OTLP_COMPRESSION", "zstd"),
    ("OTEL_EXPORTER_OTLP_CERTIFICATE", "ca.pem"), ("OTEL_EXPORTER_OTLP_HEADERS", "secret"),
    ("OTEL_RESOURCE_ATTRIBUTES", "a"), ("OTEL_SERVICE_NAME", "s" * 1000)], ids=lambda s: s[:40])
def test_an_unusable_opentelemetry_variable_is_a_warning(name: str, value: str) -> None:
    variables = os.environ | {ENDPOINT: f"http://{HOST}:4318", name: value}
    warnings = subprocess.run(
        [BINARY, "config", "check"], env=variables, capture_output=True, text=True, check=True,
        timeout=TIMEOUT).stderr
    assert name in warnings and "is ignored" in warnings and "secret" not in warnings


def test_a_timeout_of_0_is_the_longest_but_only_for_opentelemetry() -> None:
    variables = os.environ | {ENDPOINT: f"http://{HOST}:4318"}
    shown = require(BINARY, "config", "show", env=variables | {"OTEL_EXPORTER_OTLP_TIMEOUT": "0"})
    assert ["trace.timeout", "300s"] in [line.split()[:2] for line in shown.splitlines()]
    assert run(BINARY, "config", "check", env=variables | {"GREPVINE_TRACE_TIMEOUT": "0"})[0] == 2


def test_anchors_in_a_path_stay_anchors(new_cluster) -> None:
    [node] = new_cluster().start(1)
    call(node.resp, "JSON.SET", "k", "$", '["a", "^a$"]')
    for pattern, found in ("^a$", b'["a"]'), (r"\\^a[$]", b'["^a$"]'):
        assert call(node.resp, "JSON.GET", "k", f'$[?search(@, "{pattern}")]') == found


def test_a_name_that_resolves_to_loopback_is_reported(new_cluster) -> None:
    pathlib.Path("hosts.c").write_text(RESOLVER)
    require("clang", "-shared", "-fPIC", "-o", "hosts.so", "hosts.c")
    variables = os.environ | {"LD_PRELOAD": os.path.abspath("hosts.so")}
    cluster = new_cluster("--listen", "a.example", "--insecure", env=variables)
    [node] = cluster.add(1)
    cluster.await_ready()
    assert "listening-on-loopback" in node.log()
