#!/usr/bin/env python3
"""Checks the dashboard and the alert rules with a real Prometheus. See docs/testing.md."""

import base64
import contextlib
import itertools
import json
import math
import re
import secrets
import shutil
import socket
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.parse
import urllib.request

from support import (
    BINARY, ROOT, Cluster, Node, check, finish, free_port_pairs, free_ports, run, run_checks,
    wait_until)

DEPLOY = f"{ROOT}/deploy/prometheus"
PASSWORD = secrets.token_hex(16)
LOGIN = {"Authorization": "Basic " + base64.b64encode(f"prometheus:{PASSWORD}".encode()).decode()}


class Prometheus:
    """A server with the shipped configuration and rules, as a context manager.

    Only the targets and the intervals differ. `clusters` maps names to lists of HTTP ports.
    """

    def __init__(self, clusters):
        with open(f"{DEPLOY}/prometheus.yml") as file:
            head, _ = file.read().split("    static_configs:\n")
        groups = [{"targets": [f"127.0.0.1:{port}" for port in ports], "labels": {"cluster": name}}
                  for name, ports in clusters.items()]
        with open("prometheus.yml", "w") as file:
            file.write(f"{head.replace('15s', '2s')}    static_configs: {json.dumps(groups)}\n")
        self.address = f"127.0.0.1:{free_ports(1)[0]}"

    def __enter__(self):
        with open("prometheus.log", "w") as log:
            self.process = subprocess.Popen(
                ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb",
                 f"--web.listen-address={self.address}"], stdout=log, stderr=log)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait(timeout=30)

    def api(self, path, **parameters):
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        try:
            with urllib.request.urlopen(url, timeout=30) as response:
                return json.load(response)["data"]
        except urllib.error.HTTPError as error:
            raise OSError(f"{path} {parameters}: {error.read().decode()}") from error

    def query(self, query, **parameters):
        return self.api("query", query=query, **parameters)["result"]

    def holds(self, query):
        """Whether the query has a result; false while the server is starting."""
        try:
            return bool(self.query(query))
        except OSError:
            return False

    def alerts(self, state=None):
        alerts = self.api("alerts")["alerts"]
        return [alert for alert in alerts if state in (None, alert["state"])]


@contextlib.contextmanager
def load(nodes, token):
    """Sends Redis commands, HTTP requests, ingests and greps to the nodes that are running."""
    stop, headers = threading.Event(), {"Authorization": f"Bearer {token}"}
    context = ssl.create_default_context(cafile="certs/ca.pem")

    def send(node, turn):
        lines = [f"AUTH {token}"]
        for key in range(turn * 10, turn * 10 + 10):
            lines += [f"SET k{key} v EX 5", f"GET k{key}", f"GET none{key}", f"INCR n{key % 7}",
                      f"HSET h{key % 7} f {key}", f"DEL k{key - 15}"]
        with socket.create_connection(("127.0.0.1", node.resp), timeout=10) as plain:
            with context.wrap_socket(plain, server_hostname="127.0.0.1") as redis:
                redis.sendall("\r\n".join([*lines, "QUIT", ""]).encode())
                while redis.recv(65536):
                    pass
        documents = "".join(f'{{"level":"error","line":{line}}}\n' for line in range(20))
        node.request("POST", "/v1/ingest?prefix=logs/&ttl=20s", documents, headers)
        node.request("PUT", f"/v1/keys/page{turn % 50}", "text", headers)
        node.request("GET", f"/v1/keys/page{turn % 60}", headers=headers)
        node.request("GET", "/v1/grep?pattern=error&limit=10", headers=headers)

    def repeat():
        for turn in itertools.count():
            with contextlib.suppress(OSError):
                send(nodes[turn % len(nodes)], turn)
            if stop.wait(0.2):
                return

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@contextlib.contextmanager
def two_cores():
    """A secure process with two cores, which forms a cluster of its own."""
    ports = free_port_pairs(3)
    node = Node("p", ports, ["--cores", "2", "--resp-mode", "cluster", "--cluster", "cores"],
                tls_dir="certs")
    node.start()
    try:
        wait_until("the cores are ready", lambda: node.tool("status")[0] == 0)
        yield node
    finally:
        node.kill()


def succeed(result):
    code, output = result
    if code != 0:
        raise RuntimeError(output)
    return output.strip()


def check_files():
    """Puts the shipped files and the credentials in the current directory, as the guide does."""
    succeed(run(BINARY, "certs", "create", "certs", "--hosts", "localhost"))
    for path in ("certs/ca.pem", f"{DEPLOY}/prometheus.yml", f"{DEPLOY}/alerts.yml"):
        shutil.copy(path, ".")
    with open("grepvine.password", "w") as file:
        file.write(PASSWORD + "\n")
    for command in (["check", "config", "prometheus.yml"],
                    ["test", "rules", f"{DEPLOY}/alerts-test.yml"]):
        code, output = run("promtool", *command, timeout=300)
        check(code == 0, f"promtool {command[0]} {command[1]} passes", output)


def check_endpoint(node):
    status, _, text = node.request("GET", "/metrics", headers=LOGIN)
    lint = subprocess.run(
        ["promtool", "check", "metrics"], input=text, capture_output=True, timeout=60)
    check(status == 200 and lint.returncode == 0, "promtool check metrics passes", lint.stderr)
    check(node.request("GET", "/metrics")[0] == 401, "a scrape needs credentials")
    statuses = [node.request("GET", target, headers=LOGIN)[0]
                for target in ("/v1/keys/page1", "/v1/keys", "/v1/grep?pattern=error")]
    check(statuses == [403] * 3, "the user of Prometheus can read no key", statuses)


def check_failure(prometheus, nodes):
    victim = nodes[2]
    succeed(nodes[0].tool("chaos", "set", "--drop", "5%", "--for", "5s"))
    victim.kill()
    wait_until("an alert fires", lambda: prometheus.alerts("firing"), timeout=120)
    firing = [(alert["labels"]["alertname"], alert["annotations"]["summary"])
              for alert in prometheus.alerts("firing")]
    check(firing == [("GrepvineNodeDown", f"Prometheus cannot scrape 127.0.0.1:{victim.http}.")],
          "killing a node fires its alert, and no other", firing)
    pending = {alert["labels"]["alertname"] for alert in prometheus.alerts("pending")}
    check(pending >= {"GrepvineMemberUnreachable", "GrepvinePartitionsUnderReplicated"}
          and "GrepvinePartitionsUnavailable" not in pending,
          "the other nodes report the lost replica, and keep their quorum", pending)
    check(prometheus.holds(f'grepvine_replica_lag_seconds{{peer="{victim.name}"}} > 30'),
          "the lag of the killed node rises")
    victim.start()
    wait_until("the cluster has recovered", lambda: prometheus.holds(
        'count(grepvine_healthy{cluster="test"} == 1) == 3'
        ' and max(grepvine_replica_lag_seconds) == 0 and min(grepvine_member_reachable) == 1'
        ' and sum(rate(grepvine_hints_total{event="replayed"}[20s])) > 0'))
    wait_until("the alert resolves", lambda: not prometheus.alerts("firing"))
    check(True, "the alert resolves after the restart")


def check_dashboard(prometheus, nodes, start):
    with open(f"{ROOT}/deploy/grafana/dashboard.json") as file:
        dashboard = json.load(file)
    # The values are formatted as Grafana formats them for Prometheus.
    instances = "|".join(f"127\\\\.0\\\\.0\\\\.1:{node.http}" for node in nodes)
    values = {"$cluster": "test", "$node": f"({instances})", "$__rate_interval": "20s"}

    def expand(query):
        return re.sub(r"\$\w+", lambda name: values[name[0]], query)

    offered = {}
    for variable in dashboard["templating"]["list"][1:]:
        selector, label = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"]).groups()
        offered[variable["name"]] = set(
            prometheus.api(f"label/{label}/values", **{"match[]": expand(selector)}))
    check(offered == {"cluster": {"test", "cores"},
                      "node": {f"127.0.0.1:{node.http}" for node in nodes}},
          "the dashboard's variables offer the clusters and their nodes", offered)

    def has_data(target):
        query = expand(target["expr"])
        series = prometheus.query(query) if target["instant"] else prometheus.api(
            "query_range", query=query, start=start, end=time.time(), step=2)["result"]
        labels = set(re.findall(r"{{(\w+)}}", target.get("legendFormat", "")))
        return series and all(
            labels <= set(each["metric"]) and all(
                math.isfinite(float(value)) for _, value in each.get("values") or [each["value"]])
            for each in series)

    targets = [(panel["title"], target)
               for panel in dashboard["panels"] for target in panel.get("targets", [])]
    empty = [f"{title}: {target['expr']}" for title, target in targets if not has_data(target)]
    check(targets and not empty,
          f"all {len(targets)} queries of the dashboard return numbers and the legend's labels",
          "\n".join(empty))


def check_rules(prometheus):
    rules = [rule for group in prometheus.api("rules")["groups"] for rule in group["rules"]]
    broken = [rule["name"] for rule in rules if rule["health"] != "ok"]
    check(rules and not broken, f"all {len(rules)} rules evaluate", broken)
    missing = []
    for rule in rules:
        selectors = re.findall(r"\b(?:grepvine_\w+|process_\w+|up)(?:{[^}]*})?", rule["query"])
        missing += [f"{rule['name']}: {selector}" for selector in selectors or ["none"]
                    if not prometheus.query(selector)]
    check(not missing, "every selector of the rules matches a series", "\n".join(missing))


def main():
    check_files()
    cluster = Cluster("--enable-chaos", "--gossip-preset", "lan", tls_dir="certs")
    for node in cluster.nodes:
        node.flags = [*node.flags, "--data", node.name]
    with cluster as nodes, two_cores() as cores:
        for node in (nodes[0], cores):
            succeed(node.tool("user", "add", "prometheus", "--role", "read", "--rules",
                              "-@all +info", "--password-file", "grepvine.password"))
        token = succeed(nodes[0].tool("token", "create", "--role", "write"))
        targets = {"test": [node.http for node in nodes], "cores": [cores.http, cores.http + 1]}
        start = time.time()
        with Prometheus(targets) as prometheus, load(nodes, token):
            wait_until("each node was scraped 15 times", lambda: prometheus.holds(
                "count(sum_over_time(up[2m]) >= 15) == 5"), timeout=120)
            names = {each["metric"]["name"] for each in prometheus.query("grepvine_node_info")}
            check(names == {"n1", "n2", "n3", "p-1", "p-2"},
                  "Prometheus scrapes each node and each core over TLS", names)
            # The alerts on latency are left out, because a busy machine raises them.
            raised = prometheus.query(
                'count_over_time(ALERTS{cluster!="", alertname!~"GrepvineSlow.+"}[20s])')
            raised += [alert for alert in prometheus.alerts()
                       if not alert["labels"]["alertname"].startswith("GrepvineSlow")]
            check(not raised, "no alert is pending or firing on the healthy clusters", raised)
            check_failure(prometheus, nodes)
            check_endpoint(nodes[0])
            check_dashboard(prometheus, nodes, start)
            check_rules(prometheus)


if __name__ == "__main__":
    run_checks("monitoring", main)
    finish()
