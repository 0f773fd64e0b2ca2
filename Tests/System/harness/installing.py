"""Installs the programs that tests run against Grepvine. Each function does its work only once."""

import functools
import importlib
import sys

from .cluster import ROOT
from .processes import require

INSTALLED = ROOT / ".build/system"


def install(*command):
    """Runs one installation at a time, although tests run in parallel."""
    INSTALLED.mkdir(parents=True, exist_ok=True)
    require("flock", "--close", INSTALLED / "lock", *command, timeout=1800)


def pip(python, files, *packages):
    install(python, "-m", "pip", "install", "--quiet", "--no-compile", *packages,
            *(f"--requirement={ROOT}/Tests/System/requirements/{name}.txt" for name in files))


@functools.cache
def debian(*packages):
    install(ROOT / "Scripts/install-packages.sh", *packages)


@functools.cache
def pypi(*names):
    """Adds requirements/NAME.txt to the environment of the tests."""
    pip(sys.executable, ["base", *names])
    importlib.invalidate_caches()


def environment(name, *packages):
    """Returns the Python of a separate environment, for pins that conflict with base.txt."""
    if not (INSTALLED / name / "bin/pip").exists():
        install(sys.executable, "-m", "venv", INSTALLED / name)
    pip(python := INSTALLED / name / "bin/python", [name], *packages)
    return python


def conda_forge(program, version, package=None):
    """Returns the path of a program from `package`, or from its namesake. Needs micromamba."""
    package = package or program
    prefix = INSTALLED / f"{package}-{version}"
    if not (prefix / "bin" / program).exists():
        install("micromamba", "create", "--quiet", "--yes", "--prefix", prefix,
                "--channel", "conda-forge", f"{package}={version}")
    return prefix / "bin" / program
