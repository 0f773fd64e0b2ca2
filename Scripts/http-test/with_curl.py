"""curl reads streams of changes over TLS: slowly, with a token, and from a node that stops."""

import contextlib
import json
import subprocess
import time

from support import BINARY, Cluster, check, run, wait_until

CLIENT_TIMEOUT = 3
KEYS = 2000


@contextlib.contextmanager
def curl(node, target, token):
    """Yields the records of a response. curl reads only as fast as the records are consumed."""
    process = subprocess.Popen(
        ["curl", "-sN", "--max-time", "120", "--cacert", "certs/ca.pem",
         "-H", f"Authorization: Bearer {token}", node.url + target],
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
    try:
        yield (json.loads(line) for line in process.stdout if line.endswith(b"\n"))
    finally:
        process.kill()
        process.wait(timeout=30)


def read_through(records, **members):
    """Returns the records up to the first one that has these members, or else all of them."""
    read = []
    for record in records:
        read.append(record)
        if members.items() <= record.items():
            break
    return read


def keys(records):
    return [record["key"] for record in records if "key" in record]


def create_token(nodes, *flags):
    """Returns a token that all nodes accept, and its ID."""
    created = json.loads(nodes[0].tool("token", "create", "--json", *flags)[1])
    headers = {"Authorization": f"Bearer {created['token']}"}
    for node in nodes:
        wait_until("the token has spread",
                   lambda: node.request("GET", "/v1/stats", headers=headers)[0] == 200)
    return created["token"], created["id"]


def check_slow_readers(node, token):
    headers = {"Authorization": f"Bearer {token}"}
    body = "".join(json.dumps({"text": "x" * 10_000}) + "\n" for _ in range(KEYS))
    status = node.request("POST", "/v1/ingest?prefix=bulk/", body, headers)[0]
    check(status == 200, "20 MB of documents are stored", status)
    target = "/v1/changes?prefix=bulk/&existing&values&follow=false"
    with curl(node, target, token) as slow, curl(node, target, token) as stalled:
        # 200 KB per second is too slow for the kernel to report the socket as writable in time.
        read = []
        for _ in range(5 * CLIENT_TIMEOUT * 20):
            read.append(next(slow))
            time.sleep(0.05)
        check(len(keys(read + list(slow))) == KEYS, "a slow reader gets every key")
        check(len(keys(stalled)) < KEYS, "a reader that does not read is disconnected")


def check_revocation(nodes):
    for number, target in enumerate(["/v1/changes", "/v1/grep?pattern=needle&follow&existing=0"]):
        token, name = create_token(nodes, "--role", "read", "--prefix", "team/")
        with curl(nodes[1], target, token) as records:
            read_through(records, type="checkpoint")
            for key in (f"other/{number}", f"team/{number}"):
                nodes[0].tool("set", key, "needle")
            read = read_through(records, key=f"team/{number}")
            nodes[0].tool("token", "revoke", name)
            read += records
        check(keys(read) == [f"team/{number}"], f"{target} has only the token's keys", read)
        check(read[-1].get("code") == "unauthenticated", "revoking the token ends it", read)


def check_shutdown(nodes, records, token):
    nodes[0].tool("set", "idle/before", "value")
    read = read_through(records, key="idle/before")
    check(keys(read) == ["idle/before"], "an idle stream outlasts the timeouts", read)
    nodes[2].process.terminate()
    read += records
    check(read[-1].get("code") == "unavailable", "a node that stops ends its streams", read)
    cursor = [record["cursor"] for record in read if "cursor" in record][-1]
    nodes[0].tool("set", "idle/after", "value")
    with curl(nodes[1], f"/v1/changes?prefix=idle/&follow=false&cursor={cursor}", token) as rest:
        read = list(rest)
    check("idle/after" in keys(read) and all(record["type"] != "gap" for record in read),
          "the last cursor resumes at another node", read)


def main():
    run(BINARY, "certs", "create", "certs")
    with Cluster("--client-timeout", f"{CLIENT_TIMEOUT}s", tls_dir="certs") as nodes:
        token, _ = create_token(nodes, "--role", "admin")
        with curl(nodes[2], "/v1/changes?prefix=idle/", token) as idle:
            read_through(idle, type="checkpoint")
            check_slow_readers(nodes[0], token)
            check_revocation(nodes)
            check_shutdown(nodes, idle, token)
