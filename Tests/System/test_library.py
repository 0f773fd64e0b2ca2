"""Checks the Swift libraries from a package outside the tree.

The package depends by version on a tagged clone of HEAD, and must build with strict settings and
without a warning. Its programs are Tests/Library/Worker.swift and the example in Examples/Catalog.
PROGRAMS names a directory that has both, to skip the build.
"""

import json
import os
import re
import shutil
import subprocess
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import ROOT, Pending, every, free_port, require, wait_until

pytestmark = pytest.mark.slow

SWIFT = os.environ.get("SWIFT", "swift")
VERSION = "999.0.0"
MANIFEST = """// swift-tools-version: 6.2
import PackageDescription

let features = [
    "ExistentialAny", "MemberImportVisibility", "InternalImportsByDefault",
    "NonisolatedNonsendingByDefault", "InferIsolatedConformances",
]
let strict = features.map { SwiftSetting.enableUpcomingFeature($0) }
    + [.treatAllWarnings(as: .error)]
let products = ["Grepvine", "GrepvineNode"].map {
    Target.Dependency.product(name: $0, package: "grepvine")
}
let package = Package(
    name: "outside",
    dependencies: [.package(url: "file://%s", exact: "%s")],
    targets: ["Worker", "Catalog"].map {
        .executableTarget(name: $0, dependencies: products, swiftSettings: strict)
    },
    swiftLanguageModes: [.v6]
)
"""


def build(package, *flags):
    """Runs `swift build`, which must succeed without a warning."""
    done = subprocess.run(
        [SWIFT, "build", "--package-path", package, *flags], stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, text=True, timeout=3600)
    assert done.returncode == 0, done.stdout[-4000:]
    assert re.findall(".*warning:.*", done.stdout) == []


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    """Builds the outside package, and returns the directory of its programs."""
    if "PROGRAMS" in os.environ:
        return ROOT / os.environ["PROGRAMS"]
    directory = tmp_path_factory.mktemp("library")
    clone, outside = directory / "grepvine", directory / "outside"
    require("git", "init", "--quiet", "--initial-branch=main", clone)
    require("git", "-C", clone, "pull", "--quiet", ROOT, "HEAD")
    require("git", "-C", clone, "tag", VERSION)
    shutil.copytree(clone / "Tests/Library", outside / "Sources/Worker")
    shutil.copytree(clone / "Examples/Catalog/Sources/Catalog", outside / "Sources/Catalog")
    (outside / "Package.swift").write_text(MANIFEST % (clone, VERSION))
    build(outside)
    # Planning the build checks the manifest without compiling the libraries a second time.
    build(clone / "Examples/Catalog", "--print-manifest-job-graph")
    return outside / ".build/debug"


class Worker:
    """A process of Tests/Library/Worker.swift, and the lines that it has printed."""

    def __init__(self, spawn, program, name, port, seeds):
        self.name, self.lines = name, []
        self.process = spawn(
            name, program, name, port, *seeds, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            text=True).process
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.process.stdout:
            self.lines.append(line.strip())

    def send(self, command):
        print(command, file=self.process.stdin, flush=True)


def lines(workers, prefix):
    return [line for worker in workers for line in worker.lines if line.startswith(prefix)]


def computing(workers, key):
    """Waits until one of the workers computes the key, and returns it."""
    wait_until(f"{key} is being computed", lambda: lines(workers, f"computing {key}"))
    return next(worker for worker in workers if lines([worker], f"computing {key}"))


def call(workers, key):
    """Starts 100 calls in each worker, and returns the worker that computes."""
    for worker in workers:
        worker.send(f"call {key} 100")
    wait_until("300 calls have started", lambda: len(lines(workers, f"calling {key}")) == 300)
    return computing(workers, key)


def finish(workers, holder, key):
    count = 100 * len(workers)
    holder.send("finish")
    wait_until("all calls have returned", lambda: len(lines(workers, f"result {key}")) == count)
    assert set(lines(workers, f"result {key}")) == {f"result {key} {holder.name}"}
    assert len(lines(workers, f"computing {key}")) == 1


def test_three_processes_compute_a_key_once(programs, spawn):
    ports = [free_port() for _ in range(3)]
    seeds = [f"127.0.0.1:{port}" for port in ports]
    workers = [Worker(spawn, programs / "Worker", f"worker-{port}", port, seeds) for port in ports]
    wait_until("the nodes are ready", lambda: len(lines(workers, "ready")) == 3)
    holder = call(workers, "first")
    # The computation outlasts the lease's 5 seconds, so the holder must renew it.
    time.sleep(7)
    finish(workers, holder, "first")

    holder = call(workers, "second")
    # A computation begins without the lease, and the others must see its holder before it dies.
    time.sleep(2)
    holder.process.kill()
    workers.remove(holder)
    # A client waits for one holder at most, so each survivor computes for its own callers.
    wait_until("both survivors compute", lambda: len(lines(workers, "computing second")) == 2)
    for worker in workers:
        finish([worker], worker, "second")
    for worker in workers:
        worker.lines.clear()
        worker.send("call second 1")
    wait_until("both calls have returned", lambda: len(lines(workers, "result second")) == 2)
    [stored] = set(lines(workers, "result second"))
    assert stored in [f"result second {worker.name}" for worker in workers]
    for worker in workers:
        worker.process.stdin.close()
    assert [worker.process.wait(60) for worker in workers] == [0, 0]


def request(port, path, body=None, method="GET"):
    """Sends a request, a PUT if it has a body. Returns the status or 0, and the text."""
    message = urllib.request.Request(
        f"http://127.0.0.1:{port}{path}", body and json.dumps(body).encode(),
        method="PUT" if body else method)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(message, timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


def metric(ports, name):
    """Returns the sum of a metric over the instances."""
    texts = "\n".join(request(port, "/metrics")[1] for port in ports)
    return sum(float(value) for value in re.findall(rf"^{name}\S* (\S+)$", texts, re.M))


def search(port: int, text: str, max_price: int = 1000) -> list[list[int]]:
    """Returns the IDs on each page of a search."""
    pages, after = [], ""
    while True:
        page = json.loads(request(port, f"/search/{text}?max={max_price}{after}")[1])
        pages.append(page["ids"])
        if "next" not in page:
            return pages
        after = f"&after={page['next']}"


def check_paged_search(ports: list[int]) -> None:
    ids = range(90, 120)
    for n in ids:
        brand = "Elm" if n % 2 else "Ash"
        request(ports[0], f"/products/{n}", {"name": "Stool (low)", "brand": brand, "price": n})
    request(ports[1], "/page/" + ",".join(map(str, ids)))
    assert search(ports[2], "(LOW", 114) == [[*ids[:10]], [*ids[10:20]], [*ids[20:25]]]
    assert search(ports[2], "catalog") == [[]], "a search finds no tag"
    request(ports[0], "/reload/Elm", method="POST")
    assert search(ports[2], "stool") == [[*ids[:20:2]], [*ids[20::2]]]


def check_sessions(ports: list[int]) -> None:
    def log_in(email: str) -> str:
        return request(ports[0], f"/login/{email}", method="POST")[1].strip()

    def statuses(*tokens: str) -> list[int]:
        return [request(ports[1], f"/sessions/{token}")[0] for token in tokens]

    ada = "ada+shop@example.org"
    phone, laptop, other = log_in(ada), log_in(ada), log_in(f"n{ada}")
    assert statuses(phone, laptop, other) == [200, 200, 200]
    request(ports[2], f"/logout/{ada}", method="POST")
    again = log_in(ada)
    assert statuses(phone, laptop, again, other) == [404, 404, 200, 200]
    assert request(ports[2], f"/customers/{ada}", method="DELETE") == (200, "3\n")
    assert statuses(again, other) == [404, 200]


def test_example_service_caches_searches_and_scales(programs, spawn):
    ports = [free_port() for _ in range(8)]
    nodes, http = ports[:4], ports[4:]
    seeds = ",".join(f"127.0.0.1:{port}" for port in nodes[:3])

    def start_instance(n):
        settings = {"SEEDS": seeds, "NODE_PORT": str(nodes[n]), "HTTP_PORT": str(http[n])}
        return spawn(f"catalog-{n}", programs / "Catalog", env=os.environ | settings)

    def is_ready(n):
        instances[n].require_running()
        status, text = request(http[n], "/ready")
        return status == 200 or Pending(f"{instances[n]} answers /ready with {status} {text}")

    def await_ready():
        wait_until("the instances are ready", lambda: every(is_ready, range(len(instances))))

    instances, first = [start_instance(n) for n in range(3)], http[:3]
    await_ready()
    statuses = [request(port, "/products/7")[0] for port in first]
    reads = metric(first, "catalog_database_reads_total")
    assert statuses == [404] * 3 and reads == 1, 'the example caches "not found"'
    request(first[0], "/products/7", {"name": "Desk lamp", "brand": "Lux", "price": 40})
    with ThreadPoolExecutor(30) as pool:
        replies = list(pool.map(lambda port: request(port, "/products/7"), first * 10))
    reads = metric(first, "catalog_database_reads_total")
    assert all("Desk lamp" in text for _, text in replies) and reads == 2, (
        "30 requests for a new product query the database once")
    wait_until("a search finds the cached product", lambda: search(first[1], "desk") == [[7]])
    wait_until("the near cache has a hit", lambda: request(first[2], "/products/7")
               and metric(first[2:], "grepvine_client_near_cache_hits_total") > 0)
    request(first[0], "/products/7", {"name": "Floor lamp", "brand": "Lux", "price": 90})
    wait_until("a near cache drops the old product",
               lambda: "Floor lamp" in request(first[2], "/products/7")[1], 10)

    request(first[0], "/products/8", {"name": "Chair", "brand": "Oak", "price": 20})
    request(first[0], "/reload", method="POST")
    before = metric(first, "catalog_database_reads_total")
    pages = [request(port, "/page/7,8")[1] for port in (first[0], first[0])]
    assert all("Floor lamp" in page and "Chair" in page for page in pages)
    assert metric(first, "catalog_database_reads_total") == before + 1, "a page is one query"
    check_paged_search(first)
    check_sessions(first)

    fourth = start_instance(3)
    instances.append(fourth)
    await_ready()
    reply = request(http[3], "/products/7")
    assert "Floor lamp" in reply[1], "a fourth instance joins and serves"
    assert fourth.stop() == 0
    instances.remove(fourth)
    assert "leave-requested" in fourth.log() and "leave-failed" not in fourth.log()
    for instance in instances:
        instance.process.terminate()
    assert [instance.wait() for instance in instances] == [0] * 3
