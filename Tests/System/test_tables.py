"""Tables that Python's csv module writes, through `grepvine import` and HTTP ingest."""

import csv
import gzip
import io
import json
import pathlib
import random
import subprocess

import pytest

from harness import wait_until

PIECES = ["a", "07", " ", ",", ";", "|", "\t", '"', "\\", "\n", "\r", "\r\n", "é", "😀", "\1"]


@pytest.fixture
def node(new_cluster):
    return new_cluster().start(1)[0]


def random_table(generator):
    """Returns the bytes of a table, and its rows as objects."""
    def text():
        return "".join(generator.choices(PIECES, k=generator.choice([0, 1, 2, 5, 30])))

    names = ["id", "n", *(f"c{index}{text()}." for index in range(generator.randrange(5)))]
    rows = [
        [f"{number:03}", generator.choice([generator.randint(-999, 999), generator.random()]),
         *(text() for _ in names[2:])]
        for number in range(generator.randint(1, 30))]
    dialect = {
        "delimiter": generator.choice(",;\t"),
        "quoting": generator.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL, csv.QUOTE_NONNUMERIC])}
    end, lines = generator.choice(["\n", "\r\n", "\r"]), []
    for row in [names, *rows]:
        # The writer quotes both CR and LF only if its own line end has both.
        csv.writer(line := io.StringIO(), lineterminator="\r\n", **dialect).writerow(row)
        lines += [line.getvalue()[:-2]] + [""] * (generator.random() < 0.1)
    table = end.join(lines) + generator.choice([end, ""])
    encoding = generator.choice(["utf-8", "utf-8-sig", "utf-16"])
    return table.encode(encoding), [dict(zip(names, row, strict=True)) for row in rows]


def test_random_tables_are_read_back(node):
    expected = {}
    for seed in range(200):
        table, rows = random_table(random.Random(seed))
        expected |= {f"{seed}/{row['id']}": row for row in rows}
        if seed % 20 == 0:
            name = "table.csv.gz" if seed % 40 else "table.csv"
            pathlib.Path(name).write_bytes(gzip.compress(table) if seed % 40 else table)
            node.require("import", name, "--prefix", f"{seed}/", "--key", "id", "--numeric", "n")
        else:
            target = f"/v1/ingest?prefix={seed}/&key=id&numeric=n"
            status, _, body = node.request("POST", target, table, {"Content-Type": "text/csv"})
            assert status == 200, f"seed {seed}: {body}"
    records = map(json.loads, node.require("export").strip().split("\n"))
    assert {record["$key"]: json.loads(record["value"]) for record in records} == expected


@pytest.mark.slow
def test_the_memory_for_a_table_does_not_grow_with_its_size(node, spawn):
    def peak(count):
        with open("table.csv", "w") as file:
            file.write("id,text\n")
            file.writelines(f'{number % 100},"{"x" * 1000}\n"\n' for number in range(count))
        importer = spawn(
            f"import{count}", *node.cli("import", "table.csv", "--key", "id"),
            stdout=subprocess.DEVNULL)
        sizes = []

        def has_ended():
            # A process that has just exited has no memory to report.
            try:
                sizes.append(importer.resident_bytes(peak=True))
            except TypeError:
                pass
            return not importer.is_running()

        wait_until("the importer ends", has_ended, 600, pause=0.01)
        assert importer.wait() == 0
        return max(sizes)

    assert peak(200_000) < peak(20_000) + (16 << 20)
