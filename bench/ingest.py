#!/usr/bin/env python3
"""Compares POST /v1/ingest with pipelined SETs of the same documents, at QUORUM on three nodes.

The nodes share one core, and this program runs on another. It builds all requests beforehand and
only copies bytes while it measures. The two sides alternate, each on an empty cluster. The exit
code is 1 if ingest is slower, or if a QUORUM grep right after a reply misses a document.
"""

import concurrent.futures
import json
import socket
import statistics
import time

from harness import BINARY, call, encode
from support import comparison

SIZE = 200
OK = b"+OK\r\n"


def document(number):
    """Returns the key and the text of a log record of SIZE bytes."""
    name = f"{number:010d}"
    head = (
        f'{{"time":"2026-01-02T03:04:{number % 60:02d}Z","level":"info","id":"{name}",'
        f'"host":"web-{number % 97}","status":{200 + number % 5},"tags":["a","b"],'
        '"message":"needle')
    text = (head + " request served from the cache" * 9)[:SIZE - 2] + '"}'
    return b"logs/" + name.encode(), text.encode()


def exchange(port, request, expected):
    """Sends commands without waiting for their replies, and checks the replies."""
    with socket.create_connection(("127.0.0.1", port), timeout=300) as connection:
        with concurrent.futures.ThreadPoolExecutor(1) as sender:
            sent = sender.submit(connection.sendall, request)
            replies = connection.makefile("rb").read(len(expected))
            if replies != expected:
                connection.shutdown(socket.SHUT_RDWR)
                raise SystemExit(f"a command failed: {replies.replace(OK, b'')[:200]}")
            sent.result()


def send_sets(node, part):
    exchange(node.resp, part["resp"], OK * part["count"])


def send_ingest(node, part):
    target = "/v1/ingest?prefix=logs/&key=id&consistency=quorum"
    reply = json.loads(node.request("POST", target, part["http"])[2])
    if reply.get("stored") != part["count"]:
        raise SystemExit(f"ingest failed: {reply}")


def divide(documents, connections):
    parts = [documents[start::connections] for start in range(connections)]
    return [
        {"count": len(part), "http": b"".join(text + b"\n" for _, text in part),
         "resp": b"".join(encode("SET", key, text) for key, text in part)}
        for part in parts]


def cpu_seconds(nodes):
    return sum(node.cpu_seconds() for node in nodes)


def measure(send, nodes, parts):
    """Returns documents per second, the nodes' CPU µs per document, and this program's load."""
    call(nodes[0].resp, "FLUSHALL")
    count = sum(part["count"] for part in parts)
    servers, own, start = cpu_seconds(nodes), time.process_time(), time.perf_counter()
    with concurrent.futures.ThreadPoolExecutor(len(parts)) as pool:
        list(pool.map(send, nodes * len(parts), parts))
    elapsed, own = time.perf_counter() - start, time.process_time() - own
    return count / elapsed, (cpu_seconds(nodes) - servers) / count * 1e6, own / elapsed


def check_grep(node, count):
    code, output = node.run(
        "grep", "-l", "needle", "--consistency", "quorum", "--timeout", "4m", timeout=300)
    found = len(set(output.splitlines()))
    if code or found != count:
        raise SystemExit(f"a QUORUM grep exited with {code} and found {found} of {count} documents")


def compare(nodes, documents, connections, rounds):
    """Prints the medians for one number of connections, and returns the ratio of the rates."""
    parts = divide(documents, connections)
    samples = {send_sets: [], send_ingest: []}
    for number in range(rounds):
        for send in list(samples)[::1 if number % 2 else -1]:
            samples[send].append(measure(send, nodes, parts))
    measure(send_ingest, nodes, parts)
    check_grep(nodes[-1], len(documents))
    rates = []
    for name, values in zip(["RESP SET", "HTTP ingest"], samples.values()):
        rate, cpu, load = map(statistics.median, zip(*values))
        spread = f"{min(values)[0]:,.0f}-{max(values)[0]:,.0f}"
        print(f"{connections:>11}  {name:<12}{rate:>12,.0f}{spread:>20}{cpu:>17.2f}{load:>15.0%}")
        rates.append(rate)
    print(f"{connections:>11}  ingest / SET {rates[1] / rates[0]:>11.2f}", flush=True)
    return rates[1] / rates[0]


def main(options, stack, goals):
    documents = [document(number) for number in range(options.documents)]
    print(f"{options.documents:,} documents of {SIZE} bytes, medians of {options.rounds} rounds")
    print(f"connections  {'':<12}{'documents/s':>12}{'range':>20}{'CPU µs/document':>17}"
          f"{'generator CPU':>15}")
    nodes = comparison.start_nodes(stack, BINARY, 3).members
    ratios = [compare(nodes, documents, n, options.rounds) for n in options.connections]
    print("a QUORUM grep right after the reply found every document")
    goals.at_least("ingest / SET", min(ratios), 1)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, documents=500_000, rounds=5, connections=[1, 12])
    comparison.run(parser.parse_args(), main)
