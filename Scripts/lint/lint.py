"""Checks the scripts in a source tree, except for those in exempt.txt. Usage: lint.py TREE

ruff checks Python, mypy checks Python that is not a test, and shellcheck checks shell scripts.
The tree need not be a git repository. `make lint-scripts` installs the tools and runs this script.
"""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
# Build products, downloads and version control data: at any depth, and at the top of the tree.
SKIPPED_NAMES = {".git", ".build", ".swiftpm", ".venv"}
SKIPPED_PATHS = {Path("corpus"), Path("dist")}
SUFFIXES = {".py": "python", ".pyi": "python", ".sh": "shell", ".bash": "shell"}
SHEBANGS = {"python": rb"#!.*\bpython[\d.]*\b", "shell": rb"#!.*\b(ba|da|k)?sh\b"}


def files(folder: Path) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        if path.name in SKIPPED_NAMES or path in SKIPPED_PATHS or path.is_symlink():
            continue
        if path.is_dir():
            yield from files(path)
        elif path.is_file():
            yield path


def language(path: Path) -> str | None:
    if path.suffix in SUFFIXES:
        return SUFFIXES[path.suffix]
    with path.open("rb") as file:
        first_line = file.readline(200)
    return next((name for name, shebang in SHEBANGS.items() if re.match(shebang, first_line)), None)


def is_test(path: Path) -> bool:
    return path.parts[0] == "Tests" or path.match("test_*.py")


def commands(path: Path) -> Iterator[list[str | Path]]:
    """Yields the checks of one file. One run of mypy cannot check two scripts of the same name."""
    match language(path):
        case "python":
            yield [sys.executable, "-m", "ruff", "check", "--quiet", "--config", ROOT / "ruff.toml"]
            if not is_test(path):
                yield [sys.executable, "-m", "mypy", "--no-error-summary",
                       "--config-file", ROOT / "mypy.ini"]
        case "shell":
            yield ["shellcheck", "--external-sources", "--source-path=SCRIPTDIR"]


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    os.chdir(sys.argv[1])
    exempt = set((HERE / "exempt.txt").read_text().splitlines())
    rejected = {
        str(path) for path in files(Path()) if str(path) not in exempt
        for command in commands(path) if subprocess.run([*command, path]).returncode != 0}
    if rejected:
        sys.exit("rejected: " + " ".join(sorted(rejected)))


if __name__ == "__main__":
    main()
