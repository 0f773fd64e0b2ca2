"""The applications that replay an access trace in the soak test, and the greps of their values.

An application is a process with a real client library. It reads lines of tab-separated fields: a
number, a key and, for a write, a JSON document. It answers each with the number, the seconds that
the call took, `ok` or `error`, and the document or the error. A miss has no document. It finds the
cluster through CACHE_HOST, CACHE_CA, CACHE_TOKEN and CACHE_ZONE.
"""

import collections
import itertools
import json
import math
import os
import re
import subprocess
import sys
import threading
import time
import urllib.parse

from harness import BINARY, run, wait_until

from .soak_clients import Client
from .soak_cluster import SERVICE_NAME

CUSTOMERS, ROWS, UPDATED_SHARE, BUCKET_TIME = 1000, 32, 0.02, 10
# The size of an LRU cache in this process, whose hits show how the trace itself varies. It is about
# the number of keys that the cluster holds for one application.
REFERENCE_KEYS = 40_000
# Moved values have no index yet, and searches yield the CPU to requests. On two busy cores, the
# preview of an erasure can therefore take as long as a move.
ERASURE_TIMEOUT = 300

# A read has the oldest revision that it may return, and a write its own revision and address.
Request = collections.namedtuple("Request", "key bucket started revision email", defaults=[None])


class Customers:
    """The primary database: the address of the customer to whom each key belongs."""

    def __init__(self):
        self.generations, self.erased_at, self.last_read = collections.Counter(), {}, 0
        self.lock = threading.Lock()

    def email(self, key):
        return f"customer{key % CUSTOMERS}-{self.generations[key % CUSTOMERS]}@example.org"


class Bucket:
    """The requests of `BUCKET_TIME` seconds of the trace. A failed read counts as a miss.

    `early_misses` are the misses of reads that began before the application had stored the value
    after an earlier miss. They grow with the latency, and no cache can avoid them.
    """

    def __init__(self):
        self.reads = 0
        self.hits = 0
        self.early_misses = 0
        self.reference_hits = 0
        self.errors = []
        self.seconds = []

    def percent(self, count):
        return 100 * count / max(1, self.reads)


class Application(Client):
    """Reads each key of the trace on time, and writes it after a miss, or to change it.

    Every write has a new revision, and a key has one write in flight. `prefix` is the start of the
    keys as the cluster stores them.
    """

    def __init__(self, label, command, prefix, cluster, customers, trace, rows, rate):
        super().__init__(cluster, rate)
        self.label, self.prefix, self.customers = label, prefix, customers
        self.trace, self.rows = trace, rows
        self.child = cluster.spawn(
            label, *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=os.environ | dict(
                CACHE_HOST=SERVICE_NAME, CACHE_CA=cluster.certs / "ca.pem", CACHE_ZONE="a",
                CACHE_TOKEN=cluster.tokens["write"]))
        self.numbers, self.pending, self.buckets = itertools.count(1), {}, []
        # By key, the last acknowledged revision and the address in the write that is in flight.
        self.revisions, self.writing = {}, {}
        # The revisions whose writes have failed, and so may be applied at any time.
        self.uncertain = set()
        # By key, when the write that followed its last miss ended; infinite until it has.
        self.refilled_at = {}

    def run(self):
        threading.Thread(target=self.guarded, args=[self.receive], daemon=True).start()
        self.guarded(self.replay)

    def replay(self):
        start, reference = time.monotonic(), collections.OrderedDict()
        for position, key in enumerate(itertools.cycle(self.trace)):
            if self.stopping.wait(max(0, start + position / self.rate - time.monotonic())):
                return
            if position % (self.rate * BUCKET_TIME) == 0:
                self.buckets.append(Bucket())
            self.buckets[-1].reference_hits += reference.pop(key, 0)
            reference[key] = 1
            if len(reference) > REFERENCE_KEYS:
                reference.popitem(last=False)
            with self.customers.lock:
                self.send(Request(key, self.buckets[-1], time.time(), self.revisions.get(key, 0)))

    def document(self, key, revision, email):
        rows = b",".join(self.rows[(key * ROWS + row) % len(self.rows)] for row in range(ROWS))
        return b'{"revision":%d,"email":"%s","rows":[%s]}' % (revision, email.encode(), rows)

    def send(self, request, *document):
        self.pending[number := next(self.numbers)] = request
        fields = b"%d" % number, b"page:%d" % request.key, *document
        self.child.process.stdin.write(b"\t".join(fields) + b"\n")
        self.child.process.stdin.flush()

    def write(self, key, bucket):
        with self.customers.lock:
            if key not in self.writing:
                revision, self.writing[key] = next(self.numbers), self.customers.email(key)
                self.send(Request(key, bucket, time.time(), revision, self.writing[key]),
                          self.document(key, revision, self.writing[key]))

    def receive(self):
        for line in self.child.process.stdout:
            number, seconds, outcome, text = line[:-1].split(b"\t", 3)
            request, is_ok = self.pending.pop(int(number)), outcome == b"ok"
            request.bucket.seconds.append(float(seconds))
            if not is_ok:
                request.bucket.errors.append(f"{time.strftime('%T')} {text.decode()}")
            if request.email:
                self.finish_write(request, is_ok)
            else:
                self.finish_read(request, text if is_ok else None)
        if not self.stopping.is_set():
            self.violate(f"{self.label} has exited: {self.child.log()[-2000:]}")

    def finish_write(self, request, is_acknowledged):
        if is_acknowledged:
            self.revisions[request.key] = request.revision
        else:
            self.uncertain.add(request.revision)
        if self.refilled_at.get(request.key) == math.inf:
            self.refilled_at[request.key] = time.time()
        del self.writing[request.key]

    def finish_read(self, request, text):
        request.bucket.reads += 1
        if text:
            request.bucket.hits += 1
            self.customers.last_read = request.key
            revision, email = re.match(rb'{"revision":(\d+),"email":"(.*?)"', text).groups()
            self.judge("read", request, int(revision), email.decode())
            if text != self.document(request.key, int(revision), email.decode()):
                self.violate(f"{self.label} read a damaged value of {request.key}: {text[:200]}")
        elif text is not None:
            request.bucket.early_misses += request.started < self.refilled_at.get(request.key, 0)
            self.refilled_at[request.key] = math.inf
        if not text or self.random.random() < UPDATED_SHARE:
            self.write(request.key, request.bucket)

    def judge(self, operation, request, revision, email):
        verdict = "correct"
        if revision not in self.uncertain:
            if request.started > self.customers.erased_at.get(email, request.started):
                verdict = "erased"
            elif revision < request.revision:
                verdict = "stale"
        self.counts[f"{self.label} {operation} {verdict}"] += 1
        if verdict != "correct":
            self.violate(f"a {operation} of {self.prefix}{request.key} is {verdict}: revision"
                         f" {revision} of {email}, after revision {request.revision}")


class FieldSearch(Client):
    """Asks for the values of a current customer, of an erased one, and of a field of the rows."""

    def __init__(self, cluster, customers, applications):
        super().__init__(cluster, rate=0.1)
        self.customers, self.applications = customers, applications
        self.paths = itertools.cycle([
            lambda: f'$.email == "{customers.email(customers.last_read)}"',
            lambda: f'$.email == "{next(reversed(customers.erased_at), "")}"',
            lambda: '$.rows[0].timezone == "Europe/Zurich"'])

    def step(self):
        query = urllib.parse.urlencode(dict(
            pattern="", jsonpath=next(self.paths)(), fields="revision,email", consistency="quorum"))
        started, revisions = time.time(), [dict(each.revisions) for each in self.applications]
        hits, _ = self.search(query, "field greps")
        for hit, (application, known) in itertools.product(hits, zip(self.applications, revisions)):
            if hit["key"].startswith(application.prefix):
                key = int(hit["key"].removeprefix(application.prefix))
                application.judge("grep", Request(key, None, started, known.get(key, 0)),
                                  **json.loads(hit["text"]))


class Erasure(Client):
    """Erases the customer whose value was read last, as docs/guides/erasure.md describes."""

    def __init__(self, cluster, customers, applications):
        super().__init__(cluster, rate=1 / 30)
        self.customers, self.applications = customers, applications

    def step(self):
        with self.customers.lock:
            email = self.customers.email(key := self.customers.last_read)
            self.customers.generations[key % CUSTOMERS] += 1
        wait_until(f"the writes of {email} end", lambda: not any(
            email in list(each.writing.values()) for each in self.applications))
        wait_until(f"{email} is erased", lambda: self.erase(email), ERASURE_TIMEOUT, pause=2)
        self.customers.erased_at[email] = time.time()

    def erase(self, email):
        code, output = run(BINARY, "grep", "-F", email, "--delete", "--yes", "--server",
                           SERVICE_NAME, "--tls-dir", self.cluster.certs, timeout=ERASURE_TIMEOUT)
        self.counts[f"erasures with exit code {code}"] += 1
        if code not in (0, 1):
            print(f"{time.strftime('%T')} an erasure will be repeated: {output}", file=sys.stderr)
        self.counts["erased documents"] += sum(map(int, re.findall(r"(\d+) of \d+ doc", output)))
        return code in (0, 1)
