#!/usr/bin/env python3
"""Forms a cluster, searches it, kills and restarts a node, and adds a fourth: `make demo`."""

import os
import re
import signal
import subprocess
import sys

from harness import BINARY, ROOT, Cluster, Failure, repeating, run, wait_until

TIMEOUT = 600  # Seconds after which a step counts as hanging.
SEARCH = r"grepvine grep --no-heading -N 'ada@\w+\.com'"
HITS = r"order:1041:.*ada@.*\npage:/account:<p>.*ada@.*\nsession:7f3a:email\tada@.*\n\Z"


def check(command, expected="", node=None, fails=False, is_shown=True):
    """Runs a shell command whose output must match `expected`, and again if its request expires."""
    def attempt():
        code, output = run("sh", "-c", f"exec 2>&1; {command}", cwd=ROOT, timeout=TIMEOUT)
        if is_shown:
            print(f"$ {command}\n{output.rstrip()}")
        return not re.search("timed-out|^NOREPLICAS|^INDETERMINATE", output) and (code, output)

    command += f" --server {node.address}" if node else ""
    code, output = wait_until(f"`{command}` finishes in time", attempt, TIMEOUT)
    if bool(code) != fails or not re.search(expected, output):
        raise Failure(f"expected `{command}` to {'fail' if fails else 'succeed'} and to print"
                      f" /{expected}/, but it exited with {code} and printed:\n{output}")


def start(cluster, nodes):
    for node in nodes:
        print("$ grepvine", *cluster.launch(node).command[1:], "&")
    cluster.await_members()
    cluster.await_healthy()
    return nodes


def story(cluster):
    """Runs the demo, and yields the title of each step before the step starts."""
    yield "Three nodes form a cluster from a list of seeds."
    n1, n2, n3 = start(cluster, cluster.create(3))
    check("grepvine members", r"(\nn\d .*){3}", n1)
    yield "Load this project's manual and some of its sources, and search them."
    # A grep that continues at QUORUM during the join would add a note about the manual's images.
    check("grepvine load docs/design docs/reference Sources/NodeCore", "loaded", n1)
    check("grepvine grep -c --consistency quorum --prefix docs/reference Merkle", r"md:\d", n2)
    yield "A Redis client writes a JSON string, a hash and a gzipped page, each through one node."
    order = '{"user":"ada@example.com","status":"declined"}'
    check(f"redis-cli -p {n1.resp} set order:1041 '{order}'", "^OK")
    check(f"redis-cli -p {n2.resp} hset session:7f3a email ada@example.com", r"^\d")
    check("echo '<p>Signed in as ada@example.com</p>' | gzip"
          f" | redis-cli -p {n3.resp} -x set page:/account", "^OK")
    cluster.await_sync()
    yield "One grep finds the person in all three."
    check(SEARCH, HITS, n1)
    yield "n3 is killed, and gossip declares it dead."
    print("$ kill -9", n3.process.pid)
    n3.kill()
    wait_until("n3 is dead", lambda: re.search("n3 +dead", n1.run("members")[1]), TIMEOUT)
    check("grepvine members", "n3 +dead", n1)
    yield "QUORUM and grep go on with two replicas."
    check("grepvine set --consistency quorum note 'written without n3'", "stored", n1)
    check("grepvine get --consistency quorum note", "written without n3", n2)
    check(SEARCH, HITS, n2)
    yield "ALL needs three replicas, so this write must be refused."
    check("grepvine set --consistency all other refused", "unavailable.*n3", n1, fails=True)
    yield "n3 returns empty, and is repaired from the other replicas."
    start(cluster, [n3])
    wait_until("n3 has all keys", lambda: n3.metrics()["keys"] == n1.metrics()["keys"], TIMEOUT)
    check("grepvine get --consistency all note", "written without n3", n3)
    yield "A fourth node joins and takes its share. Every grep meanwhile must find the same hits."
    with repeating(lambda: check(SEARCH, HITS, n2, is_shown=False), pause=0.5):
        [n4] = start(cluster, cluster.create(1))
    check("grepvine topology", r"\nn4 +active", n1)
    check(SEARCH, HITS, n4)


if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: sys.exit(130))
    for name in [name for name in os.environ if name.startswith(("GREPVINE_", "REDISCLI_"))]:
        del os.environ[name]
    os.environ["PATH"] = f"{os.path.dirname(BINARY)}:{os.environ['PATH']}"
    os.environ["GREPVINE_TIMEOUT"] = "60s"
    # After a failure, the cluster keeps the nodes' logs and prints where they are.
    with Cluster(timeout=TIMEOUT) as cluster:
        try:
            for step, title in enumerate(story(cluster), 1):
                print(f"\n# {step}. {title}")
        except (Failure, OSError, subprocess.TimeoutExpired) as failure:
            print(f"\nThe demo failed in step {step}: {title}\n{failure}", file=sys.stderr)
            sys.exit(1)
    print(f"\nThe demo is complete. For your own cluster, run `{os.path.relpath(BINARY)} dev`.")
