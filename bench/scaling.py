#!/usr/bin/env python3
"""Measures how the cost of each family of commands grows, and the pause that a large one causes.

Each job runs on a new node at its size and at a tenth of that, and on a new Valkey at its size.
The growth is the ratio of the node's CPU time in all threads, and of its peak of resident memory
above that of the empty node. That counts as at least 4 MiB, because it grows in huge pages. The
pause is the CPU time of the longest turn of the event loop. The exit code is 1 if a growth exceeds
15, or if a pause exceeds both three times Valkey's and the 20 ms that work in time slices can take.
Needs a C compiler.
"""

import argparse
import contextlib
import functools
import resource
import statistics
import time
from typing import NamedTuple

from support import comparison
from support.scaling_jobs import JOBS, Job, Server
from support.turns import Turns
from support.valkey import Valkey

from harness import Cluster

MIN_MIB = 4
SLICED_PAUSE_MS = 20


class Sample(NamedTuple):
    cpu_ms: float
    memory_mib: float
    pause_ms: float


def await_idle(group: Cluster | Valkey) -> None:
    """Waits for the work that a job's preparation has left, such as indexing its keys."""
    time.sleep(0.3)
    for _ in range(100):
        if comparison.timed(group, time.sleep, 0.1).cpu < 0.01:
            return


def sample(job: Job, size: int, turns: Turns, is_valkey: bool = False) -> Sample:
    with contextlib.ExitStack() as stack:
        with turns.recording():
            if is_valkey:
                group = stack.enter_context(Valkey())
                group.add()
            else:
                group = stack.enter_context(Cluster("--client-memory", "64m", timeout=300))
                group.add(1)
        if not is_valkey:
            group.await_ready()
        [server] = group.members
        before = server.resident_bytes()
        work = job.prepare(Server(stack, server.resp), size)
        await_idle(group)
        turns.take(server)
        cpu = comparison.timed(group, work).cpu
        time.sleep(0.05)
        rise = (server.resident_bytes(peak=True) - before) / (1 << 20)
        return Sample(cpu * 1000, max(MIN_MIB, rise), turns.take(server))


def median(samples: list[Sample]) -> Sample:
    return Sample(*map(statistics.median, zip(*samples, strict=True)))


def measure(
    options: argparse.Namespace, stack: contextlib.ExitStack, goals: comparison.Goals
) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    turns = Turns(stack)
    rows, growths, pauses = [], [], [0.0]
    for job in JOBS:
        if options.only and not any(word in job.name for word in options.only):
            continue
        runs = {"small": functools.partial(sample, job, job.size // 10, turns),
                "large": functools.partial(sample, job, job.size, turns)}
        if job.is_in_valkey:
            runs["valkey"] = functools.partial(sample, job, job.size, turns, is_valkey=True)
        found = {name: median(samples)
                 for name, samples in comparison.alternate(options.rounds, runs).items()}
        small, large, valkey = found["small"], found["large"], found.get("valkey")
        growths.append((large.cpu_ms / small.cpu_ms, large.memory_mib / small.memory_mib))
        if valkey and large.pause_ms > SLICED_PAUSE_MS:
            pauses.append(large.pause_ms / valkey.pause_ms)
        rows.append([
            job.name, f"{job.size:,}", f"{large.cpu_ms:.0f}", f"{growths[-1][0]:.1f}",
            f"{large.memory_mib:.0f}", f"{growths[-1][1]:.1f}", f"{large.pause_ms:.0f}",
            f"{valkey.pause_ms:.0f}" if valkey else ""])
    comparison.print_table(
        f"One node, medians of {options.rounds} rounds",
        ["job", "size", "CPU, ms", "growth", "memory, MiB", "growth", "pause, ms", "valkey"], rows)
    goals.at_most("largest growth of CPU time", max(cpu for cpu, _ in growths), 15)
    goals.at_most("largest growth of memory", max(memory for _, memory in growths), 15)
    goals.at_most("largest pause against Valkey's", max(pauses), 3)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, rounds=3)
    parser.add_argument("--only", nargs="+", metavar="WORD", help="the jobs with such a name")
    comparison.run(parser.parse_args(), measure, "valkey-server", "cc")
