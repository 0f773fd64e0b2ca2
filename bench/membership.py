#!/usr/bin/env python3
"""Compares Grepvine's membership protocol with HashiCorp's memberlist, using real processes.

Each process runs in its own network namespace, so the script requires root. It prints one table,
then removes its namespaces and stops the processes it started. See membership/README.md.
"""
import argparse
import contextlib
import datetime
import json
import os
import statistics
import sys
import time

from harness import BINARY, Failure, Node, Process, ProcessGroup, require, run, wait_until

KEY = "5a" * 32
PORT = 7946


def ip(*argv):
    require("ip", *argv)


def in_namespace(name, *argv):
    return ["ip", "netns", "exec", name, *argv]


def seconds_until(condition, limit):
    """Returns None if the condition does not hold within the limit."""
    started = time.time()
    with contextlib.suppress(Failure):
        wait_until("the views change", condition, limit, pause=0.02)
        return time.time() - started


class Network:
    """Two bridges joined by one link, with half of the nodes on each; the link can be cut."""

    def __init__(self, count):
        self.prefix = f"gv{os.getpid()}"
        self.hub = f"{self.prefix}-hub"
        self.nodes = [f"{self.prefix}-{index}" for index in range(count)]
        self.created = []

    def __enter__(self):
        self.add(self.hub)
        for bridge in ("left", "right"):
            self.hub_ip("link", "add", bridge, "type", "bridge", "forward_delay", "0")
            self.hub_ip("link", "set", bridge, "up")
        self.hub_ip("link", "add", "trunk0", "type", "veth", "peer", "name", "trunk1")
        for end, bridge in (("trunk0", "left"), ("trunk1", "right")):
            self.hub_ip("link", "set", end, "master", bridge)
            self.hub_ip("link", "set", end, "up")
        for index, node in enumerate(self.nodes):
            self.plug(index, node)
        return self

    def plug(self, index, node):
        self.add(node)
        half = "left" if index < len(self.nodes) // 2 else "right"
        self.hub_ip("link", "add", f"p{index}", "type", "veth", "peer", "name", f"q{index}")
        self.hub_ip("link", "set", f"p{index}", "master", half)
        self.hub_ip("link", "set", f"p{index}", "up")
        self.hub_ip("link", "set", f"q{index}", "netns", node)
        ip("-n", node, "link", "set", f"q{index}", "name", "eth0")
        ip("-n", node, "addr", "add", f"{self.host(index)}/24", "dev", "eth0")
        ip("-n", node, "link", "set", "eth0", "up")
        ip("-n", node, "link", "set", "lo", "up")

    def add(self, name):
        ip("netns", "add", name)
        self.created.append(name)

    def hub_ip(self, *argv):
        ip("-n", self.hub, *argv)

    def __exit__(self, *error):
        for name in self.created:
            run("ip", "netns", "del", name)

    @staticmethod
    def host(index):
        return f"10.213.0.{index + 1}"

    def split(self, partitioned):
        self.hub_ip("link", "set", "trunk0", "down" if partitioned else "up")

    def unplug(self, index, unplugged):
        self.hub_ip("link", "set", f"p{index}", "down" if unplugged else "up")


class Grepvine:
    name = "grepvine"

    def __init__(self, binary, encrypted):
        self.binary, self.encrypted = binary, encrypted

    def process(self, index, count, directory):
        seeds = ",".join(f"{Network.host(seed)}:{PORT}" for seed in range(3))
        key = {"GREPVINE_GOSSIP_KEY": KEY} if self.encrypted else {}
        return Node(
            f"n{index}", directory, "--listen", Network.host(index), "--port", PORT,
            "--http-port", 8379, "--seeds", seeds, "--expect", count, "--gossip-preset", "lan",
            "--log-format", "json", "--insecure", binary=self.binary, env=os.environ | key)

    def gossip(self, network, index):
        """Returns the gossip datagrams and bytes sent. The bytes are the node's own count, which
        includes TCP, plus 28 bytes of headers per datagram."""
        url = f"http://{Network.host(index)}:8379/metrics"
        text = require(*in_namespace(network.nodes[index], "curl", "-fsS", "--noproxy", "*", url))
        packets, size = 0, 0
        for line in text.splitlines():
            name = line.split("{")[0].split()[0] if line else ""
            if name == "grepvine_gossip_sent_packets_total" and "stream" not in line:
                packets += int(line.split()[1])
            elif name == "grepvine_gossip_sent_bytes_total":
                size += int(line.split()[1])
        return packets, size + 28 * packets


class Memberlist:
    name = "memberlist"

    def __init__(self, binary, encrypted):
        self.binary, self.encrypted = binary, encrypted

    def process(self, index, count, directory):
        seeds = ",".join(f"{Network.host(seed)}:{PORT}" for seed in range(3) if seed != index)
        key = [KEY] if self.encrypted else []
        return Process(f"n{index}", directory,
                       [self.binary, f"n{index}", Network.host(index), PORT, seeds, *key])

    def gossip(self, network, index):
        return None


class Cluster(ProcessGroup):
    """The processes of one system, and the views of the membership that they have logged."""

    def __init__(self, system, network):
        super().__init__()
        self.system, self.network, self.count = system, network, len(network.nodes)
        self.offsets = [0] * self.count
        self.views = [{} for _ in range(self.count)]

    def start(self):
        for index, namespace in enumerate(self.network.nodes):
            process = self.system.process(index, self.count, self.directory)
            process.command = in_namespace(namespace, *process.command)
            self.launch(process)

    def restart(self, index):
        process = self.started[index]
        self.views[index], self.offsets[index] = {}, process.log_path.stat().st_size
        process.start()

    def read(self):
        """Reads new log lines and returns unordered (node, time, event, member) tuples."""
        events = []
        for index in range(self.count):
            with open(self.started[index].log_path, "rb") as log:
                log.seek(self.offsets[index])
                lines = log.read()
            end = lines.rfind(b"\n") + 1
            self.offsets[index] += end
            for line in lines[:end].splitlines():
                try:
                    entry = json.loads(line)
                except ValueError:
                    continue
                event, member = entry.get("event"), entry.get("member")
                if event in ("member-joined", "member-recovered", "member-restarted"):
                    self.views[index][member] = True
                elif event in ("member-died", "member-left"):
                    self.views[index][member] = False
                else:
                    continue
                when = datetime.datetime.fromisoformat(entry["time"].replace("Z", "+00:00"))
                events.append((index, when.timestamp(), event, member))
        return events

    def view_size(self, index):
        view = self.views[index]
        return sum(view.values()) - int(view.get(f"n{index}", False)) + 1

    def await_views(self, size, indexes, limit):
        """Returns the seconds until each node sees `size` members (itself included), or None."""
        def has_converged():
            self.read()
            return all(self.view_size(index) == size for index in indexes)

        return seconds_until(has_converged, limit)

    def ip_counters(self):
        """Returns the IP packets and bytes sent in each namespace, over all protocols."""
        total = []
        for node in self.started:
            counters = {}
            for name in ("netstat", "snmp"):
                with open(f"/proc/{node.process.pid}/net/{name}") as file:
                    lines = file.read().splitlines()
                for head, row in zip(lines[::2], lines[1::2]):
                    kind = head.split(":")[0]
                    counters.update(zip((f"{kind}.{word}" for word in head.split()[1:]),
                                        row.split()[1:]))
            total.append((int(counters["Ip.OutRequests"]), int(counters["IpExt.OutOctets"])))
        return total


def traffic(cluster, seconds):
    """Returns packets and bytes per node per second: all IP traffic, then gossip only."""
    def gossip():
        each = [cluster.system.gossip(cluster.network, index) for index in range(cluster.count)]
        return None if None in each else [sum(part) for part in zip(*each)]

    # Scraping metrics generates traffic, so it happens outside the measurement window.
    own, before, started = gossip(), cluster.ip_counters(), time.time()
    time.sleep(seconds)
    after, span, own_after = cluster.ip_counters(), time.time() - started, gossip()
    scale = 1 / span / cluster.count
    rates = [sum(b[part] - a[part] for a, b in zip(before, after)) * scale for part in (0, 1)]
    if own:
        rates += [(b - a) * scale for a, b in zip(own, own_after)]
    return rates


def crash(cluster, victim, silently):
    """Returns the seconds until the first and the last survivor declares the victim dead."""
    others = [index for index in range(cluster.count) if index != victim]
    cluster.read()
    if silently:
        cluster.network.unplug(victim, True)
    else:
        cluster.started[victim].process.kill()
    started = time.time()
    died = {}

    def all_have_noticed():
        for index, when, event, member in cluster.read():
            if event == "member-died" and member == f"n{victim}" and index != victim:
                died.setdefault(index, when - started)
        return len(died) == len(others)

    seconds_until(all_have_noticed, 60)
    cluster.started[victim].kill()
    cluster.network.unplug(victim, False)
    cluster.restart(victim)
    if cluster.await_views(cluster.count, range(cluster.count), 60) is None:
        print(f"  n{victim} did not rejoin on every node", file=sys.stderr)
    return (min(died.values()), max(died.values())) if len(died) == len(others) else None


def partition(cluster, seconds, timeout):
    """Returns the detection time, the convergence time after healing, and the smallest view."""
    cluster.network.split(True)
    half = cluster.count // 2
    detected = cluster.await_views(half, range(cluster.count), seconds)
    time.sleep(max(0, seconds - (detected or seconds)))
    cluster.network.split(False)
    healed = cluster.await_views(cluster.count, range(cluster.count), timeout)
    smallest_view = min(cluster.view_size(index) for index in range(cluster.count))
    return detected, healed, smallest_view


def show(name, value):
    print(f"  {name:<52}{value}", flush=True)


def spread(values):
    values = [value for value in values if value is not None]
    if not values:
        return "never"
    return f"median {statistics.median(values):.2f} s, max {max(values):.2f} s"


def measure(system, options):
    how = "encrypted" if system.encrypted else "unencrypted"
    print(f"{system.name}, {options.nodes} nodes, gossip {how}")
    with Network(options.nodes) as network, Cluster(system, network) as cluster:
        cluster.start()
        all_nodes = range(options.nodes)
        joined = cluster.await_views(options.nodes, all_nodes, 60)
        show("initial convergence", "never" if joined is None else f"{joined:.1f} s")
        results = {}
        if "traffic" in options.what:
            time.sleep(options.warm_up)
            rates = traffic(cluster, options.window)
            results["bytes"] = rates[1]
            show("sent per node per second, all IP",
                 f"{rates[0]:.1f} packets, {rates[1]:.0f} bytes")
            if len(rates) > 2:
                results["gossip"] = rates[3]
                show("  gossip only", f"{rates[2]:.1f} packets, {rates[3]:.0f} bytes")
        for what, silently in (("kill", False), ("unplug", True)):
            if what in options.what:
                # Never crash a seed node.
                victims = [3 + (5 * turn) % (options.nodes - 3) for turn in range(options.turns)]
                times = [crash(cluster, victim, silently) for victim in victims]
                how = "link down" if silently else "kill -9"
                results[what] = statistics.median([t[1] for t in times if t] or [60])
                show(f"{how}: detected by the first survivor", spread([t and t[0] for t in times]))
                show(f"{how}: detected by the last survivor", spread([t and t[1] for t in times]))
        if "partition" in options.what:
            detected, healed, smallest_view = partition(
                cluster, options.partition_seconds, options.timeout)
            show(f"{options.partition_seconds} s partition: detected by both sides",
                 "never" if detected is None else f"{detected:.1f} s")
            show("convergence after the partition heals",
                 f"not within {options.timeout} s; smallest view: {smallest_view}"
                 if healed is None else f"{healed:.1f} s")
        return results


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--memberlist", help="path to the binary built from memberlist.go")
    parser.add_argument("--what", default="traffic,kill,unplug,partition")
    parser.add_argument("--encrypt", action="store_true",
                        help="encrypt gossip in both systems")
    parser.add_argument("--nodes", type=int, default=20)
    parser.add_argument("--turns", type=int, default=5, help="number of crashes of each kind")
    parser.add_argument("--warm-up", type=int, default=30,
                        help="idle seconds before measuring")
    parser.add_argument("--window", type=int, default=60, help="seconds to measure traffic; the"
                        " default covers two of memberlist's push/pull exchanges")
    parser.add_argument("--partition-seconds", type=int, default=60,
                        help="partition duration in seconds")
    parser.add_argument("--timeout", type=int, default=60,
                        help="convergence timeout in seconds")
    options = parser.parse_args()
    options.what = options.what.split(",")
    results = {}
    for kind, binary in ((Memberlist, options.memberlist), (Grepvine, BINARY)):
        if binary:
            results[kind.name] = measure(kind(os.path.abspath(binary), options.encrypt), options)
    if len(results) == 2:
        theirs, ours = results["memberlist"], results["grepvine"]
        print("grepvine / memberlist")
        for name, what in (("kill", "kill -9, last survivor"),
                           ("unplug", "link down, last survivor"),
                           ("bytes", "bytes, all IP"), ("gossip", "bytes, gossip only")):
            if name in ours:
                show(what, f"{ours[name] / theirs.get(name, theirs.get('bytes')):.2f} x")


if __name__ == "__main__":
    main()
