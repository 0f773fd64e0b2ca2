"""The bookkeeping of `make release-check`, in a repository whose parts only print a file."""

import pathlib

import pytest

from harness import ROOT, require, run

VERSION = pathlib.Path("Sources/DistCore/Model/ServerVersion.swift")
REPORT = pathlib.Path(".build/release-check/report.md")
RUNS = pathlib.Path(".build/runs")
SUMMARIES = "3 configurations\n2 targets\n"


def commit(output=SUMMARIES):
    pathlib.Path("output").write_text(output)
    require("git", "add", ".")
    require("git", "-c", "user.name=Test", "-c", "user.email=test@example", "commit",
            "--allow-empty", "-m", "Next")
    return require("git", "rev-parse", "HEAD")[:12]


def check(*parts):
    """Returns the exit code, and the parts that were run."""
    RUNS.write_text("")
    return run("Scripts/release-check.py", *parts)[0], RUNS.read_text().split()


@pytest.fixture(autouse=True)
def repository(working_directory, tmp_path):
    require("cp", "--parents", ".gitignore", "Scripts/release-check.py", VERSION, tmp_path,
            cwd=ROOT)
    require("mkdir", "-p", REPORT.parent, RUNS.parent)
    pathlib.Path("Makefile").write_text(
        f"model fuzz:\n\t@echo $@ >>{RUNS}; cat output; ! grep -q '$@ fails' output\n")
    require("git", "init")


def test_a_passed_part_runs_again_only_after_a_change():
    first = commit()
    assert check("model") == (0, ["model"])
    REPORT.write_text(REPORT.read_text() + (notes := "\n## Exceptions\n\nNone.\n"))
    for path in "docs/page.md", "README.md", "Tests/test.py", "bench/results/run.txt":
        require("install", "-D", "/dev/null", path)
    commit()
    assert check("model", "fuzz") == (0, ["fuzz"])
    assert f"| `model` | {first} | passed |" in REPORT.read_text()
    second = commit(SUMMARIES + "changed\n")
    assert check("mod*") == (0, ["model"])
    assert f"| `model` | {second} | passed |" in REPORT.read_text()
    assert f"| `fuzz` | {first} | passed |" in REPORT.read_text()
    assert REPORT.read_text().endswith(" |\n" + notes)


def test_another_clone_continues_from_a_shared_report():
    commit()
    shared = REPORT.with_name("shared.md")
    assert check("--report", shared, "model") == (0, ["model"])
    assert check("--report", shared, "model", "fuzz") == (0, ["fuzz"])
    assert not REPORT.exists() and require("git", "status", "--porcelain") == ""


@pytest.mark.parametrize("output", [SUMMARIES + "model fails\n", "2 targets\n"])
def test_a_part_that_fails_or_prints_no_summary_is_reported_and_repeated(output):
    commit(output)
    assert check("model", "fuzz") == (1, ["model", "fuzz"])
    assert "Parts that failed: `model`." in REPORT.read_text()
    assert check("model", "fuzz") == (1, ["model"])


def test_the_report_names_skipped_tests_and_drops_the_results_of_other_versions():
    commit()
    check("fuzz")
    VERSION.write_text('let version = "99.0.0"')
    commit(SUMMARIES + "SKIPPED needs root\n")
    check("model")
    assert "Parts that were not run: `check`, `fuzz`, `seeds-1`" in REPORT.read_text()
    assert "Parts that skipped tests: `model`." in REPORT.read_text()
    assert "3 configurations; SKIPPED needs root |" in REPORT.read_text()


@pytest.mark.parametrize("path", ["output", "untracked"])
def test_nothing_runs_with_an_unknown_part_or_uncommitted_files(path):
    commit()
    assert check("model", "unknown") == (1, [])
    pathlib.Path(path).write_text("")
    assert check("model") == (1, [])


def test_no_result_is_recorded_if_the_work_tree_changes_during_a_part():
    pathlib.Path("Makefile").write_text("model:\n\t@cat output; echo changed >>output\n")
    commit()
    assert check("model")[0] == 1 and REPORT.read_text() == ""
