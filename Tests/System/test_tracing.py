"""Spans that nodes export to real OTLP receivers, and to collectors that have failed."""

import base64
import contextlib
import json
import os
import pathlib
import pty
import secrets
import select
import signal
import socket
import termios
import time
import urllib.request

import pytest

from harness import HOST, TIMEOUT, ProcessGroup, free_port, installing, wait_until

pytestmark = pytest.mark.slow


class MLflow:
    """A client of MLflow's tracking server, which stores OTLP spans and returns them by trace."""

    def __init__(self, port):
        self.url = f"http://{HOST}:{port}"

    def is_ready(self):
        with contextlib.suppress(OSError), urllib.request.urlopen(f"{self.url}/health"):
            return True

    def request(self, path, body=None):
        headers = {"Content-Type": "application/json", "x-mlflow-experiment-id": "0"}
        query = urllib.request.Request(self.url + path, body and json.dumps(body).encode(), headers)
        with urllib.request.urlopen(query, timeout=TIMEOUT) as response:
            return json.load(response)

    def begin_trace(self):
        """Stores a caller's span. Returns its trace ID and the headers that pass it on."""
        trace, span, now = secrets.token_hex(16), secrets.token_hex(8), time.time_ns()
        spans = [{"traceId": trace, "spanId": span, "name": "caller", "kind": 3,
                  "startTimeUnixNano": str(now), "endTimeUnixNano": str(now + 1)}]
        self.request("/v1/traces", {"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]})
        return trace, {"traceparent": f"00-{trace}-{span}-01"}

    def stored(self, trace):
        target = f"/api/3.0/mlflow/traces/get?allow_partial=true&trace_id=tr-{trace}"
        return self.request(target).get("trace", {})

    def senders(self, trace):
        """Returns the nodes that have sent spans of a trace.

        MLflow keeps one value of each resource attribute for the whole trace, so every node has an
        attribute of its own, `sender.NAME`.
        """
        tags = self.stored(trace).get("trace_info", {}).get("tags", {})
        return {name.removeprefix("sender.") for name in tags if name.startswith("sender.")}

    def spans(self, trace):
        """Returns a trace's spans as dictionaries of their attributes, ID, parent and name."""
        return [
            {**{each["key"]: next(iter(each["value"].values())) for each in span["attributes"]},
             "id": base64.b64decode(span["span_id"]).hex(), "name": span["name"],
             "parent": base64.b64decode(span.get("parent_span_id", "")).hex(),
             "kind": span["kind"].removeprefix("SPAN_KIND_")}
            for span in self.stored(trace).get("spans", [])]

    def recent_traces(self):
        location = {"type": "MLFLOW_EXPERIMENT", "mlflow_experiment": {"experiment_id": "0"}}
        found = self.request(
            "/api/3.0/mlflow/traces/search", {"locations": [location], "max_results": 200})
        return [each["trace_id"].removeprefix("tr-") for each in found.get("traces", [])]


@pytest.fixture(scope="module")
def mlflow(tmp_path_factory):
    client = MLflow(port := free_port())
    with ProcessGroup(tmp_path_factory.mktemp("mlflow")) as group:
        # MLflow's job runners take memory and CPU time, and traces do not need them.
        group.spawn(
            "mlflow", installing.environment("mlflow"), "-m", "mlflow", "server", "--port", port,
            "--workers", 1, "--backend-store-uri", "sqlite:///mlflow.db", cwd=group.directory,
            env=os.environ | {"MLFLOW_SERVER_ENABLE_JOB_EXECUTION": "false"})
        wait_until("MLflow is ready", client.is_ready, 300)
        yield client


@pytest.fixture
def cluster(new_cluster, mlflow):
    pathlib.Path("headers").write_text("x-mlflow-experiment-id: 0\n")
    # Background work is traced at any share above 0.
    cluster = new_cluster("--trace-endpoint", mlflow.url, "--trace-headers-file", "headers",
                          "--trace-sample", "0.0001%", "--trace-timeout", "60s")
    for node in cluster.create(3):
        node.command += ["--trace-attributes", f"sender.{node.name}=true"]
        cluster.launch(node)
    cluster.await_healthy()
    return cluster


def answering_peers(spans, name):
    """Returns the peers that recorded a server span below a client span of this name."""
    parents = {span["parent"] for span in spans if span["kind"] == "SERVER"}
    return {span["grepvine.peer"] for span in spans
            if span["name"] == name and span["kind"] == "CLIENT" and span["id"] in parents}


def is_tree(spans):
    ids = {span["id"] for span in spans}
    return [span["parent"] for span in spans if span["parent"] not in ids] == [""]


def test_a_request_is_one_trace_across_nodes_below_the_callers_span(mlflow, cluster):
    def traced(method, target, body, condition, min_nodes=3):
        trace, headers = mlflow.begin_trace()
        assert node.request(method, target, body, headers)[0] < 300
        wait_until(f"the trace of {target} is complete",
                   lambda: is_tree(spans := mlflow.spans(trace)) and condition(spans), pause=1)
        assert len(mlflow.senders(trace)) >= min_nodes
        return trace

    def reaches_both_peers(spans):
        return answering_peers(spans, "replica/write") == {"n2", "n3"}

    node = cluster.members[0]
    traced("PUT", "/v1/keys/greeting?consistency=quorum", "hello", reaches_both_peers)
    documents = "".join(json.dumps({"id": number, "m": "needle"}) + "\n" for number in range(50))
    trace = traced(
        "POST", "/v1/ingest?prefix=logs/&key=id", documents,
        lambda spans: reaches_both_peers(spans) and "ingest batch" in [s["name"] for s in spans])
    wait_until("the log has the trace's ID", lambda: f'"trace_id":"{trace}"' in node.log())
    traced("GET", "/v1/grep?pattern=needle&consistency=quorum", None,
           lambda spans: answering_peers(spans, "replica/search"), min_nodes=2)
    wait_until("every node counts its spans", lambda: all(
        each.metrics()["trace_spans_exported_total"] for each in cluster.members))


def test_hint_replay_repair_and_rebalancing_are_traces(mlflow, cluster):
    def await_trace(root):
        """Waits for a trace with this root and a server span, which a peer has recorded."""
        wait_until(f"a {root} is traced", lambda: any(
            any(span["name"] == root and not span["parent"] for span in spans)
            and any(span["kind"] == "SERVER" for span in spans)
            for spans in map(mlflow.spans, mlflow.recent_traces())), pause=1)

    def write_without_third(loses_hints):
        third.process.send_signal(signal.SIGSTOP)
        wait_until("n3 is dead", lambda: '"dead"' in first.run("members", "--json")[1])
        for _ in range(20):
            assert first.request("PUT", f"/v1/keys/{secrets.token_hex(8)}", "v")[0] < 300
        if loses_hints:
            first.kill()
            first.start()
        third.process.send_signal(signal.SIGCONT)
        cluster.await_healthy()

    first, second, third = cluster.members
    write_without_third(loses_hints=False)
    await_trace("hint replay")
    write_without_third(loses_hints=True)
    second.run("repair")
    await_trace("merkle repair")
    cluster.add(1)
    await_trace("rebalance copy")


def test_the_opentelemetry_receiver_accepts_gzip_and_requires_its_token(new_cluster, spawn):
    """The Collector's receiver runs in otel-tui, which shows spans on a terminal."""
    def is_shown(text):
        while select.select([screen], [], [], 0)[0]:
            shown.extend(os.read(screen, 1 << 16))
        return text in shown

    (screen, terminal), shown, port = pty.openpty(), bytearray(), free_port()
    termios.tcsetwinsize(terminal, (60, 200))
    spawn("otel-tui", installing.conda_forge("otel-tui", "0.7.1"), "--host", HOST, "--http", port,
          "--grpc", free_port(), "--disable-internal-metrics",
          process_group=None, preexec_fn=lambda: os.login_tty(terminal),
          env=os.environ | {"TERM": "xterm-256color", "AUTH_TOKEN": "let-me-in"})
    wait_until("otel-tui has started", lambda: is_shown(b"Traces"))
    flags = ["--trace-endpoint", f"http://{HOST}:{port}", "--trace-sample", "100%"]
    [refused] = new_cluster(*flags).start(1)
    [allowed] = new_cluster(*flags, "--trace-headers", "Authorization=Bearer%20let-me-in",
                            "--trace-compression", "gzip", "--trace-service", "orchard").start(1)
    for node in allowed, refused:
        node.request("PUT", "/v1/keys/k", "v")
    wait_until("the span is shown", lambda: is_shown(b"orchard") and is_shown(b"/v1/keys"))
    wait_until("the refusal is logged", lambda: is_shown(b"") and "status 401" in refused.log())


@pytest.mark.parametrize("hangs, reason", [(False, "connect"), (True, "timed out")])
def test_a_failed_collector_delays_neither_writes_nor_a_shutdown(new_cluster, hangs, reason):
    def is_queue_full():
        assert max(node.request("PUT", "/v1/keys/k", "v")[0] for _ in range(500)) < 300
        return node.metrics()['trace_spans_dropped_total{reason="queue_full"}']

    # A socket that is only bound refuses connections. One that listens never answers.
    with socket.socket() as collector:
        collector.bind((HOST, 0))
        if hangs:
            collector.listen()
        node, *_ = new_cluster(
            "--trace-endpoint", f"http://{HOST}:{collector.getsockname()[1]}", "--trace-sample",
            "100%", "--trace-timeout", "5s", "--trace-max-rate", 100_000).start(3)
        wait_until("the queue is full", is_queue_full)
        wait_until("two requests fail", lambda: node.metrics()["trace_export_failures_total"] > 1)
        lines = [line for line in node.log().splitlines() if "trace-export-failed" in line]
        assert 1 <= len(lines) <= 2 and reason in lines[0]
        node.process.terminate()
        assert node.wait(timeout=4) == 0
