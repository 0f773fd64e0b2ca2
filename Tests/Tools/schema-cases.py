#!/usr/bin/python3
"""Generates schemas and documents, with the verdicts of the Python package jsonschema.

Usage: schema-cases.py SEED SCHEMAS

Prints one case per line as four fields separated by tabs: the schema, the document, `valid` or
`invalid`, and the document after normalisation. Tests/ClusterTests/SchemaOracleTests.swift
compares Grepvine with them.
"""
import json
import random
import sys

from jsonschema import Draft202012Validator

NAMES = ["a", "b", "é", "e\u0301", "a/b", "", "😀"]
CHARACTERS = ["a", "b", " ", " ", "\t", "\n", "é", "😀", '"', "\\", "\u00a0"]
NUMBERS = [-7, -2.5, -1, 0, 0.05, 0.5, 1, 2, 2.0, 2.5, 10, 120, 1e22, 2**53, 2**53 + 1]
TYPES = ["null", "boolean", "object", "array", "string", "number", "integer"]
WHITESPACE = " \t\n\v\f\r"


def sometimes(probability=0.3):
    return random.random() < probability


def value(kind=None, depth=2):
    kind = kind or random.choice(TYPES if depth else ["null", "boolean", "string", "number"])
    count = random.randrange(4)
    if kind == "object":
        return {name: value(depth=depth - 1) for name in random.sample(NAMES, count)}
    if kind == "array":
        return [value(depth=depth - 1) for _ in range(count)]
    if kind == "string":
        return "".join(random.choices(CHARACTERS, k=random.randrange(7)))
    return {"null": None, "boolean": sometimes(0.5)}.get(kind, random.choice(NUMBERS))


def constant(kind):
    """A value for enum or const. Its containers hold nothing that Python equates to a boolean."""
    if kind in ("object", "array"):
        return random.choice([[], [2, "a"], [[2.5]], {}, {"a": 2, "b": None}, {"é": ["😀"]}])
    return value(kind)


def schema(normalises, depth=2):
    if sometimes(0.08):
        return sometimes(0.7)
    if depth and not normalises and sometimes(0.2):
        return {"anyOf": [schema(False, depth - 1) for _ in range(random.randint(1, 3))]}
    kind = random.choice(TYPES[2:] + ["object"] * 3 * depth + TYPES if depth else TYPES[4:])
    result = {}
    if sometimes(0.7):
        result["type"] = sorted({kind, random.choice(TYPES)}) if sometimes() else kind
    if sometimes(0.15):
        allowed = constant(kind)
        result.update(random.choice([{"const": allowed}, {"enum": [allowed, 1, "a"]}]))
        normalises = normalises and kind == "string"
    keywords = {"string": ["minLength", "maxLength"], "array": ["minItems", "maxItems"]}
    for keyword, limit in zip(keywords.get(kind, []), [3, 6]):
        if sometimes(0.5):
            result[keyword] = random.randrange(limit)
    for keywords in [["minimum", "exclusiveMinimum"], ["maximum", "exclusiveMaximum"]]:
        if sometimes(0.5 if kind in ("number", "integer") else 0.05):
            result[random.choice(keywords)] = random.choice(NUMBERS)
    if kind == "array":
        result["items"] = schema(normalises, depth - 1)
    if kind == "object":
        result.update(object_keywords(normalises, depth))
    if normalises and kind == "string":
        result["x-trim"] = sometimes(0.6)
        result["x-truncate"] = "maxLength" in result and sometimes(0.6)
    return result


def object_keywords(normalises, depth):
    properties = {name: schema(normalises, depth - 1) for name in random.sample(NAMES, 3)}
    result = {"properties": properties, "required": random.sample(NAMES, random.choice([0, 0, 1]))}
    if sometimes():
        result["additionalProperties"] = False if sometimes() else schema(normalises, 0)
    if normalises:
        result["x-drop-unknown"] = sometimes(0.5)
        for child in properties.values():
            default = document(child)
            if isinstance(child, dict) and sometimes() and is_valid(child, normal(child, default)):
                child["default"] = default
    return result


def document(rules):
    """A value that resembles what the schema asks for."""
    if not isinstance(rules, dict) or sometimes(0.08):
        return value()
    if "anyOf" in rules:
        return document(random.choice(rules["anyOf"]))
    if "const" in rules or "enum" in rules:
        return random.choice(rules.get("enum") or [rules["const"]]) if sometimes(0.8) else value()
    if "properties" in rules:
        names = [n for n in NAMES if sometimes(0.9 if n in rules["required"] else 0.3)]
        random.shuffle(names)
        return {name: document(member_schema(rules, name)) for name in names}
    if "items" in rules:
        return [document(rules["items"]) for _ in range(random.randrange(4))]
    kind = rules.get("type")
    return value(random.choice(kind) if isinstance(kind, list) else kind)


def member_schema(rules, name):
    return rules.get("properties", {}).get(name, rules.get("additionalProperties", True))


def normal(rules, item):
    """The normalisation that docs/guides/prefix-rules.md describes."""
    if not isinstance(rules, dict):
        return item
    if isinstance(item, str):
        removed = WHITESPACE if rules.get("x-trim") else ""
        limit = rules["maxLength"] if rules.get("x-truncate") else None
        return item.strip(removed)[:limit].strip(removed)
    if isinstance(item, list):
        return [normal(rules.get("items"), element) for element in item]
    if not isinstance(item, dict):
        return item
    properties, required = rules.get("properties", {}), rules.get("required", [])
    defaults = {
        name: child["default"]
        for name, child in properties.items()
        if isinstance(child, dict) and "default" in child and name not in required
    }
    return {
        name: normal(member_schema(rules, name), member)
        for name, member in {**defaults, **item}.items()
        if not rules.get("x-drop-unknown") or name in properties or name in required
    }


def is_valid(rules, item):
    return Draft202012Validator(rules).is_valid(item)


def text(item):
    separators = random.choice([(",", ":"), (" , ", " : ")])
    return json.dumps(item, ensure_ascii=sometimes(0.5), separators=separators)


def main():
    random.seed(int(sys.argv[1]))
    sys.stdout.reconfigure(encoding="utf-8")
    for number in range(int(sys.argv[2])):
        rules = schema(normalises=number % 2 == 1)
        written = text({"$ref": "#/$defs/a", "$defs": {"a": rules}} if sometimes() else rules)
        for _ in range(10):
            item = document(rules)
            stored = normal(rules, item)
            verdict = "valid" if is_valid(rules, stored) else "invalid"
            print(written, text(item), verdict, text(stored), sep="\t")


if __name__ == "__main__":
    main()
