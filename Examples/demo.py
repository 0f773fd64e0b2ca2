#!/usr/bin/env python3
"""Starts three nodes, loads and searches documents, kills and restarts one node, and adds a fourth.

Prints each command with its output, and fails if a step does. Run it with `make demo`.
"""

import glob
import re
import shlex
import shutil
import signal
import subprocess
import sys

from harness import BINARY, Failure, Node, ProcessGroup, repeating, run, wait_until

LICENCES = "/usr/share/common-licenses"
SEARCH = ["grep", "-c", "-i", "free software", "--prefix", LICENCES]


def narrate(text):
    print(f"\n# {text}")


def print_command(*command):
    words = ["grepvine" if word == BINARY else shlex.quote(str(word)) for word in command]
    print("$", *(words if len(words) <= 24 else [*words[:4], "…", *words[-3:]]))


def show(*command, expect="", codes=(0,)):
    """Prints a command and its output, which must match `expect`. Returns the output."""
    print_command(*command)
    done = subprocess.run(
        list(map(str, command)), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, text=True, errors="replace", timeout=300)
    print(done.stdout.rstrip("\n"))
    if done.returncode not in codes:
        raise Failure(f"the command exited with {done.returncode}")
    if not re.search(expect, done.stdout):
        raise Failure(f"expected '{expect}'")
    return done.stdout


def cli(node, *arguments, **options):
    return show(*node.cli(*arguments), **options)


def start(group, node):
    print_command(*node.command)
    group.launch(node)


def load_and_read(n1, n2, n3):
    narrate("Load this machine's licence texts and package documentation.")
    documents = ["/usr/share/doc"]
    if int(run("du", "-sm", *documents)[1].split()[0]) >= 256:
        documents = [path.rstrip("/") for path in sorted(glob.glob("/usr/share/doc/*/"))[:200]]
    # Exit code 3 means a partial load: on some machines a file exceeds the value size limit.
    cli(n1, "load", "--consistency", "all", LICENCES, *documents, codes=(0, 3))

    narrate("Write a key through one node and read it through the others.")
    cli(n1, "set", "greeting", "hello from node one")
    cli(n2, "get", "greeting", expect="hello from node one")
    if shutil.which("redis-cli"):
        show("redis-cli", "-p", n3.resp, "get", "greeting", expect="hello from node one")
        show("redis-cli", "-p", n3.resp, "set", "counter", 42, "EX", 600, expect="OK")
        show("redis-cli", "-p", n2.resp, "ttl", "counter")
    cli(n2, "explain", "greeting")


def ingest_and_follow(group, n1, n2, n3):
    narrate(
        "Send JSON documents over HTTP, find one at QUORUM, and delete the matching ones as a job.")
    logs = group.directory / "logs.ndjson"
    logs.write_text('{"id":1,"level":"error"}\n{"id":2,"level":"info"}\n')
    show("curl", "-sS", "--data-binary", f"@{logs}", f"{n1.url}/v1/ingest?prefix=logs/&key=id",
         expect='"stored":2')
    cli(n2, "grep", "--consistency", "quorum", "--prefix", "logs/", "error", expect="logs/1")
    cli(n3, "grep", "--prefix", "logs/", "error", "--delete", "--yes", expect="1 of 1")
    show("curl", "-sS", f"{n2.url}/v1/keys?prefix=logs/", expect="logs/2")

    narrate("Follow a search through n3: it prints the existing match, and then one written"
            " through n1.")
    follow = group.spawn(
        "follow", *n3.cli("grep", "--follow", "--limit", 2, "--prefix", "logs/", "info|timeout"))
    print_command(*follow.command)
    wait_until("the existing match is printed", lambda: "logs/2" in follow.log())
    cli(n1, "set", "logs/3", "timeout after 5 s")
    wait_until("the new match is printed", lambda: "logs/3:timeout after 5 s" in follow.log())
    follow.wait()
    print(re.sub("grepvine: continue.*\n", "", follow.log()), end="")


def crash_and_restart(group, baseline, n1, n2, n3):
    narrate("Crash n3 with SIGKILL.")
    print_command("kill", -9, n3.process.pid)
    n3.kill()

    narrate("QUORUM writes and reads still succeed: they need only two of the three replicas.")
    cli(n1, "set", "--consistency", "quorum", "greeting", "hello without node three")
    cli(n2, "get", "--consistency", "quorum", "greeting", expect="hello without node three")

    narrate("The gossip failure detector marks n3 as dead.")
    wait_until("n3 is dead", lambda: re.search("n3.*dead", n1.run("members")[1]))
    cli(n1, "members")

    narrate(
        "A write at ALL needs every replica, so it fails immediately and names the missing node.")
    cli(n1, "set", "--consistency", "all", "greeting", "not possible now", expect="n3",
        codes=range(1, 256))

    narrate("Search results are still complete: the remaining replicas cover n3's partitions.")
    if cli(n1, *SEARCH) != baseline:
        raise Failure("grep returned different results while n3 was down")

    narrate("Restart n3. It rejoins and recovers its data from the other replicas before serving"
            " reads.")
    start(group, n3)
    wait_until("n3 is ready", n3.is_ready)
    cli(n3, "get", "greeting", expect="hello without node three")
    cli(n3, "members")


def grow(group, baseline, n1, n2, n4):
    narrate("Add a fourth node. It receives a quarter of the data while the search is repeated.")
    results = []
    with repeating(lambda: results.append(n2.run(*SEARCH)), pause=0.1):
        start(group, n4)
        wait_until("n1 knows n4", lambda: "n4" in n1.run("members")[1])
        cli(n1, "topology", "--wait", expect="\nn4 +active")
    if different := set(results) - {(0, baseline)}:
        raise Failure(f"grep returned different results while n4 joined: {different}")

    narrate(f"All {len(results)} searches had the same hits, and so does a search through n4.")
    if cli(n4, *SEARCH) != baseline:
        raise Failure("grep returned different results after n4 joined")


def demo(group):
    nodes = [Node(f"n{number}", group.directory, "--cluster", "demo") for number in range(1, 5)]
    n1, n2, n3, n4 = nodes
    for node in nodes:
        node.command += [] if node is n4 else ["--expect", 3, "--replicas", 3]
        node.command += ["--seeds", f"{n1.address},{n2.address},{n3.address}"]

    narrate("Start three nodes. They form a cluster from a list of seed addresses.")
    for node in n1, n2, n3:
        start(group, node)
    wait_until("the nodes are ready", lambda: all(map(Node.is_ready, [n1, n2, n3])))
    cli(n1, "members")
    load_and_read(n1, n2, n3)

    narrate("Search all documents in the cluster with a regular expression.")
    cli(n3, "grep", "-n", "--heading", "--limit", 5, "WITHOUT WARRANT(Y|IES)", expect="WARRANT")
    baseline = cli(n3, *SEARCH)
    ingest_and_follow(group, n1, n2, n3)
    crash_and_restart(group, baseline, n1, n2, n3)
    grow(group, baseline, n1, n2, n4)

    narrate("Stop all four nodes.")
    for node in nodes:
        node.stop()
    print("""The demo is complete: all steps succeeded.

Next steps:
  make install PREFIX="$HOME/.local"    # install the optimised binary, manual page and completions
  grepvine dev                          # start three local nodes and print example commands""")


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: sys.exit(130))
    try:
        with ProcessGroup() as processes:
            demo(processes)
    except (Failure, subprocess.TimeoutExpired) as failure:
        sys.exit(f"the demo failed: {failure}")
