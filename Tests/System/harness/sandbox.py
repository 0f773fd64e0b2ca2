"""A private network, mount table and control group for tests that run as root."""

import ctypes
import os
import sys
import traceback

from .processes import require, wait_until

CLONE_NEWNS, CLONE_NEWCGROUP = 0x00020000, 0x02000000
CLONE_NEWPID, CLONE_NEWNET = 0x20000000, 0x40000000


def unshare(flags):
    if ctypes.CDLL(None, use_errno=True).unshare(flags):
        raise OSError(ctypes.get_errno(), "cannot create namespaces")


def own_control_group():
    with open("/proc/self/cgroup") as groups:
        path = next(line[3:].strip() for line in groups if line.startswith("0::"))
    return require("findmnt", "-n", "-t", "cgroup2", "-o", "TARGET").split()[0] + path


def write(path, text):
    with open(path, "w") as file:
        file.write(text)


def is_populated(group):
    with open(f"{group}/cgroup.events") as events:
        return "populated 1" in events.read()


def in_child(body):
    """Calls `body` in a child process, and fails if it raises an exception. Reaps orphans."""
    child = os.fork()
    if child == 0:
        code = 1
        try:
            body()
            code = 0
        except ChildProcessError:
            pass  # A grandchild has printed the cause.
        except BaseException:
            traceback.print_exc()
        finally:
            sys.stdout.flush()
            os._exit(code)
    while (ended := os.wait())[0] != child:
        pass
    if ended[1]:
        raise ChildProcessError("the isolated process failed; see its standard error")


def run_isolated(body, shares_network=False):
    """Calls `body` in new namespaces, and then kills all processes that it has started."""
    group = f"{own_control_group()}/grepvine-test-{os.getpid()}"

    def enter():
        write(f"{group}/cgroup.procs", "0")
        network = 0 if shares_network else CLONE_NEWNET
        unshare(CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWPID | network)
        in_child(init)

    def init():
        require("mount", "--make-rprivate", "/")
        require("mount", "-t", "proc", "proc", "/proc")
        if not shares_network:
            require("mount", "-t", "sysfs", "sysfs", "/sys")
            require("mount", "-t", "cgroup2", "cgroup2", "/sys/fs/cgroup")
            require("mount", "-t", "tmpfs", "tmpfs", "/run")
            require("ip", "link", "set", "lo", "up")
        in_child(body)

    os.mkdir(group)
    try:
        in_child(enter)
    finally:
        write(f"{group}/cgroup.kill", "1")
        wait_until("the processes of the test end", lambda: not is_populated(group))
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)
