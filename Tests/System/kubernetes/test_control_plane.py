"""Runs the commands of docs/operations/kubernetes.md against a real control plane.

These tests also confirm the behaviour that controllers.py emulates. They need micromamba.
"""

import base64
import re
import shutil
import time

import pytest

from harness import ROOT, Failure, ProcessGroup, repeating, wait_until

from .control_plane import PODS, ControlPlane, Kubelet, condition
from .test_pods import read_secrets

pytestmark = [pytest.mark.slow, pytest.mark.debian("openssl")]

# The CPUs of each machine, whose first letter is its zone. Without the spread constraint, the
# scheduler would prefer the large machines. The small ones have just what the guide asks for.
MACHINES = {"a1": 64, "a2": 64, "a3": 64, "b1": 1, "c1": 1}


def names(*ordinals):
    return {f"grepvine-{ordinal}" for ordinal in ordinals}


class Installation(ControlPlane):
    """A control plane on which an administrator follows the guide."""

    def __init__(self, group):
        super().__init__(group)
        self.kubelet = Kubelet(self)
        for name, cpus in MACHINES.items():
            self.add_machine(name, name[0], cpus)
        self.add_volumes(16)
        shutil.copytree(ROOT / "deploy/kubernetes", self.directory / "deploy/kubernetes")

    def follow(self, heading):
        """Runs the commands under a heading of the guide, except those that need a container."""
        guide = (ROOT / "docs/operations/kubernetes.md").read_text()
        section = guide.split(f"# {heading}\n")[1].split("\n#")[0]
        self.shell("\n".join(re.findall(r"^    (?!kubectl exec)(.+)", section, re.MULTILINE)))

    def pods(self):
        return self.get("pods?labelSelector=app.kubernetes.io/component=node")

    def secrets(self):
        return {name: {key: base64.b64decode(value) for key, value in secret["data"].items()}
                for name, secret in self.get("secrets").items()}

    def uids(self, resource):
        return {name: each["metadata"]["uid"] for name, each in self.get(resource).items()}

    def terminating(self):
        return {name for name, pod in self.pods().items() if "deletionTimestamp" in pod["metadata"]}

    def updated(self):
        status = self.get("statefulsets", "apis/apps/v1")["grepvine"]["status"]
        selector = f"controller-revision-hash={status.get('updateRevision')}"
        return set(self.get(f"pods?labelSelector={selector}"))

    def endpoints(self, service):
        """Returns the endpoints that cluster DNS and kube-proxy use, by the names of their pods."""
        slices = self.get(f"endpointslices?labelSelector=kubernetes.io/service-name={service}",
                          "apis/discovery.k8s.io/v1")
        return {endpoint["targetRef"]["name"]: endpoint for each in slices.values()
                for endpoint in each["endpoints"] or [] if endpoint["conditions"]["ready"]}

    def evict(self, name):
        """Returns whether the eviction was allowed."""
        body = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return self.request("POST", f"{PODS}/{name}/eviction", body, [429])["code"] != 429

    def scale(self, replicas):
        self.shell(f"kubectl scale statefulset grepvine --replicas {replicas}")

    def await_ready(self, *ordinals):
        """Waits until the clients' Service and the disruption budget count only these pods."""
        def observe():
            budget = self.get("poddisruptionbudgets", "apis/policy/v1")["grepvine"]
            return set(self.endpoints("grepvine")), budget["status"]["currentHealthy"]

        settles(observe, (names(*ordinals), len(ordinals)))


def settles(observe, expected):
    """Waits for a state that lasts a second, and so is not one that the controllers only pass."""
    def lasts():
        before = observe()
        time.sleep(1 if before == expected else 0.1)
        return before == expected == observe()

    try:
        wait_until("the state lasts", lasts)
    except Failure as failure:
        pytest.fail(f"{failure}: expected {expected}, found {observe()}")


@pytest.fixture(scope="module")
def installation(tmp_path_factory):
    with ProcessGroup(tmp_path_factory.mktemp("control-plane")) as group:
        plane = Installation(group)
        with repeating(plane.kubelet.step, pause=0.2):
            plane.follow("Start a cluster")
            yield plane


@pytest.fixture
def plane(installation):
    """The installation, returned to three ready pods."""
    installation.kubelet.unready, installation.kubelet.lingering = set(), set()
    installation.scale(3)
    installation.shell("kubectl rollout status statefulset/grepvine")
    installation.await_ready(0, 1, 2)
    return installation


def test_manifests_pass_strict_validation_and_restricted_pod_security(plane):
    plane.shell("kubectl create --namespace default --dry-run=server --validate=strict "
                "-f deploy/kubernetes")
    with pytest.raises(Failure, match='violates PodSecurity "restricted'):
        plane.shell("kubectl run unrestricted --image grepvine")


def test_secrets_hold_the_files_that_the_containers_read(plane, monkeypatch):
    def check():
        stored = plane.secrets()
        expected = read_secrets()
        assert stored.pop("grepvine-users").keys() == expected.pop("grepvine-users").keys()
        assert stored == expected
        return stored

    monkeypatch.chdir(plane.directory)
    before = check()
    plane.follow("Renew the certificates")
    assert check() != before


def test_pods_start_together_in_different_zones_and_have_names_while_unready(plane):
    plane.scale(0)
    settles(plane.pods, {})
    plane.kubelet.unready = names(0, 1, 2)
    plane.scale(3)
    settles(lambda: {each.get("hostname") for each in plane.endpoints("grepvine-nodes").values()},
            names(0, 1, 2))
    assert not plane.endpoints("grepvine")
    assert {pod["spec"]["nodeName"][0] for pod in plane.pods().values()} == set("abc")


def test_a_pod_waits_for_a_machine_of_its_own(plane):
    plane.scale(len(MACHINES) + 1)
    settles(lambda: {pod["spec"].get("nodeName") or condition(pod, "PodScheduled").get("reason")
                     for pod in plane.pods().values()}, {*MACHINES, "Unschedulable"})


def test_a_stopping_pod_gets_no_clients_but_keeps_its_name(plane):
    plane.kubelet.lingering = names(1)
    plane.shell("kubectl delete pod grepvine-1 --wait=false")
    plane.await_ready(0, 2)
    assert set(plane.endpoints("grepvine-nodes")) == names(0, 1, 2)


def test_a_second_eviction_is_refused_until_the_first_pod_is_ready_again(plane):
    plane.kubelet.lingering = names(0)
    assert plane.evict("grepvine-0")
    assert not plane.evict("grepvine-1")
    plane.kubelet.unready, plane.kubelet.lingering = names(0), set()
    settles(plane.terminating, set())
    assert not plane.evict("grepvine-1")
    plane.kubelet.unready = set()
    plane.await_ready(0, 1, 2)
    assert plane.evict("grepvine-1")


def test_a_restart_replaces_each_pod_when_the_next_higher_one_is_ready(plane):
    plane.kubelet.lingering = names(0, 1, 2)
    plane.shell("kubectl rollout restart statefulset/grepvine")
    for ordinal in (2, 1, 0):
        settles(plane.terminating, names(ordinal))
        plane.kubelet.unready = names(ordinal)
        plane.kubelet.lingering -= names(ordinal)
        settles(lambda: (plane.updated(), plane.terminating()), (names(*range(ordinal, 3)), set()))
        plane.kubelet.unready = set()


def test_a_restart_ignores_the_budget_and_an_unready_pod_with_a_lower_ordinal(plane):
    plane.kubelet.unready, plane.kubelet.lingering = names(0), names(2)
    plane.await_ready(1, 2)
    plane.shell("kubectl rollout restart statefulset/grepvine")
    settles(plane.terminating, names(2))


def test_a_new_image_reaches_all_pods(plane):
    plane.shell("sed -i 's/image: .*/image: grepvine:next/' deploy/kubernetes/*.yaml")
    with pytest.raises(Failure, match="field is immutable"):
        plane.shell("kubectl apply -f deploy/kubernetes/users.yaml")
    plane.follow("Update or restart")
    images = [pod["spec"]["containers"][0]["image"] for pod in plane.get("pods").values()]
    assert images == ["grepvine:next"] * 4


def test_an_update_without_a_ready_pod_needs_the_pods_deleted(plane):
    plane.kubelet.unready = names(0, 1, 2)
    plane.await_ready()
    plane.shell("sed -i 's/image: .*/image: grepvine:corrected/' deploy/kubernetes/*.yaml")
    plane.shell("kubectl apply -f deploy/kubernetes/statefulset.yaml")
    settles(plane.updated, names(2))
    plane.follow("Correct a failed first start")
    settles(plane.updated, names(0, 1, 2))


def test_claims_outlast_their_pods_until_they_are_deleted(plane):
    plane.follow("Grow")
    claims = plane.uids("persistentvolumeclaims")
    plane.kubelet.lingering = names(3, 4)
    plane.shell("kubectl apply -f deploy/kubernetes")
    settles(plane.terminating, names(3, 4))
    plane.kubelet.lingering = set()
    settles(plane.terminating, set())
    plane.shell("kubectl delete -f deploy/kubernetes")
    settles(plane.pods, {})
    plane.shell("kubectl apply -f deploy/kubernetes")
    plane.follow("Grow")
    assert plane.uids("persistentvolumeclaims") == claims
    plane.follow("Shrink")
    assert set(plane.pods()) == names(0, 1, 2)
    deleted = claims.keys() - plane.get("persistentvolumeclaims")
    assert deleted == {"data-grepvine-3", "data-grepvine-4"}


def test_a_pod_gets_a_new_claim_when_its_volume_is_replaced(plane):
    before = plane.uids("persistentvolumeclaims")
    plane.follow("Replace a volume")
    plane.await_ready(0, 1, 2)
    new = dict(plane.uids("persistentvolumeclaims").items() - before.items())
    assert set(new) == {"data-grepvine-1"}
