"""Static checks of the unit in the Debian package."""

import re

import pytest

from harness import require

pytestmark = [pytest.mark.slow, pytest.mark.debian("systemd", "binutils")]

UNIT = "files/lib/systemd/system/grepvine.service"
# Library functions that make no system call of their name, and two that only Foundation imports.
UNUSED = {"gethostname", "getpagesize", "syscall", "syslog", "chown", "fchown"}


def system_calls(*groups):
    """Returns the system calls of groups such as @default."""
    names = set()
    for name in groups:
        if not name.startswith("@"):
            names.add(name)
            continue
        lines = require("systemd-analyze", "syscall-filter", name).splitlines()[1:]
        names |= system_calls(*(line.strip() for line in lines if line.strip()[:1] not in "#"))
    return names


def allowed_calls():
    allowed = set()
    with open(UNIT) as unit:
        for negation, names in re.findall(r"^SystemCallFilter=(~?)(.*)$", unit.read(), re.M):
            calls = system_calls(*names.split())
            allowed = allowed - calls if negation else allowed | calls
    return allowed


@pytest.fixture(autouse=True)
def files(package, tmp_path):
    require("dpkg-deb", "--extract", package, tmp_path / "files")


def test_exposure_level_is_low():
    require("systemd-analyze", "security", "--offline=true", "--threshold=15", UNIT)


def test_filter_permits_the_system_calls_that_the_binary_imports():
    symbols = require("nm", "--dynamic", "--undefined-only", "files/usr/bin/grepvine")
    imported = {name.removesuffix("64") for name in re.findall(r" (\w+)@GLIBC", symbols)}
    calls = imported & system_calls("@known")
    assert len(calls) > 30
    assert calls - UNUSED <= allowed_calls()
