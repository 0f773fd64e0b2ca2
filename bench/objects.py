#!/usr/bin/env python3
"""Measures questions about pickled objects on one node, beside a script that reads them from Valkey.

The objects are GeoNames' towns, each pickled as an instance with a nested one, as a web framework
caches its models. The script uses SCAN, MGET and pickle.loads, and also checks each answer. The
figures are the CPU time of the node, and that of Valkey and the script together.
"""

import collections
import json
import pickle
import statistics
import time
import urllib.parse

import redis

from harness import BINARY, Connection, Failure
from support import comparison, real_documents
from support.valkey import Valkey


class Record:
    def __init__(self, **fields):
        vars(self).update(fields)


def town(document):
    fields = json.loads(document)
    location = Record(**{name: fields.pop(name) for name in ("latitude", "longitude", "timezone")})
    return Record(**fields, location=location)


def selection(path, predicate):
    return {"jsonpath": path, "files": "true"}, lambda towns: sorted(
        key for key, each in towns if predicate(each))


# The parameters of each grep, and the function that answers it from all keys and objects.
QUESTIONS = {
    "one ID": selection("$.geonameid == 3413829", lambda each: each.geonameid == 3413829),
    "a string": selection('$.countrycode == "IS"', lambda each: each.countrycode == "IS"),
    "a nested string": selection(
        '$.location.timezone == "Europe/Berlin"',
        lambda each: each.location.timezone == "Europe/Berlin"),
    "a range of numbers": selection("$.population > 1000000", lambda each: each.population > 10**6),
    "a count by a member": ({"countby": "$.countrycode"}, lambda towns: sorted(
        collections.Counter(each.countrycode for _, each in towns).items())),
}


def grep(node, parameters):
    lines = node.get(f"/v1/grep?{urllib.parse.urlencode(parameters)}").splitlines()
    *records, summary = map(json.loads, lines)
    if not summary["complete"]:
        raise Failure(f"the grep {parameters} is incomplete: {summary}")
    return sorted(each.get("key") or (each["value"], each["count"]) for each in records)


def read_all(client):
    """Yields each key and its object."""
    cursor = None
    while cursor != 0:
        cursor, keys = client.scan(cursor or 0, count=1000)
        yield from zip(map(bytes.decode, keys), map(pickle.loads, client.mget(keys)))


def measure(options, stack, _):
    pickles = [(key, pickle.dumps(town(value))) for key, value in real_documents.places()]
    cluster = comparison.start_nodes(stack, BINARY, 1)
    valkey = stack.enter_context(Valkey())
    with comparison.on_server_core():
        valkey.add()
    for server in cluster.members + valkey.members:
        with Connection(server.resp) as connection:
            for start in range(0, len(pickles), 1000):
                connection.pipeline([("SET", *each) for each in pickles[start:start + 1000]])
    comparison.await_indexes(cluster)
    client = stack.enter_context(redis.Redis(port=valkey.members[0].resp))

    def run_script(answer):
        start = time.process_time()
        timing = comparison.timed(valkey, answer, read_all(client))
        return timing._replace(cpu=timing.cpu + time.process_time() - start)

    rows = []
    for name, (parameters, answer) in QUESTIONS.items():
        samples = comparison.alternate(options.rounds, {
            "grep": lambda: comparison.timed(cluster, grep, cluster.members[0], parameters),
            "script": lambda: run_script(answer)})
        expected = samples["script"][0].result
        if not expected or any(each.result != expected for each in samples["grep"]):
            raise Failure(f"grep and the script disagree about {name}, or find nothing")
        ours, theirs = (
            1000 * statistics.median(each.cpu for each in timings) for timings in samples.values())
        rows.append([name, len(expected), f"{ours:.1f}", f"{theirs:.0f}", f"{ours / theirs:.3f}"])
    size = sum(len(value) for _, value in pickles) / 1e6
    comparison.print_table(
        f"CPU ms for a question about {len(pickles):,} pickles of {size:.0f} MB in all",
        ["", "results", "grepvine", "script", "ratio"], rows)


if __name__ == "__main__":
    parser = comparison.argument_parser(__doc__, rounds=3)
    comparison.run(parser.parse_args(), measure, "valkey-server")
