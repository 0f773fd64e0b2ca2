"""Runs the commands of docs/guides/grep.md, and compares the outputs that it shows."""

import re
import textwrap

from harness import BINARY, ROOT, require

STEP = re.compile(r"^    \$ ((?:.*\\\n)*.*)\n((?:    [^$].*\n)*)", re.M)


def without_times(text):
    """Keeps only the format of each time."""
    return re.sub(r"\S+T[\d:.]+Z", lambda time: re.sub(r"\d", "0", time[0]), text)


def test_the_commands_of_the_guide_print_what_it_shows(new_cluster, monkeypatch):
    guide = (ROOT / "docs/guides/grep.md").read_text()
    steps = STEP.findall(guide)
    assert len(steps) == guide.count("  $ ") > 0
    [node] = new_cluster().start(1)
    monkeypatch.setenv("GREPVINE_SERVER", node.address)
    for command, shown in steps:
        output = require("sh", "-c", f'grepvine() {{ "$0" "$@"; }}; {command}', BINARY)
        if shown:
            assert without_times(output) == without_times(textwrap.dedent(shown)), command
