#!/usr/bin/env python3
"""Compares counts and time order over JSON records with ClickHouse, jq and ripgrep; checks `top`.

    make bench ONLY=records
    make bench ONLY=records BENCH_FLAGS='--documents 100000'

Three nodes with default settings share one core and are asked over HTTP. This program and the
peers use another core. Every result must equal the one that Python computes.
"""

import collections
import datetime
import functools
import json
import os
import shlex
import statistics
import subprocess
import tempfile
import time

import chdb

from documents import FAILED, Nodes, Peers, key, make_documents, timed
from harness import BINARY, Failure, call, encode
from support import comparison
from support.comparison import alternate, print_table

PAID = '"status":"paid"'
HOT_KEY = key(77)
# The number of documents in the short period, which is in the middle of the load.
PERIOD = 1000
# The last documents are written one at a time, so that their order is known.
ORDERED = 100


def boundary():
    """Returns a time that separates the earlier writes from the later ones."""
    time.sleep(0.05)
    now = datetime.datetime.now(datetime.timezone.utc)
    time.sleep(0.05)
    return now.isoformat(timespec="milliseconds")


def load(stack, scratch, documents):
    """Returns the nodes, and the bounds of the short period. 1 % of the requests read HOT_KEY."""
    def commands(start, end):
        with open(f"{scratch}/part.resp", "wb") as file:
            for number in range(start, end):
                file.write(encode("SET", key(number), documents[number]))
                if number % 99 == 0:
                    file.write(encode("GET", HOT_KEY))
        return file.name

    middle, tail = len(documents) // 2, len(documents) - ORDERED
    nodes = Nodes(stack, BINARY, 3, commands(0, middle), flags=())
    period = {"newerthan": boundary()}
    nodes.load(commands(middle, middle + PERIOD))
    period["olderthan"] = boundary()
    nodes.load(commands(middle + PERIOD, tail))
    for number in range(tail, len(documents)):
        time.sleep(0.002)
        call(nodes.members[0].resp, "SET", key(number), documents[number])
    return nodes, period


def output_of(command):
    # Waiting with a timeout would poll, and add up to a millisecond.
    return subprocess.run(
        command, shell=isinstance(command, str), env=os.environ | {"LC_ALL": "C"},
        stdout=subprocess.PIPE, check=True).stdout


def parse_counts(output):
    return {value: int(count) for count, value in map(str.split, output.decode().splitlines())}


def parse_grep(body):
    """Returns a total, the counts by value, or the keys of the hits."""
    *records, summary = map(json.loads, body.splitlines())
    if not summary.get("complete") or not records:
        raise Failure(f"a grep is incomplete or empty: {summary}")
    if records[0]["type"] == "total":
        return records[0]["count"]
    if records[0]["type"] == "group":
        return {record["value"]: record["count"] for record in records}
    return [record["key"] for record in records]


class Questions:
    """The times of questions. A contender is a timed function and a parser of its output."""

    def __init__(self, nodes, peers, rounds):
        self.nodes, self.peers, self.rounds = nodes, peers, rounds
        self.rows = []

    def ask(self, title, expected, contenders, rounds=None):
        """Returns the median time of each contender, all of which must answer `expected`."""
        samples = alternate(rounds or self.rounds, {
            name: functools.partial(timed, run) for name, (run, _) in contenders.items()})
        medians = {}
        for name, (_, parse) in contenders.items():
            for _, output in samples[name]:
                if (found := parse(output)) != expected:
                    raise Failure(f"{title}, {name}: {found!r:.500} instead of {expected!r:.500}")
            medians[name] = statistics.median(duration for duration, _ in samples[name])
            self.rows.append([title, name, f"{medians[name]:.1f}"])
        return medians

    def grep(self, pattern, **options):
        return lambda: self.nodes.get("/v1/grep", pattern=pattern, **options), parse_grep

    def clickhouse(self, member, kind):
        query = (f"SELECT count() AS n, JSONExtract{kind}(line, '{member}') AS value FROM orders"
                 " GROUP BY value ORDER BY n DESC")
        return lambda: self.peers.session.query(query, "TSV").bytes(), parse_counts

    def jq(self, *grep):
        command = f"{shlex.join(grep)} | jq -r .status | sort | uniq -c"
        return lambda: output_of(command), parse_counts

    def ripgrep(self, literal):
        return lambda: output_of(["rg", "-j1", "-cF", literal, self.peers.path]), int


def measure_top(nodes, goals):
    duration, output = timed(nodes.cluster.require, "top", "--once", "--limit", 3)
    print(f"\ngrepvine top --once, in {duration:.0f} ms\n\n{output}", end="")
    hottest = output.splitlines()[1].split()
    share = float(hottest[-1].rstrip("%")) if hottest[:1] == [HOT_KEY] else 0
    goals.add("top ranks a key with 1 % first (its share)", share, "0.5 to 2", 0.5 <= share <= 2)


def measure_groups(questions, documents, goals):
    statuses, cents = collections.Counter(), collections.Counter()
    for order in map(json.loads, documents):
        statuses[order["status"]] += 1
        cents[str(order["cents"])] += 1
    times = questions.ask("count by status", statuses, {
        "grepvine": questions.grep("", countby="$.status"),
        "QUORUM": questions.grep("", countby="$.status", consistency="quorum"),
        "ClickHouse": questions.clickhouse("status", "String")})
    times |= questions.ask("count by status", statuses, {
        "grepvine grep | jq": questions.jq(*questions.nodes.cluster.cli("grep", "-I", "")),
        "grep FILE | jq": questions.jq("grep", "", questions.peers.path)}, rounds=1)
    goals.at_most("count by status / ClickHouse", times["grepvine"] / times["ClickHouse"], 1)
    goals.at_least(
        "grepvine grep | jq / count by status", times["grepvine grep | jq"] / times["grepvine"], 20)
    questions.ask(f"count by cents, {len(cents):,} values", cents, {
        "grepvine": questions.grep("", countby="$.cents"),
        "ClickHouse": questions.clickhouse("cents", "UInt")}, rounds=3)


def measure_totals(questions, documents, goals):
    trace = json.loads(documents[len(documents) // 3])["trace"]
    for name, literal in ("one trace id", trace), ("1 %", FAILED), ("90 %", PAID):
        title, total = f"total of {name}", sum(literal in text for text in documents)
        times = questions.ask(title, total, {
            "grepvine": questions.grep(literal, total=1), "ripgrep": questions.ripgrep(literal)})
        questions.ask(
            title, total, {"QUORUM": questions.grep(literal, total=1, consistency="quorum")}, 3)
        goals.at_most(f"{title} / ripgrep", times["grepvine"] / times["ripgrep"], 1)


def measure_times(questions, documents, period, goals):
    def ask(title, expected, **options):
        contenders = {"grepvine": questions.grep(PAID, **options)}
        return questions.ask(title, expected, contenders, 3 * questions.rounds)["grepvine"]

    keys = [key(number) for number, text in enumerate(documents) if PAID in text]
    first = ask("first 20 of 90 %", sorted(keys)[:20], limit=20)
    newest = ask("newest 20 of 90 %", keys[:-21:-1], limit=20, sortr="modified")
    goals.at_most("newest 20 / first 20", newest / first, 2)
    total = sum(PAID in text for text in documents[len(documents) // 2:][:PERIOD])
    ask(f"total of 90 % in a period of {PERIOD:,} writes", total, total=1, **period)


def measure(options, stack, goals):
    if options.documents < 10 * PERIOD:
        raise Failure(f"--documents must be at least {10 * PERIOD}")
    print(f"ClickHouse {chdb.engine_version}")
    os.sched_setaffinity(0, comparison.CORES[-1:])
    scratch = stack.enter_context(tempfile.TemporaryDirectory(prefix="grepvine-records-"))
    documents = make_documents(options.documents)
    with open(f"{scratch}/all.ndjson", "w") as file:
        file.writelines(text + "\n" for text in documents)
    nodes, period = load(stack, scratch, documents)
    measure_top(nodes, goals)
    questions = Questions(nodes, Peers(stack, file.name), options.rounds)
    nodes.cluster.await_sync()
    comparison.await_indexes(nodes.cluster)
    measure_groups(questions, documents, goals)
    measure_totals(questions, documents, goals)
    measure_times(questions, documents, period, goals)
    print_table(f"Median times for {len(documents):,} documents", ["", "", "ms"], questions.rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, documents=1_000_000, rounds=7)
    comparison.run(parser.parse_args(), measure, "rg", "jq")
