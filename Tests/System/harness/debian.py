"""A minimal Debian root file system without Swift, and commands that run in it. Needs root."""

import os
import platform
import shutil
import tempfile

from .cluster import ROOT
from .processes import require

# The root file system is downloaded once. Delete this file to download it again.
CACHE = ROOT / os.environ.get("MINBASE", ".build/minbase.tar")


def create_root(directory):
    """Unpacks an unchanged `debootstrap --variant=minbase` system into a new directory."""
    if not os.path.exists(CACHE):
        bootstrap()
    os.mkdir(directory)
    require("tar", "--numeric-owner", "-xf", CACHE, "-C", directory, timeout=600)
    return os.path.abspath(directory)


def in_root(root, *command):
    """Returns the command line that runs `command` in `root`, with /proc and an empty environment.

    Nothing is mounted outside the command's own namespace, and the command keeps the process ID.
    """
    return [
        shutil.which("unshare"), "--mount", f"--root={root}", "--mount-proc", "/usr/bin/env", "-i",
        "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", *map(str, command)]


def bootstrap():
    """Creates CACHE for this machine's Debian release, from the mirror that apt uses."""
    release = platform.freedesktop_os_release().get("VERSION_CODENAME")
    mirrors = require("apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian",
                      f"Codename: {release}").split()
    assert mirrors, f"apt knows no Debian mirror for {release}; on Debian, run `apt-get update`"
    CACHE.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE.parent) as scratch:
        require("unshare", "--mount", "debootstrap", "--variant=minbase", release,
                f"{scratch}/debian", mirrors[0], timeout=1800)
        require("tar", "-cf", f"{scratch}/tar", "-C", f"{scratch}/debian", ".", timeout=600)
        os.rename(f"{scratch}/tar", CACHE)
