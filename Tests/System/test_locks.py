"""`grepvine lock` with real jobs, signals and terminals, and `grepvine leases`."""

import contextlib
import json
import os
import pathlib
import pty
import select
import shlex
import signal
import termios

import pytest

from harness import Cluster, Pending, call, run, wait_until

# A child, a grandchild and a daemon in its own session, which write their IDs to `pids`.
TREE = """
step='echo $$ >> pids; exec sleep 300'
sh -c "$step" &
(setsid sh -c "$step" &)
sh -c 'sh -c "$0"; true' "$step"
"""
STUBBORN = "trap '' TERM INT HUP\n" + TREE
# Exits with 9 if one of those processes exists.
SUCCESSOR = "for pid in $(cat pids); do test -d /proc/$pid && exit 9; done; exit 0"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Cluster(directory=tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster.start(1)[0]


@pytest.fixture(autouse=True)
def interruptible():
    """A shell starts a background command with SIGINT ignored, which the jobs would inherit."""
    former = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, former)


@pytest.fixture
def name(request):
    return request.node.name


def lock(node, name, script, *flags):
    return [*node.cli("lock", name, *flags), "--", "sh", "-c", script]


def pids(count):
    path = pathlib.Path("pids")
    wait_until("the job runs", lambda: path.exists() and len(path.read_text().split()) == count)
    return [int(word) for word in path.read_text().split()]


def state(pid):
    return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]


def descendants(pid):
    """Returns each child, followed by its own descendants."""
    tasks = pathlib.Path(f"/proc/{pid}/task")
    children = "".join(path.read_text() for path in tasks.glob("*/children")).split()
    return [each for child in map(int, children) for each in (child, *descendants(child))]


def supervisor(holder):
    return descendants(holder.process.pid)[0]


def leases(node):
    lines = node.require("leases", "--json").splitlines()
    return {lease["name"]: lease for lease in map(json.loads, lines)}


def expect_lone_successor(node, name):
    assert run(*lock(node, name, SUCCESSOR)) == (0, "")


def test_commands_run_under_a_lock_and_get_its_token(node, name):
    script = shlex.join(map(str, node.cli("set", "token"))) + ' "$GREPVINE_LEASE_TOKEN"; exit 7'
    assert run(*lock(node, name, script))[0] == 7
    assert b"@" in call(node.resp, "GET", "token")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP, signal.SIGINT])
def test_a_signal_reaches_all_processes(node, name, spawn, number):
    holder = spawn("holder", *lock(node, name, TREE, "--lease", "1h"))
    pids(3)
    assert holder.stop(number) == 128 + number
    expect_lone_successor(node, name)


def test_a_step_that_traps_a_signal_keeps_the_lock(node, name, spawn):
    step = "trap 'echo $$ >> pids' TERM; echo $$ >> pids; until test -e end; do sleep 0.1; done"
    holder = spawn("holder", *lock(node, name, f"sh -c {shlex.quote(step)}; true"))
    pids(1)
    holder.process.terminate()
    pids(2)
    assert run(*lock(node, name, "true", "--wait", "0s"))[0] == 1
    pathlib.Path("end").touch()
    assert holder.wait() == 128 + signal.SIGTERM
    expect_lone_successor(node, name)


def test_a_background_step_keeps_the_lock(node, name, spawn):
    holder = spawn("holder", *lock(node, name, "sleep 300 & echo $! > pids"))
    wait_until("the command has exited", lambda: "the lock is held until" in holder.log())
    assert run(*lock(node, name, "true", "--wait", "0s"))[0] == 1
    assert holder.stop() == 128 + signal.SIGTERM
    expect_lone_successor(node, name)


@pytest.mark.parametrize("victim", ["holder", "group", "supervisor", "stopped holder"])
def test_no_process_outlives_the_lease(node, name, spawn, victim):
    holder = spawn("holder", *lock(node, name, STUBBORN, "--lease", "3s"))
    pids(3)
    pid = holder.process.pid
    target = {"group": -pid, "supervisor": supervisor(holder)}.get(victim, pid)
    os.kill(target, signal.SIGSTOP if victim == "stopped holder" else signal.SIGKILL)
    expect_lone_successor(node, name)
    holder.process.send_signal(signal.SIGCONT)
    assert holder.wait() == {"supervisor": 2, "stopped holder": 1}.get(victim, -signal.SIGKILL)


def test_no_process_outlives_both_lock_and_its_supervisor(node, name, spawn):
    holder = spawn("holder", *lock(node, name, STUBBORN, "--lease", "3s"))
    steps, second = pids(3), supervisor(holder)

    def has_seen_steps():
        """The supervisor has two descriptors of its own, and two for each process."""
        return len(os.listdir(f"/proc/{second}/fd")) >= 2 + 2 * len(descendants(second))

    def has_ended(pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            return state(pid) == "Z"
        return True

    wait_until("the supervisor has seen all steps", has_seen_steps)
    # Neither gets the time to act on the other's end.
    for number in signal.SIGSTOP, signal.SIGKILL:
        for pid in holder.process.pid, second:
            os.kill(pid, number)
    assert run(*lock(node, name, "true")) == (0, "")
    assert all(map(has_ended, steps))


def test_a_job_that_exits_with_0_when_its_lease_is_lost_has_failed(node, name, spawn):
    script = "trap 'exit 0' TERM; echo $$ > pids; sleep 300 & wait"
    holder = spawn("holder", *lock(node, name, script, "--lease", "3s"))
    [pid] = pids(1)
    node.process.send_signal(signal.SIGSTOP)
    try:
        wait_until("the job has ended", lambda: not os.path.exists(f"/proc/{pid}"))
    finally:
        node.process.send_signal(signal.SIGCONT)
    assert holder.wait() == 1


def test_a_broken_lease_ends_after_its_job(node, name, spawn):
    holder = spawn("holder", *lock(node, name, STUBBORN, "--lease", "6s"))
    pids(3)
    lease = leases(node)[name]
    assert lease["state"] == "held" and f"process {holder.process.pid} on " in lease["client"]
    assert name in node.require("leases")
    successor = spawn("successor", *lock(node, name, SUCCESSOR))
    node.require("leases", "break", name)
    assert (holder.wait(), successor.wait()) == (1, 0)
    assert "an operator has broken it" in holder.log()
    assert name not in leases(node)
    assert node.run("leases", "break", name)[0] == 1


def test_only_force_ends_the_lease_of_a_silent_holder_early(node, name, spawn):
    holder = spawn("holder", *lock(node, name, TREE, "--lease", "1h"))
    pids(3)
    holder.stop(signal.SIGKILL)
    assert node.run("leases", "break", name, "--wait", "0s")[0] == 3
    assert leases(node)[name]["state"] == "broken"
    assert run(*lock(node, name, "true", "--wait", "0s"))[0] == 1
    node.require("leases", "break", name, "--force")
    expect_lone_successor(node, name)


def test_other_users_neither_see_nor_break_leases(new_cluster, certs, spawn):
    [node] = new_cluster(tls_dir=certs).start(1)
    spawn("holder", *lock(node, "job", TREE))
    pids(3)
    token = ["--token", node.create_token("write", "--prefix", "j")]
    assert node.run("leases", "--json", *token)[0] == 2
    code, output = node.run("leases", "break", "job", "--force", *token)
    assert code == 2 and "permission" in output
    assert leases(node)["job"]["state"] == "held"


class Terminal:
    """An interactive shell on a pseudoterminal."""

    def __init__(self):
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            os.execvpe("dash", ["dash", "-i"], os.environ | {"PS1": "prompt>", "ENV": ""})
        self.output = b""
        self.expect("prompt>")

    def type(self, text):
        os.write(self.fd, text.encode())

    def enter(self, command):
        self.type(shlex.join(map(str, command)) + "\n")

    def expect(self, text):
        def has_appeared():
            while select.select([self.fd], [], [], 0)[0]:
                self.output += os.read(self.fd, 4096)
            return text.encode() in self.output or Pending(repr(self.output))

        wait_until(f"the terminal shows {text}", has_appeared, pause=0.02)
        self.output = self.output.partition(text.encode())[2]

    def expect_code(self, code):
        self.expect("prompt>")
        self.type("echo code=$?.\n")
        self.expect(f"code={code}.")
        self.expect("prompt>")

    def close(self):
        os.close(self.fd)
        os.waitpid(self.pid, 0)


@pytest.fixture
def terminal():
    with contextlib.closing(Terminal()) as terminal:
        yield terminal


def test_a_job_reads_the_terminal_and_is_suspended_with_its_lock(node, name, terminal):
    terminal.enter(lock(node, name, 'echo $$ > pids; read word; echo "<$word>"', "--lease", "1h"))
    [pid] = pids(1)
    terminal.type("\x1a")
    terminal.expect("prompt>")
    wait_until("the job is suspended", lambda: state(pid) == "T")
    terminal.type("fg\nhello\n")
    terminal.expect("<hello>")
    terminal.expect_code(0)


def test_a_suspended_job_ends_before_its_lease(node, name, terminal):
    terminal.enter(lock(node, name, TREE, "--lease", "3s"))
    pids(3)
    terminal.type("\x1a")
    terminal.expect("prompt>")
    expect_lone_successor(node, name)
    terminal.type("fg\n")
    terminal.expect_code(1)


def test_ctrl_c_ends_all_processes_and_resets_the_terminal(node, name, terminal):
    terminal.enter(lock(node, name, "stty -echo" + TREE, "--lease", "1h"))
    pids(3)
    terminal.type("\x03")
    terminal.expect_code(128 + signal.SIGINT)
    assert termios.tcgetattr(terminal.fd)[3] & termios.ECHO
    expect_lone_successor(node, name)
