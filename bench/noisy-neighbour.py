#!/usr/bin/env python3
"""Measures what a noisy client costs a well-behaved one, against OLD and Valkey.

Each situation runs on three fresh nodes with --max-memory 128m, or on a Valkey primary with two
replicas; "all" runs them at once. The well-behaved client sends GET and SET at a fixed rate to the
same server, as the same user. OOM is counted apart from errors, because a full store must refuse
SET. A situation is cut off after --timeout seconds or at 3 GiB, and its figures are lower bounds.
"""

import collections
import concurrent.futures
import contextlib
import time

from harness import Cluster, Failure, call
from noisy_clients import MAX_RESIDENT_MIB, NODE_FLAGS, SITUATIONS, NoisyClient, store_data
from support import comparison
from support.latency import FixedRateLoad
from support.valkey import Valkey

KEYS, VALUE = [b"quiet:%d" % n for n in range(100)], b"v" * 64
SYSTEMS = ["grepvine", "old", "valkey"]
CUTOFF_MIB = 3072
# A wait of this many milliseconds counts as a stall.
STALL = 1000
ROW = "{:16}  {:8}  {:>8}  {:>15}  {:>6}  {:>5}  {:>10}  {}"

Result = collections.namedtuple("Result", "peak wait errors oom suspicions outcome")


def start(stack, options, system):
    if system == "valkey":
        servers = stack.enter_context(Valkey()).add_replicated().members
        call(servers[0].resp, "CONFIG", "SET", "maxmemory", "128mb")
        return servers
    cluster = Cluster(*NODE_FLAGS, binary=comparison.builds(options)[system])
    return stack.enter_context(cluster).start(3)


def peak_memory(servers):
    for server in servers:
        if not server.is_running():
            raise Failure(f"{server} exited with {server.wait()}")
    return max(server.resident_bytes(peak=True) for server in servers) >> 20


def count_suspicions(servers):
    return sum(server.log().count("member-suspected") for server in servers)


def await_end(runs, servers, timeout):
    """Returns whether the noisy clients ended before the cutoff."""
    deadline = time.monotonic() + timeout
    while concurrent.futures.wait(runs, 0.05).not_done:
        if time.monotonic() > deadline or peak_memory(servers) > CUTOFF_MIB:
            return False
    # Replication continues after the reply.
    time.sleep(0.5)
    return True


def describe(runs):
    if unfinished := [name for run, name in runs.items() if not run.done()]:
        return f"cut off: {' '.join(unfinished)}" if len(runs) > 1 else "cut off"
    outcomes = [run.result() for run in runs]
    return "all ended" if len(runs) > 1 else outcomes[0]


def run_situations(options, system, names):
    # The servers are killed first, which ends the threads that still wait for a reply.
    with (contextlib.ExitStack() as clients,
          concurrent.futures.ThreadPoolExecutor(len(names)) as pool,
          contextlib.ExitStack() as stack):
        first, *_ = servers = start(stack, options, system)
        call(first.resp, "MSET", *(each for key in KEYS for each in (key, VALUE)))
        store_data(first, names)
        earlier, runs = count_suspicions(servers), {}
        with FixedRateLoad(first.resp, KEYS, VALUE, options.rate, is_routed=False) as load:
            time.sleep(0.1)
            for name in names:
                client = clients.enter_context(NoisyClient(first, options.seconds))
                runs[pool.submit(SITUATIONS[name].run, client)] = name
            has_ended = await_end(runs, servers, options.timeout)
            outcome, load.grace = describe(runs), options.timeout if has_ended else 0.2
        errors = collections.Counter(each.error.split()[0] for each in load.samples if each.error)
        oom = errors.pop("-OOM", 0)
        return Result(
            peak_memory(servers),
            round(1000 * max(each.finished - each.scheduled for each in load.samples)),
            errors.total(), oom, "-" if system == "valkey" else count_suspicions(servers) - earlier,
            outcome + (f" [{', '.join(errors)}]" if errors else ""))


def add_goals(goals, new, old):
    goals.at_most("peak memory (MiB)", max(each.peak for each in new.values()), MAX_RESIDENT_MIB)
    goals.at_most("errors", sum(each.errors for each in new.values()), 0)
    goals.at_most("suspicions", sum(each.suspicions for each in new.values()), 0)
    for name, result in new.items():
        if name in old and old[name].wait >= STALL:
            goals.at_most(f"{name}: longest wait against OLD", result.wait / old[name].wait, 0.1)


def measure(options, _, goals):
    results, failures = collections.defaultdict(dict), 0
    print("\n" + ROW.format("", "", "peak MiB", "longest wait ms", "errors", "OOM", "suspicions",
                            "the noisy client [the other client's errors]"))
    for situation in options.only:
        for system in options.systems:
            names = [name for name in SITUATIONS if situation in (name, "all")
                     and not (system == "valkey" and name.startswith(("grep", "feed")))]
            if not names:
                continue
            try:
                row = results[system][situation] = run_situations(options, system, names)
            except (Failure, OSError) as failure:
                row, failures = [*"-----", f"failed: {failure}"], failures + 1
            print(ROW.format(situation, system, *row))
    goals.at_most("failed measurements", failures, 0)
    if results["grepvine"]:
        add_goals(goals, results["grepvine"], results["old"])


def main():
    parser = comparison.argument_parser(__doc__, has_old=True, seconds=4, timeout=20, rate=500)
    names = [*SITUATIONS, "all"]
    parser.add_argument(
        "--only", nargs="+", choices=names, default=names, metavar="NAME", help=", ".join(names))
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS)
    options = parser.parse_args()
    options.systems = options.systems or [*comparison.builds(options), "valkey"]
    if "old" in options.systems and not options.old:
        parser.error("the system old needs OLD")
    comparison.run(options, measure, *["valkey-server"] if "valkey" in options.systems else [])


if __name__ == "__main__":
    main()
