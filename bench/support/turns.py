"""The longest turn of a server's event loop, which `turns.c` records."""

import contextlib
import os
import pathlib
import tempfile
from collections.abc import Iterator

from harness import require
from harness.processes import Process


class Turns:
    """The longest turns of the servers that were started in `recording`."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.preloaded = self.directory / "turns.so"
        source = pathlib.Path(__file__).with_name("turns.c")
        require("cc", "-O2", "-shared", "-fPIC", "-o", self.preloaded, source)

    @contextlib.contextmanager
    def recording(self) -> Iterator[None]:
        os.environ.update(LD_PRELOAD=str(self.preloaded),
                          LONGEST_TURN_DIRECTORY=str(self.directory))
        try:
            yield
        finally:
            del os.environ["LD_PRELOAD"]

    def take(self, server: Process) -> float:
        """Returns the server's longest turn in ms since the last call."""
        assert server.process
        with open(self.directory / str(server.process.pid), "r+b", buffering=0) as file:
            nanoseconds = int.from_bytes(file.read(8), "little")
            file.seek(0)
            file.write(bytes(8))
        return nanoseconds / 1e6
