"""Commands, background processes, ports and deadlines."""

import concurrent.futures
import contextlib
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

HOST = "127.0.0.1"
# Seconds after which a step counts as hanging, even on a busy machine.
TIMEOUT = 120


class Failure(Exception):
    """A step that did not complete, so that its test or benchmark cannot continue."""


class Pending:
    """A false result of a condition, with the reason that `wait_until` reports at its timeout."""

    def __init__(self, reason):
        self.reason = reason

    def __bool__(self):
        return False


def every(condition, items):
    """Like `all(map(condition, items))`, but returns the first false result with its reason."""
    return next((result for result in map(condition, items) if not result), True)


def wait_until(what, condition, timeout=TIMEOUT, pause=0.1):
    """Polls until `condition` returns a true value, and returns that value."""
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        if time.monotonic() > deadline:
            reason = f": {value.reason}" if isinstance(value, Pending) else ""
            raise Failure(f"timed out after {timeout} s waiting until {what}{reason}")
        time.sleep(pause)
    return value


@contextlib.contextmanager
def repeating(action, pause=0):
    """Calls `action` in a thread until the block ends, and then raises its exception, if any."""
    stopping = threading.Event()

    def repeat():
        action()
        while not stopping.wait(pause):
            action()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        outcome = pool.submit(repeat)
        try:
            yield
        finally:
            stopping.set()
            outcome.result()


def run(*command, timeout=TIMEOUT, input="", **options):
    """Returns the exit code of a command, and its output followed by its errors if it failed."""
    done = subprocess.run(
        list(map(str, command)), input=input, capture_output=True, text=True, timeout=timeout,
        **options)
    return done.returncode, done.stdout + (done.stderr if done.returncode else "")


def require(*command, **options):
    """Returns the output of a command that must succeed."""
    code, output = run(*command, **options)
    if code:
        raise Failure(f"{' '.join(map(str, command))} exited with {code}:\n{output[-4000:]}")
    return output


def _unused_ports():
    # These are below the ephemeral ports, so no client takes the port of a node that is down.
    # An abstract socket reserves each block against other programs that use this harness.
    with contextlib.ExitStack() as reservations:
        for block in range(12000, 32000, 200):
            try:
                reservations.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0ports-{block}")
            except OSError:
                continue
            for port in range(block, block + 200):
                with contextlib.suppress(OSError):
                    socket.create_server((HOST, port)).close()
                    yield port


_ports = _unused_ports()


def free_port(count=1):
    """Returns the first of `count` consecutive unused ports. No port is returned twice."""
    while True:
        ports = [next(_ports) for _ in range(count)]
        if ports[-1] - ports[0] == count - 1:
            return ports[0]


class Process:
    """A background process that logs to NAME.log in `directory`, and can be started again.

    `options` are those of `subprocess.Popen`. `data` is a path that the process may create.
    """

    def __init__(self, name, directory, command, **options):
        self.name, self.command, self.options = name, list(command), options
        self.data = pathlib.Path(directory, name)
        self.log_path = pathlib.Path(directory, f"{name}.log")
        self.process = None

    def __repr__(self):
        return self.name

    def start(self):
        with open(self.log_path, "a") as log:
            defaults = dict(stdin=subprocess.DEVNULL, stdout=log, stderr=log, process_group=0)
            self.process = subprocess.Popen(list(map(str, self.command)), **defaults | self.options)

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def require_running(self):
        """Fails with the exit code and the end of the log if the process has exited."""
        if not self.is_running():
            raise Failure(f"{self.name} exited with {self.wait()}:\n{self.log()[-2000:]}")

    def wait(self, timeout=TIMEOUT):
        """Returns the exit code."""
        return self.process.wait(timeout)

    def stop(self, number=signal.SIGTERM):
        """Asks the process to exit, and returns its exit code."""
        self.process.send_signal(number)
        return self.wait()

    def kill(self):
        """Sends SIGKILL to the process and its children."""
        if self.is_running():
            os.killpg(self.process.pid, signal.SIGKILL)
            self.wait()

    def log(self):
        return self.log_path.read_text(errors="replace")

    def resident_bytes(self, peak=False):
        status = pathlib.Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(rf"{'VmHWM' if peak else 'VmRSS'}:\s+(\d+)", status)[1]) << 10

    def disk_bytes(self):
        # du fails, but still prints the total, if the process deletes a file meanwhile.
        return int(run("du", "-sk", self.data)[1].split()[0]) << 10

    def cpu_seconds(self):
        fields = pathlib.Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2]
        return sum(map(int, fields.split()[11:13])) / os.sysconf("SC_CLK_TCK")


class ProcessGroup:
    """A context manager that kills its processes on exit, and deletes their data.

    Without `directory` it uses a temporary one, whose logs are kept after an exception.
    """

    def __init__(self, directory=None):
        self.is_temporary = directory is None
        self.directory = pathlib.Path(directory or tempfile.mkdtemp(prefix="grepvine-")).resolve()
        self.started = []

    def __enter__(self):
        return self

    def __exit__(self, error, *_):
        for process in reversed(self.started):
            process.kill()
            shutil.rmtree(process.data, ignore_errors=True)
        if self.is_temporary and error:
            print(f"the logs are in {self.directory}", file=sys.stderr)
        elif self.is_temporary:
            shutil.rmtree(self.directory)

    def launch(self, process):
        self.started.append(process)
        process.start()
        return process

    def spawn(self, name, *command, **options):
        return self.launch(Process(name, self.directory, command, **options))
