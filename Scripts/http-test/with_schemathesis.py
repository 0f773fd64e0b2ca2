"""Sends generated requests to every route, and checks the responses against /v1/openapi.json."""

import json
import os
import pathlib
import sys

from support import Cluster, check, run

CONFIGURATION = pathlib.Path(__file__).resolve().with_name("schemathesis.toml")
HOOKS = CONFIGURATION.with_name("schemathesis_hooks.py")


def main():
    with Cluster() as nodes:
        node = nodes[0]
        for command, path in ((["topology"], "topology"), (["explain", "a/b"], "explain/a/b"),
                              (["status"], "status")):
            printed = json.loads(node.tool(*command, "--json")[1])
            served = json.loads(node.request("GET", f"/v1/{path}")[2])
            if path == "status":
                # Only the route reports the counters, which the console shows.
                for member in served["members"]:
                    del member["activity"]
            check(shape(printed) == shape(served), f"/v1/{path} has the members that the command"
                  " line prints", f"{printed}\n{served}")
        token = node.tool("token", "create", "--role", "admin")[1].strip()
        code, output = run(
            sys.executable, "-m", "schemathesis.cli", "--config-file", CONFIGURATION, "--no-color",
            "run", f"{node.url}/v1/openapi.json", "--checks", "all",
            "--header", f"Authorization: Bearer {token}",
            "--seed", os.environ.get("SEED", "1"),
            "--max-examples", os.environ.get("EXAMPLES", "100"), timeout=1800,
            env=dict(os.environ, SCHEMATHESIS_HOOKS=str(HOOKS)))
        check(code == 0, "schemathesis finds no violation", output)
        print(output.strip().splitlines()[-1])
        check(all(each.is_ready() for each in nodes), "all nodes are still ready")


def shape(value):
    """Returns the names in a JSON value, without the values, which change from call to call."""
    if isinstance(value, dict):
        return {name: shape(member) for name, member in value.items()}
    return [shape(item) for item in value] if isinstance(value, list) else None
