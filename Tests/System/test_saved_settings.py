"""Settings and schemas as environment files and generators really give them."""

import json
import pathlib
import subprocess

import pytest


@pytest.fixture
def node(new_cluster):
    return new_cluster().start(1)[0]


def test_a_zone_has_no_leftovers_of_an_environment_file(node):
    def check(zone):
        return subprocess.run(
            [node.binary, "config", "check", "--zone", zone], capture_output=True, text=True)

    for zone, cause in [
        ("east # the old hall", "comment"), ("east\u00a0#old", "comment"), ("$ZONE", "variable"),
        ("eu-${ZONE}", "variable"), ("eu-$(ZONE)", "variable"), ("“east”", "quotation"),
        ("~", "not expanded"),
    ]:
        result = check(zone)
        assert result.returncode == 2 and cause in result.stderr, zone
    for zone in ["hall #2", "a#b", "a$b"]:
        assert check(zone).returncode == 0, zone


def test_a_null_default_of_another_type_leaves_the_member_absent(node):
    schema = {"type": "object", "properties": {"name": {"default": None, "type": "string"}}}
    pathlib.Path("schema.json").write_text(json.dumps(schema))
    node.require("rule", "set", "people/", "--schema", "schema.json")
    assert node.request("PUT", "/v1/keys/people/1", b'{"name":null}')[0] == 422
    assert node.request("PUT", "/v1/keys/people/1", b"{}")[0] < 300
    assert node.require("get", "people/1").strip() == "{}"
