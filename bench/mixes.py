#!/usr/bin/env python3
"""Compares the CPU time of cache workloads on three and six nodes with Valkey and two replicas.

    make bench ONLY=mixes BENCH_FLAGS='--only rails --nodes 3'

Grepvine runs at QUORUM with s3fifo, and has room for all keys. Valkey does not wait for its
replicas. The servers share one core, and get the same calls. A call is a command, a pipeline or a
MULTI block. The clients are spread over the nodes, and proceed in step, with one call each.

`twitter` has the shares of commands in github.com/twitter/cache-trace. The other mixes imitate the
cache, sessions and rate limiter of a framework, in estimated shares. A second table compares ten
SETEX in MULTI with the same in a pipeline. valkey-server 9.1 must be on PATH.
"""

import contextlib
import functools
import itertools
import random
import statistics

from harness import Connection, Failure, ReplyError, encode
from support import comparison
from support.valkey import Valkey

# The calls in a round, by the number of clients.
CALLS = {1: 1500, 48: 7200}
# The limits of the geometric mean and of the worst row, by the number of nodes.
GOALS = {3: (2.3, 3.3), 6: (3.3, 4.5)}
MULTI_GOAL = 3
SCRIPTS = {
    "add_script": "if redis.call('EXISTS', KEYS[1]) == 0 then"
                  " return redis.call('SETEX', KEYS[1], 3600, ARGV[1]) end",
    "invalidate_script": "for _, key in ipairs(redis.call('SMEMBERS', KEYS[1])) do"
                         " redis.call('DEL', key) end return redis.call('DEL', KEYS[1])",
}


def repeat(count, template, separator=" "):
    return separator.join(template.replace("#", str(n)) for n in range(count))


# In an operation, "|" separates calls, and ";" the commands of a call. `Fields` fills the braces.
GET, MGET = "GET {popular}", "MGET " + repeat(10, "{popular#}")
SET, ADD = "SET {item} {value} EX 3600", "SET once:{unique} {value} NX EX 3600"
DEL, UNLINK, TEN_ITEMS = "DEL {item}", "UNLINK {item}", repeat(10, "{item#}")
TEN_SETEX = repeat(10, "SETEX {item#} 3600 {value#}", ";")
MULTI_SETEX = f"MULTI; {TEN_SETEX}; EXEC"
TOUCH_SESSION = "GET session:{user} | EXPIRE session:{user} 7200"
# The weight of each operation.
MIXES = {
    "twitter": {
        GET: 162, SET: 32, ADD: 3, DEL: 1, "INCRBY hits:{user} 1": 1,
        "SET {item} {value} XX EX 3600": 1},
    "django": {
        GET: 24, MGET: 6, SET: 4, ADD: 1, DEL: 2, f"DEL {TEN_ITEMS}": 1, "GET session:{user}": 10,
        "EXISTS hits:{user} | INCRBY hits:{user} 1": 1,
        f"MULTI; MSET {repeat(10, '{item#} {value#}')};"
        f" {repeat(10, 'EXPIRE {item#} 3600', ';')}; EXEC": 1},
    "rails": {
        GET: 24, MGET: 6, SET: 4, UNLINK: 2, f"UNLINK {TEN_ITEMS}": 1, TOUCH_SESSION: 6,
        "INCRBY hits:{user} 1; EXPIRE hits:{user} 3600 NX": 6,
        repeat(5, "SET {item#} {value#} PX 3600000", ";"): 1},
    "laravel": {
        GET: 20, MGET: 2, SET: 3, DEL: 2, MULTI_SETEX: 1,
        "GET session:{user} | SETEX session:{user} 7200 {session}": 5,
        "GET hits:{user} | EVAL {add_script} 1 window:{user} 1 | EVAL {add_script} 1 hits:{user} 0"
        " | INCRBY hits:{user} 1 | GET hits:{user}": 5},
    "spring": {
        GET: 24, SET: 4, DEL: 2,
        "HGETALL hash:{user} | EXISTS hash:{user} | HMSET hash:{user} accessed {unique}"
        " | PEXPIREAT hash:{user} {unique}": 8},
    "symfony": {
        "MGET {popular}": 30, MGET: 6, UNLINK: 2, TOUCH_SESSION: 6,
        "SETEX {item} 3600 {value}; SADD {tag1} {item}; SADD {tag2} {item}": 5,
        "EVAL {invalidate_script} 1 {tag}": 1},
}


class Fields(dict):
    """The fields of one operation. Each is drawn once, by its name without the final digits."""

    def __init__(self, sources):
        super().__init__(SCRIPTS)
        self.sources = sources

    def __missing__(self, name):
        return self.setdefault(name, self.sources[name.rstrip("0123456789")]())


class Workload:
    """Generates calls. Popular items follow Zipf's law, and all other choices are uniform."""

    def __init__(self, items):
        self.random = generator = random.Random(1)
        self.items, self.users = [f"cache:item:{n}" for n in range(items)], max(1, items // 10)
        ranks = list(itertools.accumulate(1 / rank for rank in range(1, items + 1)))
        self.sources = {
            "popular": lambda: generator.choices(self.items, cum_weights=ranks)[0],
            "item": lambda: generator.choice(self.items),
            "user": lambda: generator.randrange(self.users),
            "tag": lambda: f"tag:{generator.randrange(200)}",
            "value": lambda: generator.randbytes(112).hex(),
            "session": lambda: generator.randbytes(300).hex(),
            # These numbers also serve as expiry times, in milliseconds.
            "unique": itertools.count(4 * 10**12).__next__,
        }

    def calls(self, operation, **known):
        """Yields the bytes and the number of commands of each call of an operation."""
        fields = Fields(self.sources)
        fields.update(known)
        for call in operation.split("|"):
            commands = [[word.format_map(fields) for word in command.split()]
                        for command in call.split(";")]
            yield b"".join(encode(*command) for command in commands), len(commands)

    def client(self, mix):
        """Yields calls without end. Each pass has the exact shares of the mix."""
        operations = [operation for operation, weight in mix.items() for _ in range(weight)]
        while True:
            self.random.shuffle(operations)
            for operation in operations:
                yield from self.calls(operation)

    def steps(self, mix, clients, calls):
        """Returns tuples with one call for each client."""
        steps = zip(*(self.client(mix) for _ in range(clients)))
        return list(itertools.islice(steps, max(1, round(calls / clients))))

    def initial_steps(self):
        """Returns the steps in which one client writes all items and users, in pipelines."""
        account = ("SETEX session:{user} 7200 {session}; SETEX hits:{user} 3600 1;"
                   " SETEX window:{user} 3600 1; HSET hash:{user} accessed 0 data {session}")
        calls = [call for item in self.items for call in self.calls(SET, item=item)]
        calls += [call for user in range(self.users) for call in self.calls(account, user=user)]
        batches = (zip(*calls[start:start + 500]) for start in range(0, len(calls), 500))
        return [[(b"".join(requests), sum(counts))] for requests, counts in batches]


def check(reply):
    if isinstance(reply, ReplyError):
        raise Failure(f"a command failed: {reply}")
    if isinstance(reply, list):
        for element in reply:
            check(element)


def play(cluster, steps):
    """Returns the CPU time of all servers for each call, in µs."""
    def send_all(connections):
        for step in steps:
            for connection, (request, _) in zip(connections, step):
                connection.socket.sendall(request)
            for connection, (_, count) in zip(connections, step):
                check([connection.reply() for _ in range(count)])

    servers = itertools.cycle(cluster.members[:1 if isinstance(cluster, Valkey) else None])
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(Connection(next(servers).resp)) for _ in steps[0]]
        for connection in connections:
            connection.call("PING")
        cpu = comparison.timed(cluster, send_all, connections).cpu
    return cpu / (len(steps) * len(connections)) * 1e6


def compare(options, clusters, workload, mixes, clients, calls):
    """Returns the cost in each round, by the names of a mix and a cluster."""
    def cost(cluster, rounds):
        return play(cluster, next(rounds))

    measurements = {}
    for title, mix in mixes.items():
        rounds = [
            workload.steps(mix, clients, calls * options.scale) for _ in range(options.rounds)]
        for name, cluster in clusters.items():
            measurements[title, name] = functools.partial(cost, cluster, iter(rounds))
    return comparison.alternate(options.rounds, measurements)


def median_ratio(left, right):
    return statistics.median(a / b for a, b in zip(left, right))


def report_mixes(options, clusters, workload, goals):
    ratios, table = {name: [] for name in clusters if name != "valkey"}, []
    initial_steps = workload.initial_steps()
    for title in (title for title in MIXES if options.only in title):
        for cluster in clusters.values():
            play(cluster, initial_steps)
        for cluster in clusters.values():
            comparison.await_idle(cluster, 0.5, 0.1)
        for clients, calls in CALLS.items():
            costs = compare(options, clusters, workload, {title: MIXES[title]}, clients, calls)
            for name, values in ratios.items():
                values.append(median_ratio(costs[title, name], costs[title, "valkey"]))
            table.append([
                title, clients, *(f"{statistics.median(each):.1f}" for each in costs.values()),
                *(f"{values[-1]:.1f}" for values in ratios.values())])
    if not table:
        return
    for index, (title, summary) in enumerate(
            [("geometric mean", statistics.geometric_mean), ("worst row", max)]):
        table.append([title, "", *[""] * len(clusters),
                      *(f"{summary(values):.2f}" for values in ratios.values())])
        for size, limits in GOALS.items():
            if values := ratios.get(f"grepvine {size}"):
                goals.at_most(f"{title} on {size} nodes", summary(values), limits[index])
    comparison.print_table(
        "CPU time of all servers per call, by the number of nodes, and its multiple of Valkey's",
        ["", "clients", *(f"{name} us" for name in clusters), *(f"{name} x" for name in ratios)],
        table)


def report_multi(options, clusters, workload, goals):
    mixes, table = {"pipeline": {TEN_SETEX: 1}, "MULTI": {MULTI_SETEX: 1}}, []
    for clients, calls in CALLS.items():
        costs = compare(options, clusters, workload, mixes, clients, calls / 5)
        for name in clusters:
            ratio = median_ratio(costs["MULTI", name], costs["pipeline", name])
            medians = [f"{statistics.median(costs[title, name]):.1f}" for title in mixes]
            table.append([name, clients, *medians, f"{ratio:.1f}"])
            if name == "grepvine 3":
                goals.at_most(f"MULTI / pipeline on 3 nodes, clients: {clients}", ratio, MULTI_GOAL)
    comparison.print_table(
        "CPU time of all servers for ten SETEX",
        ["", "clients", "pipeline us", "MULTI us", "MULTI x"], table)


def measure(options, stack, goals):
    print(f"{options.keys:,} items, medians of {options.rounds} alternating rounds")
    clusters = {
        f"{name} {size}": comparison.start_nodes(stack, binary, size, "--eviction", "s3fifo")
        for name, binary in comparison.builds(options).items() for size in options.nodes}
    with comparison.on_server_core():
        clusters["valkey"] = stack.enter_context(Valkey()).add_replicated()
    workload = Workload(options.keys)
    report_mixes(options, clusters, workload, goals)
    if options.only in "multi":
        report_multi(options, clusters, workload, goals)


if __name__ == "__main__":
    parser = comparison.argument_parser(
        __doc__, has_old=True, nodes=list(GOALS), rounds=3, keys=20_000)
    parser.add_argument("--scale", type=float, default=1, help="a factor for the numbers of calls")
    parser.add_argument("--only", default="", help="a part of the names of mixes, or `multi`")
    comparison.run(parser.parse_args(), measure, "valkey-server")
