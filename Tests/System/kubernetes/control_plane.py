"""A real Kubernetes control plane on loopback, and machines that exist only as its objects."""

import contextlib
import http.client
import itertools
import json
import os
import secrets
import ssl
import time

from harness import BINARY, HOST, TIMEOUT, Failure, free_port, installing, require, run, wait_until

from .container import NAMESPACE

PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
RESTRICTED = {
    "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
    "plugins": [{"name": "PodSecurity", "configuration": {
        "apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration",
        "defaults": {"enforce": "restricted", "warn": "restricted"}}}]}


def program(name):
    return installing.conda_forge(name, "1.34.3", package="kubernetes")


def etcd_program():
    return installing.conda_forge("etcd", "3.4.16")


class ControlPlane:
    """etcd, the API server, the controller manager and the scheduler, in a `ProcessGroup`."""

    def __init__(self, group):
        self.group, self.directory = group, group.directory
        self.port, self.token = free_port(), secrets.token_hex(16)
        (self.directory / "grepvine").symlink_to(BINARY)
        # Nothing else is inherited, so that kubectl cannot find a cluster of the user.
        self.options = {"cwd": self.directory, "env": {
            "HOME": str(self.directory),
            "PATH": f"{self.directory}:{program('kubectl').parent}:{os.environ['PATH']}"}}
        self.write_credentials()
        self.tls = ssl.create_default_context(cafile=self.directory / "api.pem")
        self.start_api_server(self.start_etcd())
        flags = ["--kubeconfig=.kube/config", "--leader-elect=false", "--secure-port=0"]
        self.spawn("kube-scheduler", *flags)
        # The node lifecycle controller would expect heartbeats from the machines.
        self.spawn("kube-controller-manager", *flags, "--controllers=*,-node-lifecycle-controller",
                   "--flex-volume-plugin-dir=plugins")

    def spawn(self, name, *flags):
        self.group.spawn(name, program(name), *flags, **self.options)

    def write_credentials(self):
        self.shell(f"""
            openssl req -x509 -newkey rsa:2048 -nodes -keyout api-key.pem -out api.pem \
                -subj /CN=api -addext subjectAltName=IP:{HOST}
            echo {self.token},admin,admin,system:masters > tokens.csv
            kubectl config set-cluster test --server https://{HOST}:{self.port} \
                --certificate-authority api.pem
            kubectl config set-credentials admin --token {self.token}
            kubectl config set-context test --cluster test --user admin
            kubectl config use-context test""")

    def start_etcd(self):
        url = f"http://{HOST}:{free_port()}"
        self.group.spawn(
            "etcd", etcd_program(), "--data-dir=etcd",
            f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
            f"--listen-peer-urls=http://{HOST}:{free_port()}", **self.options)
        return url

    def start_api_server(self, etcd):
        (self.directory / "admission.json").write_text(json.dumps(RESTRICTED))
        self.spawn(
            "kube-apiserver", f"--etcd-servers={etcd}", f"--secure-port={self.port}",
            f"--bind-address={HOST}", f"--advertise-address={HOST}",
            "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/24",
            "--tls-cert-file=api.pem", "--tls-private-key-file=api-key.pem",
            "--token-auth-file=tokens.csv", "--service-account-issuer=test",
            "--service-account-key-file=api.pem", "--service-account-signing-key-file=api-key.pem",
            "--admission-control-config-file=admission.json",
            "--disable-admission-plugins=TaintNodesByCondition")
        wait_until("the API server is ready", lambda: run(
            "kubectl", "get", "--raw=/readyz", **self.options)[0] == 0, pause=1)

    def shell(self, script):
        """Returns the output of commands that must succeed without a warning."""
        output = require("bash", "-eo", "pipefail", "-c", f"exec 2>&1\n{script}", **self.options)
        assert "warning" not in output.lower(), output
        return output

    def request(self, method, path, body=None, tolerated=()):
        kind = "strategic-merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": f"application/{kind}"}
        connection = http.client.HTTPSConnection(HOST, self.port, timeout=TIMEOUT, context=self.tls)
        with contextlib.closing(connection):
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            reply = json.load(response)
        if response.status >= 300 and response.status not in tolerated:
            raise Failure(f"{method} {path}: {reply['message']}")
        return reply

    def get(self, resource, api="api/v1"):
        """Returns the objects in the guide's namespace by their names."""
        items = self.request("GET", f"/{api}/namespaces/{NAMESPACE}/{resource}")["items"]
        return {item["metadata"]["name"]: item for item in items}

    def add_machine(self, name, zone, cpus):
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
        self.request("POST", "/api/v1/nodes", {
            "metadata": {"name": name, "labels": labels},
            "status": {"capacity": {"cpu": cpus, "memory": f"{2 * cpus}Gi", "pods": 10}}})

    def add_volumes(self, count):
        for number in range(count):
            self.request("POST", "/api/v1/persistentvolumes", {
                "metadata": {"name": f"volume-{number}"},
                "spec": {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"],
                         "hostPath": {"path": "/nonexistent"}}})


class Kubelet:
    """Reports the status of all scheduled pods, and completes their deletion. Runs no container."""

    def __init__(self, plane):
        self.plane, self.hosts = plane, itertools.count(1)
        # The names of the pods whose readiness probe fails, and whose preStop hook does not end.
        self.unready, self.lingering = set(), set()

    def step(self):
        for name, pod in self.plane.get("pods").items():
            # The UID keeps a request from affecting a later pod of the same name.
            uid = {"uid": pod["metadata"]["uid"]}
            if "deletionTimestamp" in pod["metadata"] and self.stop(name):
                body = {"gracePeriodSeconds": 0, "preconditions": uid}
                self.plane.request("DELETE", f"{PODS}/{name}", body, tolerated=(404, 409))
            elif "nodeName" in pod["spec"] and (status := self.new_status(name, pod)):
                body = {"metadata": uid, "status": status}
                self.plane.request("PATCH", f"{PODS}/{name}/status", body, tolerated=(404, 422))

    def start(self, name, pod):
        """Starts a pod. Returns its address, or None while the kubelet would withhold it."""
        return f"10.244.0.{next(self.hosts)}"

    def is_ready(self, name):
        return name not in self.unready

    def stop(self, name):
        """Asks a pod to stop, and returns whether it has stopped."""
        return name not in self.lingering

    def new_status(self, name, pod):
        if pod["status"]["phase"] == "Pending":
            phase = "Running" if pod["spec"]["restartPolicy"] == "Always" else "Succeeded"
            address = self.start(name, pod)
            return address and {"phase": phase, "podIP": address}
        ready = str(self.is_ready(name))
        if pod["status"]["phase"] == "Running" and condition(pod, "Ready").get("status") != ready:
            # minReadySeconds counts from this time.
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            return {"conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": now}]}
        return None


def condition(pod, kind):
    return next((each for each in pod["status"].get("conditions", []) if each["type"] == kind), {})
