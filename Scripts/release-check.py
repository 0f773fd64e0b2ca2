#!/usr/bin/env python3
"""Runs every check of a release in parts, and records each result in a report.

The report is the only state: a part that has passed on the release's commit is not run again.
That is the last commit that has changed more than documents, benchmarks and tests.
Several processes may run different parts at once. See docs/internals/releasing.md.
"""

import argparse
import collections
import contextlib
import fcntl
import fnmatch
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys
import time

REPORT = ".build/release-check/report.md"
# Pathspecs of the files that make up a release, and of those that its test tools are built from.
RELEASED_FILES = [".", *(f":!{path}" for path in ("docs", "Tests", "bench", "*.md"))]
TOOL_FILES = ["Tests/Simulation", "Tests/grepvine-sim", "bench/library"]
WORK, CHECKED = pathlib.Path(".build/release-check"), pathlib.Path(".build/checked/release")
SEED_PARTS, SEEDS_PER_PART, SCHEDULES = 5, 1000, 50_000
PASSED = "passed"
# These would select fewer tests, smaller sizes or older builds.
IGNORED_VARIABLES = """MAKEFLAGS MAKELEVEL ONLY MARK PYTEST_FLAGS PYTEST_ADDOPTS FUZZ_TARGETS
    RACE_BUILD PROGRAMS KEYS SCALE_KEYS EXAMPLES""".split()

# `command` is for the shell, with the directory of `build_products` in $PRODUCTS. The matches of
# `summary` in its output are the part's summary, and without a match the part fails. Unless it is
# detached, a part reads the work tree while it runs, which must therefore not change.
Part = collections.namedtuple("Part", "command summary is_detached", defaults=[False])
Result = collections.namedtuple("Result", "commit outcome minutes summary")


def git(*arguments):
    return subprocess.check_output(["git", *arguments], text=True).strip()


def last_commit(paths):
    return git("log", "-1", "--format=%H", "--", *paths)[:12]


def version():
    source = pathlib.Path("Sources/DistCore/Model/ServerVersion.swift").read_text()
    return re.search(r'let version = "(.*)"', source)[1]


def marked_system_tests():
    """Returns the names, as `make system-test` takes them, of the files that CI runs in part."""
    return sorted(
        path.stem.removeprefix("test_") for path in pathlib.Path("Tests/System").rglob("test_*.py")
        if re.search(r"mark\.(slow|root|browser)", path.read_text()))


def all_parts(commit):
    pytest_total = r"^\d+ (?:passed|failed)(?:, \d+ (?!deselected|warning)\w+)*"
    # Each commit has seeds of its own, far above those that are used in development.
    base = (int(commit[:5], 16) + 1000) * 100_000
    parts = {
        "check": Part(f"TEST_SEED_OFFSET={base} make check",
                      rf"(?<= s: )\d+ passed.*|{pytest_total}"),
        "model": Part("make model", r"^\d+ configurations.*"),
        "fuzz": Part("make fuzz", r"^\d+ targets.*"),
    }
    for index in range(SEED_PARTS):
        seeds = f"{base + index * SEEDS_PER_PART + 1}..{base + (index + 1) * SEEDS_PER_PART}"
        parts[f"seeds-{index + 1}"] = Part(
            f'echo "seeds {seeds}" && "$PRODUCTS/grepvine-sim" --seeds {seeds}',
            r"^seeds \S+$|(?<=; )\d+ failed$", is_detached=True)
    seeds = f"{base + 1}..{base + SEEDS_PER_PART}"
    parts["second-cluster"] = Part(
        f'echo "seeds {seeds}" && "$PRODUCTS/grepvine-sim" --second-cluster --seeds {seeds}',
        r"^seeds \S+$|(?<=; )\d+ failed$", is_detached=True)
    seeds = f"{base + 1}..{base + SCHEDULES}"
    parts["schedules"] = Part(
        f'echo "seeds {seeds}" && "$PRODUCTS/grepvine-sim" explore --seeds {seeds}',
        r"^seeds \S+$|(?<=; )\d+ failed$", is_detached=True)
    for name in marked_system_tests():
        command = (
            f"make --old-file=release system-test ONLY={name} MARK='slow or root or browser'"
            ' RELEASED="$PRODUCTS/bin" DIST="$PRODUCTS/dist"')
        if name == "upgrade":
            command += ' OLD="${OLD:?must name the binary of the previous release}"'
        parts[f"system-{name}"] = Part(command, pytest_total)
    for name in "cache", "store":
        parts[f"soak-{name}"] = Part(
            f'GREPVINE_BINARY="$PRODUCTS/bin/grepvine" bench/run.sh soak {name}',
            r"^\d+ of \d+ goals missed", is_detached=True)
    return parts


@contextlib.contextmanager
def locked(path):
    """Opens a file, once no other process of this program has it open."""
    with open(path, "a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        yield file


def build_products(head):
    """Returns a directory with the packages, the unpacked archive and the test tools.

    They are copies, so that a long part can continue while a later commit is built.
    """
    products = WORK / f"{last_commit(RELEASED_FILES)}-{last_commit(TOOL_FILES)}"
    if not products.exists():
        with locked(WORK / "lock"):
            if not products.exists():
                subprocess.run(["make", "release-all"], check=True)
                subprocess.run(["make", "dist"], check=True)
                require_checked_out(head)
                copy_products(products)
    return products.resolve()


def copy_products(destination):
    partial = WORK / "partial"
    shutil.rmtree(partial, ignore_errors=True)
    shutil.copytree("dist", partial / "dist")
    shutil.copy(CHECKED / "grepvine-sim", partial)
    [archive] = partial.glob("dist/*.tar.gz")
    subprocess.run(["tar", "-xzf", archive, "--strip-components=1", "-C", partial], check=True)
    shutil.copy(CHECKED / "grepvine-bench-library", partial / "bin")
    partial.rename(destination)


def require_checked_out(commit):
    """Exits unless the work tree equals a commit."""
    comparison = subprocess.run(["git", "diff", "--quiet", commit, "--"])
    if comparison.returncode or git("ls-files", "--others", "--exclude-standard"):
        sys.exit(f"the work tree differs from {commit}; commit the changes and start again")


def run_part(part, commit, head, log_path):
    environment = dict(os.environ)
    if "$PRODUCTS" in part.command:
        environment["PRODUCTS"] = str(build_products(head))
    start = time.monotonic()
    with open(log_path, "w") as log:
        code = subprocess.call(part.command, shell=True, env=environment,
                               stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    if not part.is_detached:
        require_checked_out(head)
    output = log_path.read_text(errors="replace")
    summary = re.findall(part.summary, output, re.M)
    skipped = re.findall(r"^SKIPPED .*", output, re.M)
    return Result(commit, PASSED if code == 0 and summary else "FAILED",
                  f"{(time.monotonic() - start) / 60:.1f}",
                  "; ".join(summary + skipped).replace("|", "/"))


def heading():
    return f"# Release check of {version()}\n"


def parse_report(text):
    """Returns the results in a report, or none if it is that of another version."""
    rows = re.findall(r"^\| `(\S+)` \| (\w+) \| (\w+) \| (\S+) \| (.*) \|$", text, re.M)
    return {name: Result(*rest) for name, *rest in rows} if text.startswith(heading()) else {}


def notes(text):
    """Returns the sections after the table, which people write, if they are of this version."""
    return "".join(text.partition("\n## ")[1:]) if text.startswith(heading()) else ""


def format_report(results, names):
    def listing(selected):
        return ", ".join(f"`{name}`" for name in selected) or "none"

    ran = {name: results[name] for name in names if name in results}
    rows = "".join(f"| `{name}` | {' | '.join(result)} |\n" for name, result in ran.items())
    return f"""{heading()}
`make release-check` last wrote this report on {time.strftime("%F")}, on {platform.machine()} with \
{os.cpu_count()} cores.
`docs/internals/releasing.md` describes the parts.

- Parts that failed: {listing(name for name in ran if ran[name].outcome != PASSED)}.
- Parts that were not run: {listing(name for name in names if name not in ran)}.
- Parts that skipped tests: {listing(name for name in ran if "SKIPPED" in ran[name].summary)}.

| part | commit | result | minutes | summary |
|---|---|---|--:|---|
{rows}"""


def update_report(path, names, new_results):
    """Adds results to the report, and returns all of its results."""
    with locked(path) as file:
        results = parse_report(old := file.read()) | new_results
        if new_results:
            text = format_report(results, names) + notes(old)
            file.truncate(0)
            file.write(text)
        return results


def select(names, patterns):
    for pattern in patterns:
        if not fnmatch.filter(names, pattern):
            sys.exit(f"no part matches {pattern}; the parts are {' '.join(names)}")
    return dict.fromkeys(name for pattern in patterns for name in fnmatch.filter(names, pattern))


def main(patterns, report):
    """Runs the selected parts, and returns whether all of them passed."""
    commit = last_commit(RELEASED_FILES)
    parts, failed = all_parts(commit), []
    WORK.mkdir(parents=True, exist_ok=True)
    for name in select(parts, patterns):
        head = git("rev-parse", "--short=12", "HEAD")
        require_checked_out(head)
        if last_commit(RELEASED_FILES) != commit:
            sys.exit(f"the release has changed since {commit}; start again")
        result = update_report(report, parts, {}).get(name)
        if not (result and result.outcome == PASSED and result.commit == commit):
            log_path = WORK / f"{name}.log"
            print(f"{name}: started at {time.strftime('%T')}; the log is {log_path}", flush=True)
            result = run_part(parts[name], commit, head, log_path)
            update_report(report, parts, {name: result})
        print(f"{name}: {result.outcome} on {result.commit}: {result.summary}", flush=True)
        if result.outcome != PASSED:
            failed.append(name)
    print(f"failed: {' '.join(failed) or 'none'}; the report is {report}")
    return not failed


if __name__ == "__main__":
    os.chdir(pathlib.Path(__file__).resolve().parents[1])
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("patterns", nargs="*", default=["*"], help="names of parts, or globs")
    parser.add_argument("--report", default=REPORT, help="a report that several clones share")
    for variable in IGNORED_VARIABLES:
        os.environ.pop(variable, None)
    try:
        sys.exit(0 if main(**vars(parser.parse_args())) else 1)
    except subprocess.CalledProcessError as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit("interrupted; the same command resumes with this part")
