#!/usr/bin/env python3
"""Runs job queues with their workers on three nodes, and on Valkey with two replicas.

    make bench ONLY=queues OLD=/usr/local/bin/grepvine

A producer adds jobs one by one, while one worker for each node takes them. With Valkey, all three
workers use the primary. The second table has library calls that become one large block or one long
script, and the longest wait of a GET of another key meanwhile. The servers share one core, and the
clients another. valkey-server 9.1 must be on PATH.
"""

import asyncio
import contextlib
import functools
import itertools
import multiprocessing
import statistics
import time

import bullmq
import redis
import rq

import bulk_calls
from harness import HOST, Connection, Failure
from support import comparison
from support.comparison import alternate, medians, print_table
from support.valkey import Valkey

QUEUE_NAMES = (f"queue{number}" for number in itertools.count())
# Three nodes that share a core can need more than the 5 s after which redis-py repeats a command.
CALLS = bulk_calls.CALLS | {
    "RQ Queue.empty": (functools.partial(bulk_calls.empty_queue, socket_timeout=60), 50_000)}


async def run_bullmq(ports, jobs):
    name, done, finished = next(QUEUE_NAMES), [], asyncio.Event()

    async def process(job, _):
        return job.data["number"]

    def complete(_, number):
        done.append(number)
        if len(done) == jobs:
            finished.set()

    options = [{"connection": {"host": HOST, "port": port}} for port in ports]
    workers = [bullmq.Worker(name, process, each) for each in options]
    for worker in workers:
        worker.on("completed", complete)
    queue = bullmq.Queue(name, options[0])
    for number in range(jobs):
        await queue.add("job", {"number": number}, {"removeOnComplete": 100})
    await asyncio.wait_for(finished.wait(), 300)
    await asyncio.gather(queue.close(), *(worker.close(force=True) for worker in workers))
    if sorted(done) != list(range(jobs)):
        raise Failure("a BullMQ job did not run exactly once")


def work(name, port):
    rq.SimpleWorker([name], connection=redis.Redis(HOST, port)).work(logging_level="ERROR")


def run_rq(ports, jobs):
    queue = rq.Queue(next(QUEUE_NAMES), connection=redis.Redis(HOST, ports[0]))
    with contextlib.ExitStack() as stack:
        for port in ports:
            stack.enter_context(process_running(work, queue.name, port))
        for number in range(jobs):
            queue.enqueue(abs, number)
        deadline = time.monotonic() + 300
        while queue.connection.zcard(queue.finished_job_registry.key) < jobs:
            if time.monotonic() > deadline:
                raise Failure("the RQ jobs did not finish")
            time.sleep(0.1)


@contextlib.contextmanager
def process_running(function, *arguments):
    process = multiprocessing.Process(target=function, args=arguments)
    process.start()
    try:
        yield
    finally:
        process.kill()
        process.join()


def job_cost(cluster, run, jobs):
    """Returns the servers' CPU time per job in ms, and the jobs per second."""
    ports = [server.resp for server in cluster.members]
    if isinstance(cluster, Valkey):
        ports = ports[:1] * len(ports)
    elapsed, cpu, _ = comparison.timed(cluster, run, ports, jobs)
    return cpu / jobs * 1000, jobs / elapsed


def report_jobs(options, clusters, goals):
    table = []
    queues = {"BullMQ": lambda *arguments: asyncio.run(run_bullmq(*arguments)), "RQ": run_rq}
    for name, run in queues.items():
        samples = alternate(options.rounds, {
            server: functools.partial(job_cost, cluster, run, options.jobs)
            for server, cluster in clusters.items()})
        costs, rates = zip(*map(medians, samples.values()))
        ratio = statistics.median(comparison.ratios(samples["grepvine"], samples["valkey"]))
        table.append([
            name, *(f"{cost:.2f}" for cost in costs), f"{ratio:.1f}",
            *(f"{rate:,.0f}" for rate in rates)])
        goals.at_most(f"CPU time of a job in {name}, as a multiple of Valkey's", ratio, 4)
    print_table(
        "CPU time of all three servers per job, its multiple of Valkey's, and jobs/s",
        ["", *(f"{name} ms" for name in clusters), "x", *(f"{name} /s" for name in clusters)],
        table)


def watch_latency(port, longest):
    with Connection(port) as client:
        while True:
            start = time.perf_counter()
            client.call("GET", "another key")
            longest.value = max(longest.value, time.perf_counter() - start)
            time.sleep(0.002)


def report_bulk_calls(clusters, goals):
    table = []
    for (name, (prepare, size)), server in itertools.product(CALLS.items(), ("grepvine", "valkey")):
        port, longest = clusters[server].members[0].resp, multiprocessing.Value("d")
        bulk_call = prepare(port, size)
        with process_running(watch_latency, port, longest):
            elapsed, cpu, _ = comparison.timed(clusters[server], bulk_call)
        wait = longest.value * 1000
        table.append([f"{name}, {size:,}", server, f"{elapsed:.2f}", f"{cpu:.2f}", f"{wait:.0f}"])
        if server == "grepvine":
            goals.at_most(f"longest GET during {name} (ms)", wait, 50)
    print_table("Bulk calls", ["", "server", "seconds", "CPU seconds", "longest GET, ms"], table)


def measure(options, stack, goals):
    clusters = {
        name: comparison.start_nodes(stack, binary, options.nodes)
        for name, binary in comparison.builds(options).items()}
    with comparison.on_server_core():
        clusters["valkey"] = stack.enter_context(Valkey()).add_replicated()
    if options.only in "jobs":
        report_jobs(options, clusters, goals)
    if options.only in "bulk":
        report_bulk_calls(clusters, goals)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, has_old=True, rounds=3, jobs=1000, nodes=3)
    parser.add_argument("--only", default="", choices=["", "jobs", "bulk"])
    comparison.run(parser.parse_args(), measure, "valkey-server")
