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


def imported(node, name, text, *flags):
    """Returns the result of an import, and the documents that it has stored."""
    pathlib.Path(name).write_bytes(text.encode())
    result = subprocess.run(
        node.cli("import", name, "--prefix", f"{name}/", *flags), capture_output=True, text=True)
    records = map(json.loads, node.require("export", "--prefix", f"{name}/").splitlines())
    return result, [json.loads(record["value"]) for record in sorted(records, key=str)]


def test_numbers_are_read_as_spreadsheets_write_them(node):
    for index, (table, numbers) in enumerate([
        ("n\tx\n1.234\ta\n2,5\tb\n", [1234, 2.5]),
        ("n\tx\n1.234\ta\n0.125\tb\n", [1.234, 0.125]),
        ('n,x\n"1,234",a\n2.5,b\n', [1234, 2.5]),
        ("n,x\n1.234,a\n", [1.234]),
        ("n;x\n1\u00a0234,567;a\n\u221212 345;b\n1\u2019000;c\n", [1234.567, -12345, 1000]),
        ('"n","x"\nNA,"a"\nNULL,"b"\n\\N,"c"\n', [None, None, None]),
        ("SEP=;;\r\nn;x;\r\n1;a;\r\n", [1]),
        ('\ufeff"\ufeffn","x"\n1,a\n', [1]),
    ]):
        result, rows = imported(node, f"{index}.csv", table, "--numeric", "n")
        assert result.returncode == 0, result.stderr
        assert [row["n"] for row in rows] == numbers


def test_an_ambiguous_table_stores_nothing(node):
    for index, (table, message) in enumerate([
        ("n\tx\n999\ta\n12.500\tb\n", "line 3: '12.500' in the column 'n' may have"),
        ("n\n1.234\n", "line 2: '1.234' in the column 'n' may have"),
        ("n;x\n1,5;a\n2.5;b\n", "line 3: '2.5' in the column 'n' contradicts"),
        ('n\tx\n1\ta\n2\t"\n3\t"\n', "line 3: the lines of a quoted cell look like rows"),
        ("sep=^\nn^x\n1^a\n", "line 1: sep= must"),
    ]):
        result, rows = imported(node, f"{index}.csv", table, "--numeric", "n")
        assert (result.returncode, rows) == (2, []) and message in result.stderr, result.stderr
    _, rows = imported(node, "cell.tsv", 'n\tx\n2\t"\n3\t"\n', "--separator", "tab")
    assert rows == [{"n": "2", "x": "\n3\t"}]


def test_concatenated_files_may_each_have_a_byte_order_mark(node):
    text = '\ufeff{"id":1}\r\n\ufeff{"id":2}\r\n\ufeff{\r\n  "id": 3\r\n}\r\n\ufeff'
    result, documents = imported(node, "all.json", text, "--key", "id")
    assert result.returncode == 0, result.stderr
    assert documents == [{"id": 1}, {"id": 2}, {"id": 3}]


def test_a_body_that_the_client_has_reshaped_is_refused(node):
    form = b'--b\r\nContent-Disposition: form-data; name="f"\r\n\r\ntext\r\n--b--\r\n'
    for format, body, kind in [
        ("csv", b"id,name1,Ann2,Bo", "application/x-www-form-urlencoded"),
        ("lines", form, "multipart/form-data; boundary=b"),
    ]:
        status, _, reply = node.request(
            "POST", f"/v1/ingest?format={format}", body, {"Content-Type": kind})
        assert status == 422 and "--data-binary" in str(reply)
    assert node.require("export") == ""
