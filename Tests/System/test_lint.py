"""`make lint-scripts`, on trees that are not git repositories."""

import pathlib

import pytest

from harness import ROOT, run

pytestmark = pytest.mark.debian("shellcheck")

ANNOTATED = "def double(number: int) -> int:\n    return 2 * number\n"
UNANNOTATED = "def double(number):\n    return 2 * number\n"
UNUSED_IMPORT = "import os\n"
UNQUOTED = "#!/bin/sh\nrm $1\n"
PYTHON = "#!/usr/bin/env python3\n"


def lint(files):
    for name, text in files.items():
        path = pathlib.Path(name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return run("make", "-C", ROOT, "lint-scripts", f"LINTED={pathlib.Path.cwd()}", timeout=500)


@pytest.mark.parametrize(("name", "text", "finding"), [
    ("Scripts/new.py", UNUSED_IMPORT, "F401"),
    ("Tests/System/test_new.py", UNUSED_IMPORT, "F401"),
    ("Scripts/new", PYTHON + UNUSED_IMPORT, "F401"),
    ("bench/new.py", UNANNOTATED, "[no-untyped-def]"),
    ("Scripts/new-tool.py", ANNOTATED + 'double("one")\n', "[arg-type]"),
    ("Scripts/new", PYTHON + UNANNOTATED, "[no-untyped-def]"),
    ("Tests/Tools/new.sh", UNQUOTED, "SC2086"),
    (".ci/new", UNQUOTED, "SC2086"),
    ("packaging/dist/new", "#!/usr/bin/env bash\nrm $1\n", "SC2086"),
], ids=lambda value: value.splitlines()[0])
def test_a_bad_script_is_rejected(name, text, finding):
    code, output = lint({name: text})
    assert code != 0 and finding in output and f"rejected: {name}\n" in output, output


def test_good_exempt_and_generated_scripts_pass():
    code, output = lint({
        "Scripts/new.py": ANNOTATED,
        "bench/new.py": "from harness import free_port\n\nprint(free_port())\n",
        "Scripts/new.sh": '#!/bin/sh\nrm "$1"\n',
        "Tests/System/test_new.py": UNANNOTATED,
        "Scripts/release-check.py": UNUSED_IMPORT,
        "Scripts/build.sh": UNQUOTED,
        ".build/generated.py": UNUSED_IMPORT})
    assert code == 0, output
