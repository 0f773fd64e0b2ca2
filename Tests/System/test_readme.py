"""Runs the README's session as it stands, in a private network, where the default ports are free."""

import os
import re

import pytest

from harness import BINARY, ROOT, run

README = (ROOT / "README.md").read_text()
ISOLATED = "unshare --map-root-user --net --pid --mount-proc --kill-child".split()
SEPARATOR = "== next command =="


def session():
    """Returns each command of the `console` blocks, with a pattern for its output.

    A command continues on lines that begin with `>`. In the output, `…` stands for any text.
    """
    steps = []
    for block in re.findall(r"^```console\n(.*?)^```", README, re.M | re.S):
        for command, output in re.findall(r"^\$ (.*\n(?:> .*\n)*)((?:(?!\$ ).*\n)*)", block, re.M):
            pattern = ".*".join(map(re.escape, output.split("…")))
            steps.append((command.replace("\n> ", "\n"), pattern))
    return steps


@pytest.mark.parametrize(
    "builds", [False, pytest.param(True, marks=pytest.mark.slow)], ids=["commands", "with-swift"])
def test_the_session_prints_what_the_readme_shows(builds, tmp_path):
    if run(*ISOLATED, "true")[0]:
        pytest.skip("this user cannot create namespaces")
    (tmp_path / ".build/debug").mkdir(parents=True)
    (tmp_path / ".build/debug/grepvine").symlink_to(BINARY)
    (tmp_path / "Examples").symlink_to(ROOT / "Examples")
    steps = [step for step in session() if builds or not step[0].startswith("swift ")]
    assert len(steps) >= 10
    script = "set -e -o pipefail; PATH=$PATH:/usr/sbin; ip link set lo up\n" + "".join(
        f"{command}echo '{SEPARATOR}'\n" for command, _ in steps)
    environment = {name: value for name, value in os.environ.items()
                   if not name.startswith(("GREPVINE_", "REDISCLI_"))}
    code, output = run(*ISOLATED, "bash", "-c", script, env=environment, timeout=1800)
    assert code == 0, output
    for (command, pattern), printed in zip(steps, output.split(f"{SEPARATOR}\n")):
        assert re.fullmatch(pattern, printed, re.S), f"{command}printed:\n{printed}"


def test_the_swift_code_and_the_dependency_are_those_of_the_example():
    [code] = re.findall(r"^```swift\n(.*?)^```", README, re.M | re.S)
    assert code == (ROOT / "Examples/Hello/Sources/Hello/main.swift").read_text()
    [dependency] = re.findall(r"`(\.package\(name:.*?)`", README)
    assert dependency in (ROOT / "Examples/Hello/Package.swift").read_text()
