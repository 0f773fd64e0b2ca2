#!/usr/bin/env python3
"""Measures the replication targets on three real processes and prints the results as a table.

    make bench-replication                  all scenarios in short form, about six minutes
    bench/replication/kpi.py ROW…           selected rows: outage crash loss divergence idle loaded
    bench/replication/kpi.py long ROW…      five-minute outages and thirty-minute soak tests

Scenarios (one row each) and their targets:

    outage       a node is paused and resumed under steady writes: hints drain in < 2 min, and
                 < 0.1 % of writes fail during the outage
    crash        a node is killed and restarted under steady writes: same targets as outage
    loss         every node drops 10 % of outgoing packets: < 0.5 % of QUORUM writes fail
    divergence   one replica misses 10,000 keys with hints disabled: the replicas converge within
                 one anti-entropy interval after it becomes reachable
    idle         no requests: epoch, repair and hint counters do not change, and memory is stable
    loaded       writes with alternating packet loss and pauses: memory grows < 5 % after warm-up

GREPVINE_BINARY is the binary to test (default .build/release/grepvine). The exit code is 1 if a
scenario misses its target.
"""

import argparse
import os
import re
import shutil
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

BINARY = os.environ.get("GREPVINE_BINARY", ".build/release/grepvine")
INTERVAL = 10.0  # --repair-interval, the default


def free_ports(count):
    sockets = [socket.socket() for _ in range(count)]
    for each in sockets:
        each.bind(("127.0.0.1", 0))
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def wait_until(what, limit, condition, pause=0.05):
    """Polls until `condition` holds and returns the elapsed seconds."""
    start = time.monotonic()
    while not condition():
        if time.monotonic() - start > limit:
            raise SystemExit(f"timed out after {limit} s waiting until {what}")
        time.sleep(pause)
    return time.monotonic() - start


class Cluster:
    """A three-node cluster on loopback. On exit it stops only the processes it started."""

    def __init__(self, *args, preset="local"):
        ports = free_ports(9)
        self.rpc, self.resp, self.http = ports[:3], ports[3:6], ports[6:]
        self.args = ["--gossip-preset", preset, *args]
        self.directory = tempfile.mkdtemp(prefix="grepvine-kpi-")
        self.processes = [None] * 3

    def __enter__(self):
        for node in range(3):
            self.start(node)
        for node in range(3):
            wait_until(f"n{node + 1} is ready", 30, lambda: self.is_ready(node))
        return self

    def __exit__(self, error, *_):
        for node in range(3 if error else 0):
            code = self.processes[node].poll()
            print(f"--- n{node + 1}, exit code {code}\n{self.log(node)[-2000:]}", file=sys.stderr)
        for process in self.processes:
            if process and process.poll() is None:
                process.kill()
                process.wait()
        shutil.rmtree(self.directory)

    def start(self, node):
        seeds = ",".join(f"127.0.0.1:{port}" for port in self.rpc)
        with open(f"{self.directory}/n{node + 1}.log", "a") as log:
            self.processes[node] = subprocess.Popen(
                [BINARY, "serve", "--name", f"n{node + 1}", "--port", str(self.rpc[node]),
                 "--resp-port", str(self.resp[node]), "--http-port", str(self.http[node]),
                 "--seeds", seeds, "--expect", "3", "--enable-chaos", *self.args],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self, node):
        self.processes[node].kill()
        self.processes[node].wait()

    def signal(self, node, number):
        self.processes[node].send_signal(number)

    def get(self, node, path):
        url = f"http://127.0.0.1:{self.http[node]}{path}"
        with urllib.request.urlopen(url, timeout=5) as response:
            return response.read().decode()

    def is_ready(self, node):
        try:
            return bool(self.get(node, "/readyz"))
        except OSError:
            return False

    def metrics(self, node):
        pairs = re.findall(r"^grepvine_(\S+) (\S+)$", self.get(node, "/metrics"), re.M)
        return {name: float(value) for name, value in pairs}

    def metric(self, node, name):
        return self.metrics(node)[name]

    def memory(self, node):
        """Returns the node's resident memory in bytes."""
        with open(f"/proc/{self.processes[node].pid}/status") as status:
            return int(re.search(r"VmRSS:\s+(\d+)", status.read()).group(1)) << 10

    def cli(self, node, *args):
        return subprocess.run(
            [BINARY, *args, "--server", f"127.0.0.1:{self.rpc[node]}"],
            capture_output=True, text=True)

    def chaos(self, node, *args):
        for _ in range(5):
            done = self.cli(node, "chaos", *args)
            # Retry on exit code 4: a node on a busy machine can be slow to reply.
            if done.returncode != 4:
                break
        if done.returncode:
            raise SystemExit(done.stderr)

    def sync(self, limit=300):
        done = self.cli(0, "await-sync", "--timeout", f"{limit}s")
        if done.returncode:
            raise SystemExit(done.stdout + done.stderr)

    def alive(self, node):
        """Returns the number of members that the node considers alive."""
        return self.metric(node, 'members{state="alive"}')

    def log(self, node):
        with open(f"{self.directory}/n{node + 1}.log") as log:
            return log.read()


class RESPConnection:
    """A Redis connection that sends commands in pipelines."""

    def __init__(self, port, level=None):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=30)
        self.reader = self.socket.makefile("rb")
        if level:
            self.send([("CONSISTENCY", level)])
            self.reply()

    def send(self, commands):
        text = bytearray()
        for args in commands:
            text += b"*%d\r\n" % len(args)
            for arg in args:
                arg = arg.encode()
                text += b"$%d\r\n%s\r\n" % (len(arg), arg)
        self.socket.sendall(text)

    def reply(self):
        line = self.reader.readline()
        if not line:
            raise ConnectionError("the node closed the connection")
        if line[:1] == b"$" and line != b"$-1\r\n":
            return self.reader.read(int(line[1:]) + 2)[:-2].decode()
        return line[:-2].decode()

    def close(self):
        self.socket.close()


class Writer(threading.Thread):
    """Writes at a steady rate through one node and counts failures. After a slow reply, the
    writer sends the overdue writes immediately to catch up."""

    def __init__(self, port, rate, keys, prefix, size=100):
        super().__init__(daemon=True)
        self.port, self.rate, self.keys, self.prefix = port, rate, keys, prefix
        self.value = "x" * size
        self.done = self.failed = 0
        self.reasons = {}
        self.stopped = threading.Event()

    def run(self):
        connection = RESPConnection(self.port)
        start, sent = time.monotonic(), 0
        while not self.stopped.is_set():
            due = int((time.monotonic() - start) * self.rate)
            if due == sent:
                time.sleep(0.002)
                continue
            batch = range(sent, min(due, sent + 500))
            connection.send([("SET", f"{self.prefix}:{n % self.keys}", f"{n}{self.value}")
                             for n in batch])
            for _ in batch:
                self.count(connection.reply())
            sent = batch.stop
        connection.close()

    def count(self, reply):
        self.done += 1
        if reply != "+OK":
            self.failed += 1
            reason = reply[:60]
            self.reasons[reason] = self.reasons.get(reason, 0) + 1

    def finish(self):
        self.stopped.set()
        self.join()


def write(cluster, nodes, rate, keys, prefix="k"):
    """Starts and returns one writer per node. The writers split the rate and use disjoint keys."""
    writers = [
        Writer(cluster.resp[node], rate / len(nodes), keys // len(nodes), f"{prefix}{node}")
        for node in nodes]
    for each in writers:
        each.start()
    return writers


def finish(writers):
    for each in writers:
        each.finish()
    for each in writers:
        for reason, count in each.reasons.items():
            print(f"  {count} × {reason}", file=sys.stderr)
    return sum(each.done for each in writers), sum(each.failed for each in writers)


def total(metrics, name):
    """Sums one metric over several nodes."""
    return sum(each.get(name, 0) for each in metrics)


def percentage(part, count):
    return f"{100 * part / max(1, count):.3f} %"


# Each scenario returns (description, [(label, measured value, target, target met)]).


def outage(options, kill=False):
    seconds, rate = (300, 1000) if options.long else (30, 10_000)
    with Cluster() as cluster:
        writers = write(cluster, [0, 1], rate, rate * seconds)
        time.sleep(3)
        before = sum(each.done for each in writers), sum(each.failed for each in writers)
        if kill:
            cluster.kill(2)
        else:
            cluster.signal(2, signal.SIGSTOP)
        time.sleep(seconds)
        during = sum(each.done for each in writers) - before[0]
        failed = sum(each.failed for each in writers) - before[1]
        queued = [cluster.metrics(node) for node in (0, 1)]
        hints = sum(each["hints"] for each in queued)
        dropped = total(queued, 'hints_total{owner="n3",event="dropped"}')
        replayed = -total(queued, 'hints_total{owner="n3",event="replayed"}')
        start = time.monotonic()
        if kill:
            cluster.start(2)
        else:
            cluster.signal(2, signal.SIGCONT)
        # Writes continue at the same rate during hint replay.
        wait_until("hints are drained", 600,
                   lambda: all(cluster.metric(node, "hints") == 0 for node in (0, 1)), 0.1)
        drained = time.monotonic() - start
        replayed += total(
            [cluster.metrics(node) for node in (0, 1)],
            'hints_total{owner="n3",event="replayed"}')
        finish(writers)
        cluster.sync()
        synced = time.monotonic() - start
        stale = count_mismatches(cluster, [(0, 20_000), (1, 20_000)])
    scale = 300 / seconds
    how = "killed and restarted" if kill else "paused and resumed"
    return (
        f"n3 {how} after {seconds} s under {rate:,} writes/s of 100 bytes"
        + ("" if options.long else
           f": as many writes as in 5 min at {rate / scale:,.0f}/s ({scale:.0f}× the rate)"),
        [(f"{hints:,.0f} hints drained ({replayed:,.0f} replayed since n3 returned)",
          f"{drained:.1f} s", "< 120 s", drained < 120),
         (f"await-sync finished ({dropped:,.0f} hints had been dropped)", f"{synced:.1f} s", "",
          True),
         ("keys that differ between n3 and n1, of 40,000", f"{stale}", "0", stale == 0),
         (f"writes failed during the outage, of {during:,}", percentage(failed, during),
          "< 0.1 %", failed < during / 1000)])


def crash(options):
    return outage(options, kill=True)


def loss(options):
    seconds, rate = (300, 2000) if options.long else (30, 2000)
    with Cluster() as cluster:
        for node in range(3):
            cluster.chaos(node, "set", "--drop", "10%", "--direction", "out")
        writers = [each for number in range(4)
                   for each in write(cluster, [0, 1, 2], rate / 4, 3000, f"k{number}")]
        time.sleep(seconds)
        done, failed = finish(writers)
        lost = sum(cluster.metric(node, "chaos_dropped_total") for node in range(3))
        died = sum(cluster.log(node).count("member-died") for node in range(3))
        for node in range(3):
            cluster.chaos(node, "heal")
        start = time.monotonic()
        cluster.sync()
        synced = time.monotonic() - start
    return (
        f"each node drops 10 % of its outgoing datagrams and frames, {seconds} s",
        [(f"QUORUM writes failed, of {done:,} ({lost:,.0f} packets lost)",
          percentage(failed, done), "< 0.5 %", failed < done / 200),
         ("members declared dead", f"{died}", "", True),
         ("await-sync after packet loss ends", f"{synced:.1f} s", "", True)])


def divergence(options):
    count = 10_000
    args = ["--hints-memory", "0", "--hints-memory-per-node", "0"]
    with Cluster(*args) as cluster:
        cluster.sync()
        cluster.chaos(2, "partition")
        wait_until("n3 is declared dead", 60,
                   lambda: all(cluster.alive(node) == 2 for node in (0, 1)))
        writers = write(cluster, [0, 1], 5000, count)
        wait_until("keys are written", 60, lambda: sum(each.done for each in writers) >= count)
        finish(writers)
        missed = cluster.metric(0, "keys") - cluster.metric(2, "keys")
        cluster.chaos(2, "heal")
        start = time.monotonic()
        wait_until("membership converges", 60,
                   lambda: all(cluster.alive(node) == 3 for node in range(3)))
        seen = time.monotonic() - start
        wait_until("all nodes hold the same number of keys", 120,
                   lambda: len({cluster.metric(node, "keys") for node in range(3)}) == 1)
        equal = time.monotonic() - start
        stale = count_mismatches(cluster, [(0, count // 2), (1, count // 2)])
        repaired = sum(
            cluster.metrics(node).get('repairs_total{cause="anti-entropy"}', 0)
            for node in range(3))
    return (
        f"n3 partitioned while {count:,} keys are written, hints disabled",
        [("membership converged after the partition healed", f"{seen:.1f} s", "", True),
         (f"replicas in sync ({missed:,.0f} keys missed, {repaired:,.0f} records repaired)",
          f"{equal:.1f} s, {equal - seen:.1f} s later", f"< {INTERVAL:.0f} s later",
          equal - seen < INTERVAL),
         ("keys that differ between n3 and n1", f"{stale}", "0", stale == 0)])


def count_mismatches(cluster, groups):
    """Counts the keys whose values differ between n1 and n3, reading each local replica at ONE."""
    keys = [f"k{node}:{number}" for node, count in groups for number in range(count)]
    replies = []
    for node in (0, 2):
        connection = RESPConnection(cluster.resp[node], "ONE")
        found = []
        for first in range(0, len(keys), 500):
            batch = keys[first:first + 500]
            connection.send([("GET", key) for key in batch])
            found += [connection.reply() for _ in batch]
        connection.close()
        replies.append(found)
    return sum(one != other for one, other in zip(*replies))


# Metrics that must not change on an idle cluster, where anti-entropy runs but finds no differences.
IDLE_METRICS = re.compile(
    r"topology_epoch|repairs_total|repair_exchanges|repair_differences|read_repairs|hints"
    r"|write_timestamp_retries|recovering|sync_sent|write_failures|read_failures|outbox_dropped"
    r"|tombstone_gc_rejected_|tombstone_gc_purged|versions_reused|invalid_frames"
    r"|timestamps_rejected|members\{|chaos_")


def idle_counters(cluster):
    return {
        f"n{node + 1} {name}": value for node in range(3)
        for name, value in cluster.metrics(node).items() if IDLE_METRICS.match(name)}


def incarnations(cluster):
    shown = cluster.cli(0, "members", "--json").stdout
    return re.findall(r'"name":"(\w+)".*?"incarnation":(\d+),"bootEpoch":(\d+)', shown)


def memory(cluster, samples=5):
    """Returns each node's resident memory in bytes, as the median of several samples."""
    taken = []
    for _ in range(samples):
        taken.append([cluster.memory(node) for node in range(3)])
        time.sleep(1)
    return [statistics.median(each) for each in zip(*taken)]


def growth(before, after):
    worst = max((b - a) / a for a, b in zip(before, after))
    shown = ", ".join(
        f"{a / (1 << 20):.1f}→{b / (1 << 20):.1f} MiB" for a, b in zip(before, after))
    return worst, f"{100 * worst:+.1f} % ({shown})"


def idle(options):
    seconds, warm_up = (options.minutes * 60, 60) if options.long else (60, 20)
    # The lan preset's longer probe timeouts tolerate a busy machine.
    with Cluster(preset="lan") as cluster:
        writers = write(cluster, [0], 10_000, 20_000)
        wait_until("keys are written", 60, lambda: writers[0].done >= 20_000)
        finish(writers)
        cluster.sync()
        time.sleep(warm_up)
        before, names, held = idle_counters(cluster), incarnations(cluster), memory(cluster)
        time.sleep(seconds)
        after, grown = idle_counters(cluster), memory(cluster)
        changed = sorted(name for name in before.keys() | after.keys()
                         if before.get(name) != after.get(name))
        stable = incarnations(cluster) == names and len(names) == 3
        events = sum(cluster.log(node).count(event) for node in range(3)
                     for event in ("member-suspected", "member-died"))
    worst, shown = growth(held, grown)
    return (
        f"20,000 keys, no requests, {seconds} s",
        [(f"epoch, repair, hint and failure counters changed, of {len(before)}",
          ", ".join(changed) or "none", "none", not changed),
         ("incarnations and boot epochs", "unchanged" if stable else "changed", "unchanged",
          stable),
         ("members suspected or declared dead since startup", f"{events}", "0", events == 0),
         ("largest memory growth of any node", shown, "within 5 %", worst < 0.05)])


def loaded(options):
    seconds = options.minutes * 60 if options.long else 60
    rate = 1000 if options.long else 2000
    with Cluster("--repair-purge", "5s", preset="lan") as cluster:
        writers = write(cluster, [0, 1], rate, 20_000)

        def cycle():
            """Runs a 20 s fault cycle: packet loss, a partition, a pause, then no faults."""
            for node in range(3):
                cluster.chaos(node, "set", "--drop", "10%", "--delay", "2ms", "--jitter", "1ms",
                              "--duplicate", "1%", "--for", "5s")
            time.sleep(6)
            cluster.chaos(2, "partition", "--direction", "in", "--for", "4s")
            time.sleep(6)
            cluster.signal(2, signal.SIGSTOP)
            time.sleep(3)
            cluster.signal(2, signal.SIGCONT)
            time.sleep(5)

        def synced_memory():
            cluster.sync()
            time.sleep(3)
            return memory(cluster)

        for _ in range(3 if options.long else 2):
            cycle()
        before, cycles, start = synced_memory(), 0, time.monotonic()
        while time.monotonic() - start < seconds:
            cycle()
            cycles += 1
        after = synced_memory()
        done, failed = finish(writers)
        cluster.sync()
        left = sum(cluster.metric(node, name) for node in range(3) for name in
                   ("hints", "pending_writes", "pending_reads", "chaos_held_bytes"))
        stale = count_mismatches(cluster, [(0, 10_000), (1, 10_000)])
    worst, shown = growth(before, after)
    return (
        f"{rate:,} writes/s of 20,000 keys; {cycles} cycles of 10 % loss with delays, a 4 s"
        f" inbound partition and a 3 s pause of one node; {time.monotonic() - start:.0f} s",
        [("largest memory growth of any node", shown, "within 5 %", worst < 0.05),
         (f"writes failed, of {done:,}", percentage(failed, done), "", True),
         ("hints, requests and delayed bytes pending at the end", f"{left:.0f}", "0", left == 0),
         ("keys that differ between n3 and n1", f"{stale}", "0", stale == 0)])


ROWS = {row.__name__: row for row in (outage, crash, loss, divergence, idle, loaded)}


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="long, " + ", ".join(ROWS))
    parser.add_argument("--minutes", type=int, default=30, help="duration of a long soak test")
    options = parser.parse_args()
    options.long = "long" in options.rows
    options.rows = [row for row in options.rows if row != "long"]
    unknown = [row for row in options.rows if row not in ROWS]
    if unknown:
        parser.error(f"unknown row {unknown[0]}; choose from {', '.join(ROWS)}")
    if not os.access(BINARY, os.X_OK):
        raise SystemExit(f"no executable at {BINARY}: run 'make release' or set GREPVINE_BINARY")
    print(time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()), "·", os.cpu_count(), "cores ·",
          "three processes on loopback, three replicas, QUORUM")
    missed = 0
    for name in options.rows or ROWS:
        what, results = ROWS[name](options)
        print(f"\n{name}: {what}")
        for label, measured, goal, met in results:
            verdict = "" if not goal else "ok" if met else "MISSED"
            missed += not met
            print(f"  {label:<62}  {measured:<28}  {goal:<12}  {verdict}".rstrip())
        sys.stdout.flush()
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
