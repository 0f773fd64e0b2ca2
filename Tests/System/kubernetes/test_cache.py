"""Runs deploy/kubernetes/cache under load, with a real control plane and real containers.

There is no metrics server, so the autoscaler acts only on its limits. The test needs micromamba.
"""

import json
import os

import pytest

from harness import ProcessGroup, repeating, wait_until
from harness.sandbox import run_isolated

from .container_kubelet import ContainerKubelet
from .control_plane import etcd_program, program
from .load import Load
from .test_control_plane import Installation

pytestmark = [pytest.mark.slow, pytest.mark.root,
              pytest.mark.debian("openssl", "bubblewrap", "iproute2", "procps")]


class Cache:
    """The guide's cache. Must be created inside `run_isolated`."""

    def __init__(self, group):
        self.plane = Installation(group)
        self.plane.follow("Start a cache")
        self.kubelet, self.load = ContainerKubelet(self.plane), None

    def limit(self, minimum, maximum):
        patch = json.dumps({"spec": {"minReplicas": minimum, "maxReplicas": maximum}})
        self.plane.shell(f"kubectl patch hpa grepvine --patch '{patch}'")

    def await_members(self, count, without=frozenset()):
        """Waits until there are `count` pods, which are ready and are the only members."""
        def is_settled():
            names, ready = set(self.plane.pods()), self.kubelet.endpoints()
            if not len(names) == len(ready) == count or names & without:
                return False
            code, output = ready[0].tool("topology", "--json")
            report = json.loads(output) if code == 0 else {"moving": True}
            return not report["moving"] and len(report["members"]) == count

        wait_until(f"the cache has {count} members", is_settled, timeout=600, pause=2)

    def verify(self, step):
        target = self.load.acknowledged + 200
        wait_until("writes are acknowledged", lambda: self.load.acknowledged > target)
        assert not self.load.wrong_keys(), f"{step}: all keys are as acknowledged"
        assert not self.load.errors, f"{step}: no write was refused"
        for pod in list(self.kubelet.pods.values()):
            assert pod.exit_codes == ([0] if pod.is_terminating else []), f"{step}: {pod.name}"
        machines = {name: pod["spec"]["nodeName"] for name, pod in self.plane.pods().items()}
        for key in range(30):
            owners = json.loads(self.kubelet.endpoints()[0].tool("explain", key, "--json")[1])
            assert len({machines[owner["name"]] for owner in owners["owners"]}) == 3, (
                f"{step}: the owners of a partition are on different machines")

    def restart_and_scale(self):
        self.await_members(5)
        self.load = Load(self.kubelet, self.plane.secrets()["grepvine-users"]["app"].decode())
        self.verify("first start")
        old = set(self.plane.pods())
        self.plane.shell("kubectl rollout restart deployment/grepvine")
        self.await_members(5, without=old)
        self.verify("restart")
        for minimum, maximum in ((7, 9), (5, 5)):
            self.limit(minimum, maximum)
            self.await_members(minimum)
            self.verify(f"scaling to {minimum}")


def test_a_restart_and_the_autoscaler_lose_no_key(tmp_path):
    def run_cache():
        os.umask(0o022)
        with ProcessGroup(tmp_path) as group:
            cache = Cache(group)
            with repeating(cache.kubelet.step, pause=0.5):
                cache.restart_and_scale()

    # Nothing can be installed from the isolated network.
    etcd_program()
    program("kubectl")
    run_isolated(run_cache)
