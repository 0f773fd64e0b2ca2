"""The dashboard and the alert rules with a real Prometheus."""

import base64
import contextlib
import http.client
import itertools
import json
import math
import pathlib
import re
import secrets
import shutil
import socket
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

import pytest

from harness import HOST, ROOT, free_port, installing, repeating, require, wait_until

pytestmark = pytest.mark.slow
DEPLOY = ROOT / "deploy/prometheus"
PROGRAMS = installing.INSTALLED / "prometheus/usr/bin"
PASSWORD = secrets.token_hex(16)
LOGIN = {"Authorization": "Basic " + base64.b64encode(f"prometheus:{PASSWORD}".encode()).decode()}


class Prometheus:
    """A server with the shipped configuration and rules.

    Only the targets and the intervals differ. `clusters` maps names to lists of HTTP ports.
    """

    def __init__(self, spawn, clusters):
        head, _ = (DEPLOY / "prometheus.yml").read_text().split("    static_configs:\n")
        groups = [{"targets": [f"127.0.0.1:{port}" for port in ports], "labels": {"cluster": name}}
                  for name, ports in clusters.items()]
        with open("prometheus.yml", "w") as file:
            file.write(f"{head.replace('15s', '2s')}    static_configs: {json.dumps(groups)}\n")
        self.address = f"{HOST}:{free_port()}"
        spawn("prometheus", PROGRAMS / "prometheus", "--config.file=prometheus.yml",
              "--storage.tsdb.path=tsdb", f"--web.listen-address={self.address}")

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
        with contextlib.suppress(OSError):
            return self.query(query)

    def alerts(self, *states):
        """Returns the name and the summary of each alert in these states."""
        return [(alert["labels"]["alertname"], alert["annotations"]["summary"])
                for alert in self.api("alerts")["alerts"] if alert["state"] in states]


def send_load(token, node, turn):
    """Sends Redis commands, HTTP requests, an ingest and a grep to a node, if it is running."""
    lines, headers = [f"AUTH {token}"], {"Authorization": f"Bearer {token}"}
    for key in range(turn * 10, turn * 10 + 10):
        lines += [f"SET k{key} v EX 5", f"GET k{key}", f"GET none{key}", f"INCR n{key % 7}",
                  f"HSET h{key % 7} f {key}", f"DEL k{key - 15}"]
    with (contextlib.suppress(OSError, http.client.HTTPException),
          socket.create_connection((HOST, node.resp), timeout=10) as plain,
          node.tls.wrap_socket(plain, server_hostname=HOST) as redis):
        redis.sendall("\r\n".join([*lines, "QUIT", ""]).encode())
        redis.makefile("rb").read()
        documents = "".join(f'{{"level":"error","line":{line}}}\n' for line in range(20))
        node.request("POST", "/v1/ingest?prefix=logs/&ttl=20s", documents, headers)
        node.request("PUT", f"/v1/keys/page{turn % 50}", "text", headers)
        node.request("GET", f"/v1/keys/page{turn % 60}", headers=headers)
        node.request("GET", "/v1/grep?pattern=error&limit=10", headers=headers)


@pytest.fixture
def files(certs):
    """Puts the shipped files and the credentials in the current directory, as the guide does."""
    installing.install(ROOT / "Scripts/unpack-package.sh", "prometheus", PROGRAMS.parents[1])
    for path in certs / "ca.pem", DEPLOY / "prometheus.yml", DEPLOY / "alerts.yml":
        shutil.copy(path, ".")
    pathlib.Path("grepvine.password").write_text(PASSWORD + "\n")


def test_promtool_accepts_the_configuration_and_the_rule_tests(files):
    require(PROGRAMS / "promtool", "check", "config", "prometheus.yml")
    require(PROGRAMS / "promtool", "test", "rules", DEPLOY / "alerts-test.yml", timeout=300)


@pytest.mark.pypi("grafana")
def test_the_dashboard_is_what_make_dashboard_generates():
    generated = require(sys.executable, "-B", ROOT / "deploy/grafana/dashboard.py")
    assert generated == (ROOT / "deploy/grafana/dashboard.json").read_text()


def test_alerts_and_dashboard_describe_a_cluster_in_an_outage(new_cluster, certs, files, spawn):
    nodes = new_cluster("--enable-chaos", tls_dir=certs, persistent=True).start(3)
    other = new_cluster("--resp-mode", "cluster", "--cluster", "cores", tls_dir=certs)
    [cores] = other.start(1, cores=2)
    for node in nodes[0], cores:
        node.require("user", "add", "prometheus", "--role", "read", "--rules", "-@all +info",
                     "--password-file", "grepvine.password")
    token, start = nodes[0].create_token("write"), time.time()
    prometheus = Prometheus(
        spawn, {"test": [node.http for node in nodes], "cores": [cores.http, cores.http + 1]})
    turns = zip(itertools.cycle(nodes), itertools.count())
    with repeating(lambda: send_load(token, *next(turns)), pause=0.2):
        assert_healthy_clusters_raise_no_alert(prometheus)
        assert_a_killed_node_fires_only_its_alert(prometheus, nodes)
        assert_the_scraper_reads_only_valid_metrics(nodes[0])
        assert_the_dashboard_has_data(prometheus, nodes, start)
        assert_the_rules_match_series(prometheus)


def assert_healthy_clusters_raise_no_alert(prometheus):
    wait_until("each node was scraped 15 times",
               lambda: prometheus.holds("count(sum_over_time(up[2m]) >= 15) == 5"))
    names = {each["metric"]["name"] for each in prometheus.query("grepvine_node_info")}
    assert names == {"n1", "n2", "n3", "n1-1", "n1-2"}
    # The alerts on latency are left out, because a busy machine raises them.
    assert not prometheus.query(
        'count_over_time(ALERTS{cluster!="", alertname!~"GrepvineSlow.+"}[20s])')
    assert not [name for name, _ in prometheus.alerts("pending", "firing") if "Slow" not in name]


def assert_a_killed_node_fires_only_its_alert(prometheus, nodes):
    victim = nodes[2]
    nodes[0].require("chaos", "set", "--drop", "5%", "--for", "5s")
    victim.kill()
    firing = wait_until("an alert fires", lambda: prometheus.alerts("firing"), pause=1)
    assert firing == [("GrepvineNodeDown", f"Prometheus cannot scrape {HOST}:{victim.http}.")]
    pending = {name for name, _ in prometheus.alerts("pending")}
    assert pending >= {"GrepvineMemberUnreachable", "GrepvinePartitionsUnderReplicated"}
    assert "GrepvinePartitionsUnavailable" not in pending
    assert prometheus.query(f'grepvine_replica_lag_seconds{{peer="{victim.name}"}} > 30')
    victim.start()
    wait_until("the cluster has recovered", lambda: prometheus.holds(
        'count(grepvine_healthy{cluster="test"} == 1) == 3'
        ' and max(grepvine_replica_lag_seconds) == 0 and min(grepvine_member_reachable) == 1'
        ' and sum(rate(grepvine_hints_total{event="replayed"}[20s])) > 0'))
    wait_until("the alert resolves", lambda: not prometheus.alerts("firing"))


def assert_the_scraper_reads_only_valid_metrics(node):
    require(PROGRAMS / "promtool", "check", "metrics", input=node.get("/metrics", headers=LOGIN))
    assert node.request("GET", "/metrics")[0] == 401
    for target in "/v1/keys/page1", "/v1/keys", "/v1/grep?pattern=error":
        assert node.request("GET", target, headers=LOGIN)[0] == 403


def assert_the_dashboard_has_data(prometheus, nodes, start):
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
    assert offered == {
        "cluster": {"test", "cores"}, "node": {f"{HOST}:{node.http}" for node in nodes}}

    def has_data(target):
        query = expand(target["expr"])
        series = prometheus.query(query) if target["instant"] else prometheus.api(
            "query_range", query=query, start=start, end=time.time(), step=2)["result"]
        labels = set(re.findall(r"{{(\w+)}}", target.get("legendFormat", "")))
        return series and all(
            labels <= set(each["metric"]) and all(
                math.isfinite(float(value)) for _, value in each.get("values") or [each["value"]])
            for each in series)

    targets = [target for panel in dashboard["panels"] for target in panel.get("targets", [])]
    assert targets and not [target["expr"] for target in targets if not has_data(target)]


def assert_the_rules_match_series(prometheus):
    rules = [rule for group in prometheus.api("rules")["groups"] for rule in group["rules"]]
    assert rules
    for rule in rules:
        selectors = re.findall(r"\b(?:grepvine_\w+|process_\w+|up)(?:{[^}]*})?", rule["query"])
        assert rule["health"] == "ok" and selectors, rule["name"]
        assert not [selector for selector in selectors if not prometheus.query(selector)]
