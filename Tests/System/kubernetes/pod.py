"""Emulates the kubelet: probes, restarts and terminates a pod's container.

The order of events is the kubelet's. A container knows its address from the start, but the pod's
status, and so the Services and DNS, have it only once the postStart hook has ended (Kubernetes
issue 85966). Probes begin after that, and the startup probe must pass before the others begin.
"""

import contextlib
import http.client
import os
import signal
import ssl
import subprocess
import threading
import time

UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE


class Pod:
    def __init__(self, container):
        self.container, self.name, self.address = container, container.name, container.address
        self.is_published = self.is_started = self.is_ready = self.is_terminating = False
        # The exit code of each run of the container that has ended.
        self.exit_codes = []
        self.hook_output = ""
        self.process = container.start()
        self.kubelet = threading.Thread(target=self.supervise, daemon=True)
        self.kubelet.start()

    def supervise(self):
        backoff = 0
        while True:
            self.run_post_start_hook()
            self.is_published = True
            self.probe_until_exit()
            self.is_started = self.is_ready = False
            self.exit_codes.append(self.process.returncode)
            restart = time.monotonic() + backoff
            while time.monotonic() < restart and not self.is_terminating:
                time.sleep(0.1)
            if self.is_terminating:
                return
            self.process, backoff = self.container.start(), max(10, 2 * backoff)

    def run_post_start_hook(self):
        if hook := self.container.spec["lifecycle"].get("postStart"):
            code, output = self.container.execute(*hook["exec"]["command"], timeout=300)
            if code != 0:
                print(f"the postStart hook of {self.name} failed: {output}")
                self.signal(signal.SIGKILL)

    def probe_until_exit(self):
        due, failures = {}, {}
        while self.process.poll() is None:
            time.sleep(0.1)
            kinds = ["livenessProbe", "readinessProbe"] if self.is_started else ["startupProbe"]
            for kind in kinds:
                probe = self.container.spec[kind]
                if time.monotonic() < due.get(kind, 0):
                    continue
                due[kind] = time.monotonic() + probe["periodSeconds"]
                failures[kind] = 0 if self.passes(probe) else failures.get(kind, 0) + 1
                if failures[kind] == 0:
                    self.is_started = True
                    self.is_ready |= kind == "readinessProbe"
                elif failures[kind] >= probe["failureThreshold"]:
                    self.is_ready = False
                    if kind != "readinessProbe":
                        self.signal(signal.SIGKILL)

    def passes(self, probe):
        timeout = probe["timeoutSeconds"]
        if "exec" in probe:
            words = [self.container.expand(word, self.container.variables)
                     for word in probe["exec"]["command"]]
            try:
                return self.container.execute(*words, timeout=timeout)[0] == 0
            except subprocess.TimeoutExpired:
                return False
        get = probe["httpGet"]
        port = self.container.port(get["port"])
        connection = (
            http.client.HTTPSConnection(self.address, port, timeout=timeout, context=UNVERIFIED)
            if get.get("scheme") == "HTTPS"
            else http.client.HTTPConnection(self.address, port, timeout=timeout))
        with contextlib.closing(connection):
            try:
                connection.request("GET", get["path"], headers={"Connection": "close"})
                return 200 <= connection.getresponse().status < 400
            except (OSError, http.client.HTTPException):
                return False

    def signal(self, number):
        """Signals process 1 of the container, which is the child of bubblewrap."""
        children = subprocess.run(
            ["pgrep", "--parent", str(self.process.pid)], capture_output=True, text=True).stdout
        for pid in children.split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), number)

    def terminate(self):
        """Deletes the pod: runs the preStop hook, sends SIGTERM and waits for the grace period."""
        self.is_terminating = True
        grace = self.container.pod["terminationGracePeriodSeconds"]
        deadline = time.monotonic() + grace
        with contextlib.suppress(subprocess.TimeoutExpired):
            hook = self.container.spec["lifecycle"]["preStop"]["exec"]["command"]
            self.hook_output = self.container.execute(*hook, timeout=grace)[1]
        self.signal(signal.SIGTERM)
        self.kubelet.join(max(2, deadline - time.monotonic()))
        self.signal(signal.SIGKILL)
        self.kubelet.join(60)
        self.container.remove()

    def lose(self):
        """Ends the pod like a power failure: its connections stay open, but no write is lost."""
        self.is_terminating = True
        self.container.remove()
        self.signal(signal.SIGKILL)
        self.kubelet.join(60)

    def tool(self, *arguments):
        return self.container.execute("grepvine", *arguments)
