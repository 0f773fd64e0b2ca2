#!/usr/bin/env python3
"""Drains job queues across three zones, 2 ms apart, without and with lost packets.

Grepvine has a node in each zone, which the zone's workers use; in a second case, they all use the
first node. Valkey has its primary in the first zone, which all workers use, and an asynchronous
replica in each other zone. Servers, workers and the program that delays the packets share all
cores. valkey-server 9.1 must be on PATH.
Requires unshare, ip and /dev/net/tun, but no root.
"""

import asyncio
import contextlib
import functools
import time

import bullmq
import redis
import rq

from harness import wait_until
from queues import QUEUE_NAMES, process_running
from support import comparison
from support.valkey import Valkey
from support.zones import CLIENT_ADDRESS, NAMES, ZonedCluster, Zones

ROUND_TRIP, LOSSES, WORKERS_PER_ZONE = 0.002, (0, 0.001), 4
# Valkey drains more jobs, because its rounds would otherwise be too short to measure.
VALKEY_JOBS_FACTOR = 4


class BullMQ:
    """One process in each zone, which runs several jobs at a time."""

    processes, finished = 1, "bull:{}:completed"

    @staticmethod
    def fill(name, address, jobs):
        async def add():
            queue = bullmq.Queue(name, {"connection": address})
            await queue.addBulk([{"name": "job", "data": {"number": n}} for n in range(jobs)])
            await queue.close()

        asyncio.run(add())

    @staticmethod
    def work(name, address):
        async def process(job, _):
            return job.data["number"]

        async def run():
            bullmq.Worker(name, process, {"connection": address, "concurrency": WORKERS_PER_ZONE})
            await asyncio.Event().wait()

        asyncio.run(run())


class RQ:
    processes, finished = WORKERS_PER_ZONE, "rq:finished:{}"

    @staticmethod
    def fill(name, address, jobs):
        queue = rq.Queue(name, connection=redis.Redis(**address))
        for start in range(0, jobs, 100):
            numbers = range(start, min(start + 100, jobs))
            queue.enqueue_many([queue.prepare_data(abs, [number]) for number in numbers])

    @staticmethod
    def work(name, address):
        rq.SimpleWorker([name], connection=redis.Redis(**address)).work(logging_level="ERROR")


def drain(zones, addresses, library, jobs):
    """Returns the jobs per second between a tenth and nine tenths of the jobs."""
    name, client = next(QUEUE_NAMES), redis.Redis(**addresses[0])

    def await_finished(count):
        def finished():
            return (done := client.zcard(library.finished.format(name))) >= count and done

        return wait_until(f"{count} jobs have run", finished, 300, pause=0.02), time.monotonic()

    library.fill(name, addresses[0], jobs)
    with contextlib.ExitStack() as stack:
        for zone, address in list(zip(NAMES, addresses)) * library.processes:
            with zones.inside(zone):
                stack.enter_context(process_running(library.work, name, address))
        (first, start), (last, end), _ = map(await_finished, [jobs // 10, jobs * 9 // 10, jobs])
    return [(last - first) / (end - start)]


def measure(options, stack, _):
    zones = stack.enter_context(Zones(ROUND_TRIP))
    nodes = stack.enter_context(ZonedCluster(zones, "--insecure")).start(3)
    valkey = stack.enter_context(Valkey())
    primary = valkey.add("--bind", CLIENT_ADDRESS, "--protected-mode", "no",
                         "--repl-diskless-sync-delay", 0)
    for zone in NAMES[1:]:
        with zones.inside(zone):
            valkey.add("--replicaof", CLIENT_ADDRESS, primary.resp)
    wait_until("the replicas are online", lambda: primary.log().count("succeeded") == 2)
    addresses = [dict(host=node.ip, port=node.resp) for node in nodes]
    cases = {
        "grepvine": (addresses, options.jobs),
        "through one node": (addresses[:1] * 3, options.jobs),
        "valkey": ([dict(host=CLIENT_ADDRESS, port=primary.resp)] * 3,
                   options.jobs * VALKEY_JOBS_FACTOR)}
    table = []
    for library in BullMQ, RQ:
        for zones.loss.value in LOSSES:
            rates = comparison.alternate(options.rounds, {
                name: functools.partial(drain, zones, servers, library, jobs)
                for name, (servers, jobs) in cases.items()})
            table.append([
                library.__name__, f"{zones.loss.value:.1%}",
                *(f"{comparison.medians(each)[0]:,.0f}" for each in rates.values()),
                comparison.with_range(comparison.ratios(rates["grepvine"], rates["valkey"]))])
    comparison.print_table(
        f"Jobs/s of {WORKERS_PER_ZONE * len(NAMES)} workers, {options.rounds} rounds",
        ["", "lost packets", *cases, "grepvine / valkey"], table)


if __name__ == "__main__":
    arguments = comparison.argument_parser(__doc__, rounds=3, jobs=600).parse_args()
    comparison.enter_network_namespace()
    comparison.run(arguments, measure, "valkey-server")
