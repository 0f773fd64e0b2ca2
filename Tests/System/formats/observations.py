"""What the recorder and the tests both ask of a binary."""

import hashlib
import json
import os
import pathlib
import re
import unittest.mock

from harness import BINARY, Connection, require

FIXTURES = pathlib.Path(__file__).parent / "fixtures"


def wall_clock(seconds):
    """Returns a context in which new processes have a clock that runs from this Unix time."""
    lines = require("datefudge", f"@{seconds:.0f}", "env", env={"PATH": os.defpath}).splitlines()
    return unittest.mock.patch.dict(os.environ, [
        line.split("=", 1) for line in lines if line.startswith(("LD_", "DATEFUDGE"))])


def replies(node, commands):
    """Returns the reply to each Redis command as text, or its hash if it is long."""
    def summary(command):
        reply = connection.call(*command.split())
        if command.startswith("HGETALL"):
            reply = sorted(zip(reply[::2], reply[1::2]))
        text = repr(sorted(reply) if command.startswith(("SMEMBERS", "KEYS")) else reply)
        return text if len(text) < 200 else hashlib.sha256(text.encode()).hexdigest()

    with Connection(node.resp) as connection:
        return {command: summary(command) for command in commands}


def records(text):
    return [json.loads(line) for line in text.splitlines()]


def names(node):
    """Returns the names that a user can write, such as `flag serve --port`."""
    return {*_command_names(), *_metric_names(node), *_http_names(node), *_json_names(node)}


def _command_names():
    script = require(BINARY, "completion", "fish")
    for command, options in re.findall(r"-n '__grepvine_is ([\w -]+)' (.*?) -d ", script):
        if command.split()[0] == "chaos":
            continue  # Tools for testing are unstable.
        for form, name in re.findall(r"-([ls]) (\S+)", options):
            flag = f"flag {command} {'--' if form == 'l' else '-'}{name}"
            yield flag
            for choices in re.findall(r"-a '([\w -]+)'", options):
                yield from (f"{flag}={choice}" for choice in choices.split())
    for name in json.loads(require(BINARY, "config", "show", "--json")):
        yield f"setting {name}"
    for command in "serve", "grep":
        for name in re.findall(r"GREPVINE_\w+", require(BINARY, command, "--help-all")):
            yield f"variable {command} {name}"


def _metric_names(node):
    text = node.get("/metrics")
    for name, kind in re.findall(r"^# TYPE (\S+) (\S+)$", text, re.M):
        yield f"metric {kind} {name}"


def _http_names(node):
    for path, methods in json.loads(node.get("/v1/openapi.json"))["paths"].items():
        for method, operation in methods.items():
            yield f"route {method.upper()} {path}"
            for parameter in operation.get("parameters", []):
                yield f"parameter {method.upper()} {path} {parameter['name']}"


def _json_names(node):
    def paths(value, prefix=""):
        if isinstance(value, list):
            for element in value:
                yield from paths(element, prefix)
        elif isinstance(value, dict):
            for name, member in value.items():
                yield f"{prefix}.{name}"
                yield from paths(member, f"{prefix}.{name}")

    node.require("set", "key", "value")
    for command in "status", "members", "topology", "explain key", "keys", "stats", "grep value":
        output = records(node.require(*command.split(), "--json"))
        yield from (f"json {command} {path}" for path in paths(output))
    for target in "/v1/keys", "/v1/stats", "/v1/grep?pattern=value":
        yield from (f"json {target} {path}" for path in paths(records(node.get(target))))
