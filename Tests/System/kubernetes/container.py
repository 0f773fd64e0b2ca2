"""A pod's container, run with bubblewrap as its specification says."""

import os
import re
import shutil
import subprocess
import uuid

from harness import BINARY, ROOT, run

from .network import GATEWAY

NAMESPACE = "grepvine"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"


def bind(source, target, is_read_only=True):
    # The parent directories that bubblewrap creates by itself are closed to other users.
    return ["--perms", "0755", "--dir", os.path.dirname(target),
            "--ro-bind" if is_read_only else "--bind", source, target]


def image_instruction(name):
    """Returns the words that follow an instruction which occurs once in the Containerfile."""
    with open(f"{ROOT}/deploy/container/Containerfile") as file:
        (words,) = re.findall(rf"^{name} (.*)", file.read(), re.MULTILINE)
    return words.split()


def image():
    """Returns the mounts that stand in for the image: this machine's programs and the binary."""
    libraries = re.findall(r"=> (/\S+)/", run("ldd", BINARY)[1])
    mounts = bind(BINARY, "/image/grepvine") + ["--proc", "/proc", "--dev", "/dev"]
    for path in ["/usr", "/bin", "/lib", "/lib64", "/etc/ld.so.cache", *sorted(set(libraries))]:
        mounts += bind(path, path) if os.path.exists(path) else []
    return mounts


def write_secret(directory, files, mode, group):
    """Writes or updates a Secret as the kubelet does, with links through the link `..data`."""
    version = f"..{uuid.uuid4()}"
    os.makedirs(f"{directory}/{version}")
    for name, content in files.items():
        with open(f"{directory}/{version}/{name}", "wb") as file:
            file.write(content)
            os.fchown(file.fileno(), 0, group)
            os.fchmod(file.fileno(), mode)
        if not os.path.islink(f"{directory}/{name}"):
            os.symlink(f"..data/{name}", f"{directory}/{name}")
    previous = os.path.realpath(f"{directory}/..data")
    os.symlink(version, f"{directory}/..new")
    os.rename(f"{directory}/..new", f"{directory}/..data")
    if not previous.endswith("/..data"):
        shutil.rmtree(previous)


class Container:
    """The only container of a pod, with the pod's network namespace, volumes and variables."""

    def __init__(self, name, pod, network, secrets, address=None, subdomain=None):
        self.name, self.pod, self.network = name, pod, network
        (self.spec,) = pod["containers"]
        if "initContainers" in pod:
            raise ValueError("init containers are not implemented")
        self.namespace, self.address = network.attach(address)
        self.directory = os.path.abspath(f"pods/{self.namespace}")
        os.makedirs(self.directory)
        self.variables = self.read_variables(
            {"metadata.name": name, "metadata.namespace": NAMESPACE,
             "metadata.uid": str(uuid.uuid4()), "status.podIP": self.address,
             "spec.nodeName": pod.get("nodeName")})
        self.update_secrets(secrets)
        self.mounts = image() + self.write_resolver_files(subdomain) + self.volume_mounts()

    def read_variables(self, fields):
        variables = {"PATH": "/image:/usr/bin:/bin"}
        variables |= dict(word.split("=", 1) for word in image_instruction("ENV"))
        for entry in self.spec["env"]:
            variables[entry["name"]] = (
                self.expand(entry.get("value", ""), variables) if "valueFrom" not in entry
                else fields[entry["valueFrom"]["fieldRef"]["fieldPath"]])
        return variables

    @staticmethod
    def expand(text, variables):
        return re.sub(
            r"\$\$|\$\((\w+)\)",
            lambda match: variables.get(match[1], match[0]) if match[1] else "$", text)

    def write_resolver_files(self, subdomain):
        own_name = f"{self.name}.{subdomain}.{DOMAIN}" if subdomain else ""
        files = {
            "hosts": f"127.0.0.1 localhost\n{self.address} {own_name} {self.name}\n",
            "nsswitch.conf": "hosts: files dns\n",
            "resolv.conf": f"search {DOMAIN} svc.cluster.local cluster.local\n"
                           f"nameserver {GATEWAY}\noptions ndots:5\n"}
        mounts = []
        for name, text in files.items():
            with open(f"{self.directory}/{name}", "w") as file:
                file.write(text)
            mounts += bind(f"{self.directory}/{name}", f"/etc/{name}")
        return mounts

    def update_secrets(self, secrets):
        for volume in self.pod["volumes"]:
            secret = volume["secret"]
            write_secret(
                f"{self.directory}/{volume['name']}", secrets[secret["secretName"]],
                secret["defaultMode"], self.pod["securityContext"]["fsGroup"])

    def volume_mounts(self):
        mounts = []
        for mount in self.spec["volumeMounts"]:
            source = f"{self.directory}/{mount['name']}"
            if not os.path.exists(source):
                # Any volume other than a Secret is a claim, which outlasts the pod.
                source = os.path.abspath(f"claims/{mount['name']}-{self.name}")
                os.makedirs(f"{source}/lost+found", mode=0o700, exist_ok=True)
                os.chown(source, 0, self.pod["securityContext"]["fsGroup"])
                os.chmod(source, 0o2775)
            mounts += bind(source, mount["mountPath"], mount.get("readOnly", False))
        return mounts

    def command(self, words):
        """Returns the command line that runs `words` as process 1 of the container."""
        user = self.pod["securityContext"]
        read_only = self.spec["securityContext"]["readOnlyRootFilesystem"]
        return [
            shutil.which("nsenter"), f"--net=/run/netns/{self.namespace}", shutil.which("bwrap"),
            "--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", self.name,
            *self.mounts,
            *(["--remount-ro", "/"] if read_only else []), "--chdir", "/",
            "setpriv", f"--reuid={user['runAsUser']}", f"--regid={user['runAsGroup']}",
            f"--groups={user['fsGroup']}", "--bounding-set=-all", "--inh-caps=-all", *words]

    def start(self):
        words = self.spec["command"] + self.spec["args"]
        with open(f"{self.name}.log", "a") as log:
            return subprocess.Popen(
                self.command([self.expand(word, self.variables) for word in words]),
                env=self.variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def execute(self, *words, timeout=180):
        """Runs a command like `kubectl exec`; returns its exit code and output."""
        return run(*self.command(words), env=self.variables, timeout=timeout)

    def port(self, name):
        return next(port["containerPort"] for port in self.spec["ports"] if port["name"] == name)

    def remove(self):
        self.network.detach(self.namespace)
