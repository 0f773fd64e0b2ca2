"""Checks deploy/kubernetes against the schemas, and runs its containers in network namespaces.

No Kubernetes takes part: this package emulates the kubelet, the controllers and cluster DNS.
See docs/operations/kubernetes.md.
"""

import base64
import http.client
import json
import os
import secrets
import shutil
import ssl
import sys
import time

import pytest

from harness import BINARY, require, wait_until
from harness.sandbox import run_isolated

from .container import DOMAIN, image_instruction
from .controllers import MANIFESTS, StatefulSet, objects
from .load import Load
from .pod import Pod

PASSWORDS = {"app": secrets.token_hex(16), "prometheus": secrets.token_hex(16)}


@pytest.mark.pypi("kubernetes")
@pytest.mark.parametrize("version", ["1.28", "1.37"])
def test_manifests_match_the_schemas(version):
    program = os.path.join(os.path.dirname(sys.executable), "kubernetes-validate")
    assert "WARN" not in require(program, "--strict", "-k", version, *MANIFESTS, timeout=300)


def test_manifests_match_the_image():
    version = require(BINARY, "version").split()[1]
    pods = [each["spec"]["template"]["spec"]
            for each in objects("StatefulSet") + objects("Deployment") + objects("Job")]
    images = {container["image"] for pod in pods for container in pod["containers"]}
    assert images == {f"grepvine:{version}"}, "the images have this release's version"
    users = {"{runAsUser}:{runAsGroup}".format(**pod["securityContext"]) for pod in pods}
    assert users == set(image_instruction("USER")), "the pods run as the image's user"


def test_the_autoscaler_keeps_within_the_limits_of_the_cache():
    (scaler,), (cache,) = objects("HorizontalPodAutoscaler"), objects("Deployment")
    limits, pod = scaler["spec"], cache["spec"]["template"]["spec"]
    flags = dict(word.split("=", 1) for word in pod["containers"][0]["args"][1:])
    assert limits["maxReplicas"] / 2 < int(flags["--expect"]) <= limits["minReplicas"], (
        "the fewest pods form a cluster, and the most pods cannot form two")
    (policy,) = limits["behavior"]["scaleDown"]["policies"]
    assert policy["periodSeconds"] >= pod["terminationGracePeriodSeconds"], (
        "one pod leaves at a time")


def read_secrets():
    def files(*names):
        return {name: open(f"certs/{name}", "rb").read() for name in names}

    return {"grepvine-tls": files("ca.pem", "node.pem", "node-key.pem", "gossip.key"),
            "grepvine-admin": files("ca.pem", "admin.pem", "admin-key.pem"),
            "grepvine-users": {name: text.encode() for name, text in PASSWORDS.items()}}


def log_of(pod):
    with open(f"{pod.name}.log") as file:
        return file.read()


class Scenario:
    """A StatefulSet under load. After `form`, any of `STEPS` can run."""

    def __init__(self):
        hosts = f"*.grepvine-nodes.{DOMAIN},grepvine,grepvine.{DOMAIN}"
        require(BINARY, "certs", "create", "certs", "--hosts", hosts)
        self.set = StatefulSet(read_secrets())
        self.pods, self.load = self.set.pods, None

    def tool(self, *arguments):
        code, output = self.pods[0].tool(*arguments)
        assert code == 0, output

    def await_members(self, count):
        def is_settled():
            code, output = self.pods[0].tool("topology", "--json")
            report = json.loads(output) if code == 0 else {"moving": True}
            is_done = (not report["moving"] and len(report["members"]) == count
                       and self.pods[0].tool("status")[0] == 0)
            time.sleep(0 if is_done else 1)
            return is_done

        wait_until(f"the cluster is healthy with {count} members", is_settled, timeout=240)

    def verify(self, step, members, has_outage=False):
        """Waits for a healthy cluster, and checks the data and the replies since the last step."""
        self.set.await_ready(*range(members))
        self.await_members(members)
        target = self.load.acknowledged + 100
        wait_until("writes are acknowledged", lambda: self.load.acknowledged > target)
        wrong = self.load.wrong_keys()
        assert not wrong, f"{step}: all {len(self.load.expected)} keys are as acknowledged"
        errors, self.load.errors = self.load.errors, []
        for pod in self.pods.values():
            assert "uses this node's id" not in log_of(pod), "a reused address is no duplicate"
        assert has_outage or not errors, f"{step}: no write was refused"

    def form(self):
        self.set.scale(self.set.spec["replicas"])
        self.set.await_ready()
        codes = [self.set.run_job(), self.set.run_job()]
        assert codes == [0, 0], "the Job creates the users, and can run again"
        self.load = Load(self.set, PASSWORDS["app"])
        self.verify("first start", 3)

    def scrape(self, user):
        pod, context = self.pods[1], ssl.create_default_context(cafile="certs/ca.pem")
        connection = http.client.HTTPConnection(pod.address, pod.container.port("https"), 30)
        connection.connect()
        connection.sock = context.wrap_socket(connection.sock, server_hostname="grepvine")
        login = base64.b64encode(f"{user}:{PASSWORDS.get(user)}".encode()).decode()
        connection.request("GET", "/metrics", headers={"Authorization": f"Basic {login}"})
        return connection.getresponse().status

    def use_secrets(self):
        statuses = [self.scrape("prometheus"), self.scrape("nobody")]
        assert statuses == [200, 401], "metrics need the user prometheus"
        require(BINARY, "certs", "renew", "certs")
        self.set.secrets = read_secrets()
        for pod in self.pods.values():
            pod.container.update_secrets(self.set.secrets)
        wait_until("the certificates are reloaded", lambda: all(
            "certificates-reloaded" in log_of(pod) for pod in self.pods.values()))
        assert not any(pod.exit_codes for pod in self.pods.values()), (
            "an updated Secret is loaded without a restart")

    def roll(self):
        for pod in self.set.roll():
            assert pod.hook_output.startswith("in sync") and pod.exit_codes == [0]
        self.verify("rolling update", 3)

    def return_with_stale_record(self):
        self.set.dns.frozen = self.set.records()
        self.set.delete(2, action=Pod.lose)
        self.set.create(2)
        self.set.await_ready(2)
        wait_until("a write reaches all replicas", lambda: self.pods[0].tool(
            "set", "all", "replicas", "--consistency", "all")[0] == 0)
        self.set.dns.frozen = None
        self.verify("power failure of a pod whose DNS record stays outdated", 3, has_outage=True)

    def restart_all(self):
        for step, action in (("restart", Pod.terminate), ("power failure", Pod.lose)):
            old = self.set.delete(0, 1, 2, action=action)
            for ordinal in range(3):
                self.set.create(ordinal, old[ordinal - 1].address)
            self.verify(f"{step} of all pods, which exchange addresses", 3, has_outage=True)
        self.set.delete(0, 1, 2, action=Pod.lose)
        self.set.scale(3)
        self.verify("power failure of all pods, which get new addresses", 3, has_outage=True)

    def lose_volume(self):
        self.set.delete(0)
        shutil.rmtree("claims/data-grepvine-0")
        self.set.create(0)
        self.verify("lost volume", 3)

    def grow(self):
        self.set.scale(5)
        self.verify("growth to 5", 5)

    def grow_and_shrink(self):
        self.grow()
        self.tool("leave", "grepvine-3", "grepvine-4")
        left = [self.pods[3], self.pods[4]]
        wait_until("the kubelet has restarted the nodes that left", lambda: all(
            pod.exit_codes and pod.is_started for pod in left))
        # A node that asks to join is admitted after about two seconds.
        time.sleep(10)
        self.verify("leave", 3)
        assert all(pod.exit_codes == [0] and not pod.is_ready for pod in left), (
            "a node that has left stays out, and is restarted only once")
        self.set.scale(3)
        assert all(pod.exit_codes == [0, 0] for pod in left), "its pod stops in the grace period"
        self.verify("shrinking to 3", 3)
        self.set.scale(5)
        self.verify("growth with the old claims", 5)

    def shrink_without_leave(self):
        self.grow()
        self.set.scale(3)
        assert self.pods[0].tool("status")[0] == 1, "status reports members that did not leave"
        self.set.scale(5)
        self.verify("replicas lowered without leave, and raised again", 5, has_outage=True)
        self.set.scale(4)
        self.tool("remove", "grepvine-4")
        self.verify("replicas lowered without leave, and remove", 4)
        self.set.scale(5)
        wait_until("the removed member exits", lambda: self.pods[4].exit_codes)
        assert "empty data directory" in log_of(self.pods[4]), "a removed member's claim is refused"
        self.set.delete(4, action=Pod.lose)
        shutil.rmtree("claims/data-grepvine-4")
        self.grow()

    def start_new_pods_alone(self):
        self.set.delete(*self.pods, action=Pod.lose)
        for ordinal in (5, 6, 7):
            self.set.create(ordinal)
        new = list(self.pods.values())
        wait_until("the new pods see one another", lambda: all(
            log_of(pod).count("member-joined") >= 2 for pod in new))
        # Formation waits five seconds for further seeds.
        time.sleep(10)
        assert not any("cluster-formed" in log_of(pod) for pod in new), (
            "three new pods form no second cluster while all members are down")
        for ordinal in range(5):
            self.set.create(ordinal)
        self.verify("growth to 8", 8, has_outage=True)


STEPS = {
    "secrets": Scenario.use_secrets, "roll": Scenario.roll,
    "stale-dns": Scenario.return_with_stale_record, "restart": Scenario.restart_all,
    "volume": Scenario.lose_volume, "scale": Scenario.grow_and_shrink,
    "no-leave": Scenario.shrink_without_leave, "new-pods": Scenario.start_new_pods_alone}


@pytest.mark.root
@pytest.mark.debian("bubblewrap", "iproute2", "procps")
@pytest.mark.parametrize("step", STEPS)
def test_pods_keep_every_acknowledged_write(step):
    def run_step():
        os.umask(0o022)
        scenario = Scenario()
        scenario.form()
        STEPS[step](scenario)

    run_isolated(run_step)
