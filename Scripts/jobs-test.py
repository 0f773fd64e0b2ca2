#!/usr/bin/env python3
"""Checks `grepvine grep --delete` on three nodes. Run it with `make jobs-test`.

Half of the documents match. While the job deletes them, writers overwrite matching documents with
matching and other values, and one node is killed and restarted. Afterwards every document that
matched and was not overwritten must be gone, and every other one must be there. A second job, which
sets an expiry, must survive an interrupt of its command and a restart of all nodes.

GREPVINE_BINARY is the binary (default .build/release/grepvine). Exit code 1 means a failed check.
"""

import argparse
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time

sys.dont_write_bytecode = True
from support import BINARY, Cluster, Node, Redis, check, failures, wait_until

TIMEOUT = 1200
children = []


class Writer(threading.Thread):
    """Overwrites its share of the matching documents, each once."""

    def __init__(self, node, keys):
        super().__init__(daemon=True)
        self.redis, self.keys, self.stopping = Redis(node), keys, threading.Event()
        self.acknowledged, self.uncertain = {}, set()

    def run(self):
        while self.keys and not self.stopping.wait(0.02):
            batch = {self.keys.pop(): random.choice(["needle-new", "hay-new"])
                     for _ in range(min(20, len(self.keys)))}
            self.uncertain |= batch.keys()
            replies = self.redis.pipeline([f"SET {key} {value}" for key, value in batch.items()])
            for (key, value), reply in zip(batch.items(), replies):
                if reply == "+OK":
                    self.acknowledged[key] = value
                    self.uncertain.remove(key)


def load(node, keys, word):
    redis = Redis(node)
    for start in range(0, len(keys), 1000):
        commands = [f"SET {key} {word}-{'x' * 100}" for key in keys[start:start + 1000]]
        wait_until("a batch is stored", lambda: set(redis.pipeline(commands)) == {"+OK"})


def matching(node, pattern):
    code, output = node.tool(
        "grep", "-l", pattern, "--consistency", "quorum", "--timeout", "10m", timeout=TIMEOUT)
    if code > 1:
        raise RuntimeError(f"grep {pattern} failed: {output[-500:]}")
    return set(output.split()) if code == 0 else set()


def start_job(node, *arguments):
    """Returns the running command, the number that it has counted, and the ID of its job."""
    command = subprocess.Popen(
        [BINARY, "grep", *arguments, "--yes", "--json", "--timeout", "10m",
         "--server", f"127.0.0.1:{node.rpc}"],
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    children.append(command)
    count, started = command.stderr.readline(), command.stderr.readline()
    if not started.startswith("job "):
        raise RuntimeError(f"no job was started: {count}{started}")
    return command, int(count.split()[0].replace(",", "")), started.split()[1]


def show(node, job):
    status, _, body = node.request("GET", f"/v1/jobs/{job}")
    return json.loads(body) if status == 200 else {"applied": 0, "state": "unknown"}


def check_deletion(nodes, needles, hay):
    command, count, job = start_job(nodes[0], "needle", "--delete")
    began = time.monotonic()
    check(count == len(needles), "the command counts the matching documents", count)
    targets = random.sample(needles, len(needles) // 5)
    writers = [Writer(nodes[0], targets[::2]), Writer(nodes[1], targets[1::2])]
    for writer in writers:
        writer.start()
    wait_until("a tenth is deleted", lambda: show(nodes[0], job)["applied"] > count / 10, TIMEOUT)
    nodes[2].kill()
    check(show(nodes[0], job)["state"] == "running", "a node is killed while the job runs")
    time.sleep(3)  # The length of the outage; no check depends on it.
    nodes[2].start()
    output, errors = command.communicate(timeout=TIMEOUT)
    seconds = time.monotonic() - began
    for writer in writers:
        writer.stopping.set()
        writer.join(timeout=120)
    check(command.returncode == 0, f"the job completes in {seconds:.1f} s", errors)
    print(output.strip())
    written = {**writers[0].acknowledged, **writers[1].acknowledged}
    uncertain = writers[0].uncertain | writers[1].uncertain
    left = matching(nodes[1], "needle-x")
    check(not left, "no document that matched is left", sorted(left)[:20])
    for value in ["needle-new", "hay-new"]:
        expected = {key for key in written if written[key] == value}
        wrong = (matching(nodes[1], value) - uncertain) ^ expected
        check(expected and not wrong, f"all {len(expected)} writes of {value} remain", wrong)
    check(matching(nodes[1], "hay-x") == set(hay), "the other documents remain")
    check(0 < json.loads(output)["applied"] <= count, "no document is counted twice", output)


def check_restart(nodes, hay):
    wait_until("the cluster is healthy", lambda: nodes[0].tool("status")[0] == 0, TIMEOUT)
    command, count, job = start_job(nodes[0], "hay-x", "--expire", "1d")
    wait_until("the job advances", lambda: show(nodes[0], job)["applied"] > 0, TIMEOUT)
    command.send_signal(signal.SIGINT)
    _, errors = command.communicate(timeout=60)
    check(f"jobs cancel {job}" in errors, "an interrupted command says how to cancel", errors)
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
    wait_until("the nodes are ready", lambda: all(map(Node.is_ready, nodes)), TIMEOUT)
    wait_until("the job ends", lambda: show(nodes[1], job)["state"] == "completed", TIMEOUT)
    print(json.dumps(show(nodes[1], job)))
    redis, lasting = Redis(nodes[2]), []
    for start in range(0, len(hay), 1000):
        keys = hay[start:start + 1000]
        replies = redis.pipeline([f"TTL {key}" for key in keys])
        lasting += [key for key, reply in zip(keys, replies) if not reply.startswith(":8")]
    check(not lasting, f"after a restart of all nodes, all {count} documents expire", lasting[:20])


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--documents", type=int, default=1_000_000, help="number of documents")
    keys = [f"doc/{number:09}" for number in range(parser.parse_args().documents)]
    directory = tempfile.mkdtemp(prefix="grepvine-jobs-")
    os.chdir(directory)
    print(f"the logs are in {directory} until the test has passed", flush=True)
    cluster = Cluster()
    for node in cluster.nodes:
        node.flags = [*node.flags, "--data", node.name]
    with cluster as nodes:
        try:
            load(nodes[0], keys[::2], "needle")
            load(nodes[1], keys[1::2], "hay")
            check_deletion(nodes, keys[::2], keys[1::2])
            check_restart(nodes, keys[1::2])
        finally:
            for child in children:
                child.kill()
    if failures:
        sys.exit(1)
    shutil.rmtree(directory)


main()
