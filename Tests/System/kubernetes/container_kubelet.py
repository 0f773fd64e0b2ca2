"""Joins the real control plane to the emulated containers, network and cluster DNS."""

from concurrent.futures import ThreadPoolExecutor

from .container import DOMAIN, Container
from .control_plane import Kubelet
from .network import NameServer, Network
from .pod import Pod


class ContainerKubelet(Kubelet):
    """Runs the container of each scheduled pod. No two pods may ever have the same name."""

    def __init__(self, plane):
        super().__init__(plane)
        # All pods that were started, including the deleted ones.
        self.pods = {}
        self.terminations, self.pool = {}, ThreadPoolExecutor(16)
        self.records, self.serving = {}, set()
        self.network = Network()
        self.dns = NameServer(lambda: self.records)

    def endpoints(self):
        """Returns the pods to which the clients' Service routes connections."""
        return [self.pods[name] for name in self.serving]

    def step(self):
        super().step()
        nodes = self.plane.endpoints("grepvine-nodes").values()
        self.records = {f"grepvine-nodes.{DOMAIN}": [each["addresses"][0] for each in nodes]}
        self.serving = set(self.plane.endpoints("grepvine"))

    def start(self, name, pod):
        if name not in self.pods:
            self.pods[name] = Pod(Container(name, pod["spec"], self.network, self.plane.secrets()))
        return self.pods[name].address if self.pods[name].is_published else None

    def is_ready(self, name):
        return self.pods[name].is_ready

    def stop(self, name):
        if name not in self.pods:
            return True
        if name not in self.terminations:
            self.terminations[name] = self.pool.submit(self.pods[name].terminate)
        if is_done := self.terminations[name].done():
            self.terminations[name].result()
        return is_done
