"""Emulates the control plane: the pods of the StatefulSet, the Services and the Job."""

import glob
from concurrent.futures import ThreadPoolExecutor

import yaml

from harness import ROOT, wait_until

from .container import DOMAIN, Container
from .network import NameServer, Network
from .pod import Pod

MANIFESTS = sorted(glob.glob(f"{ROOT}/deploy/kubernetes/**/*.yaml", recursive=True))


def objects(kind):
    found = []
    for path in MANIFESTS:
        with open(path) as file:
            found += [each for each in yaml.safe_load_all(file) if each["kind"] == kind]
    return found


class StatefulSet:
    def __init__(self, secrets):
        (manifest,) = objects("StatefulSet")
        self.name, self.spec = manifest["metadata"]["name"], manifest["spec"]
        if self.spec["podManagementPolicy"] != "Parallel":
            raise ValueError("only the pod management policy Parallel is implemented")
        labels = self.spec["template"]["metadata"]["labels"].items()
        self.services = [
            each for each in objects("Service") if each["spec"]["selector"].items() <= labels]
        self.secrets, self.pods, self.network = secrets, {}, Network()
        self.dns = NameServer(self.records)

    def endpoints(self, includes_unready=False):
        return [pod for pod in list(self.pods.values())
                if pod.is_published
                and (includes_unready or pod.is_ready and not pod.is_terminating)]

    def records(self):
        """The DNS records. The ready pods' addresses stand in for a Service's virtual address."""
        records = {}
        for service in self.services:
            name, spec = service["metadata"]["name"], service["spec"]
            pods = self.endpoints(spec.get("publishNotReadyAddresses", False))
            records[f"{name}.{DOMAIN}"] = [pod.address for pod in pods]
            if name == self.spec["serviceName"] and spec.get("clusterIP") == "None":
                records |= {f"{pod.name}.{name}.{DOMAIN}": [pod.address] for pod in pods}
        return records

    def create(self, ordinal, address=None):
        self.pods[ordinal] = Pod(Container(
            f"{self.name}-{ordinal}", self.spec["template"]["spec"], self.network, self.secrets,
            address, self.spec["serviceName"]))

    def delete(self, *ordinals, action=Pod.terminate):
        """Ends pods at the same time, and returns them."""
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(action, [self.pods[ordinal] for ordinal in ordinals]))
        return [self.pods.pop(ordinal) for ordinal in ordinals]

    def scale(self, replicas):
        """Sets `replicas`, and returns the pods that were deleted."""
        for ordinal in range(replicas):
            if ordinal not in self.pods:
                self.create(ordinal)
        return self.delete(*[ordinal for ordinal in self.pods if ordinal >= replicas])

    def await_ready(self, *ordinals):
        pods = [self.pods[ordinal] for ordinal in ordinals or self.pods]
        wait_until("the pods are ready", lambda: all(pod.is_ready for pod in pods), timeout=180)

    def roll(self):
        """Replaces each pod when the previous one is ready. Each gets the address that the previous
        one had, to which that pod's name may still resolve. Returns the old pods."""
        old = []
        for ordinal in sorted(self.pods, reverse=True):
            address = old[-1].address if old else None
            old += self.delete(ordinal)
            self.create(ordinal, address)
            self.await_ready(ordinal)
        return old

    def run_job(self):
        """Runs the Job's container once, and returns its exit code."""
        (job,) = objects("Job")
        container = Container(
            job["metadata"]["name"], job["spec"]["template"]["spec"], self.network, self.secrets)
        code = container.start().wait(timeout=180)
        container.remove()
        return code
