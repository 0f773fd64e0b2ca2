"""The script with which the build plugin records the commit."""

import os
import pathlib

from harness import ROOT, require


def test_each_kind_of_source_tree_gets_the_right_commit():
    output = pathlib.Path("Recorded.swift").absolute()

    def recorded(tree):
        require("sh", f"{tree}/Scripts/record-commit.sh", tree, output, output.with_name("trigger"))
        return output.read_text().split('"')[1]

    def git(*arguments):
        return require("git", "-C", "tree", "-c", "user.name=Test", "-c", "user.email=test@example",
                       *arguments)

    require("mkdir", "-p", "tree/Sources", "tree/copy/Scripts", "exported")
    require("cp", "--parents", ".gitattributes", "Scripts/record-commit.sh",
            os.path.abspath("tree"), cwd=ROOT)
    git("init")
    git("add", ".")
    git("commit", "--message", "First")
    commit = git("rev-parse", "HEAD")[:12]
    assert recorded("tree") == commit, "a clean work tree has its commit"
    os.utime(output, (0, 0))
    assert recorded("tree") and output.stat().st_mtime == 0, "the same commit is not written again"
    require("cp", "tree/Scripts/record-commit.sh", "tree/copy/Scripts")
    assert recorded("tree/copy") == "unknown", "a copy does not take the commit of an outer tree"
    git("archive", "--output", "../sources.tar", "HEAD")
    require("tar", "-xf", "sources.tar", "-C", "exported")
    assert recorded("exported") == commit, "the output of git archive has its commit"
    for path in ["tree/Sources/New.swift", "tree/.gitattributes"]:
        pathlib.Path(path).write_text("")
        assert recorded("tree") == f"{commit}-dirty", f"writing {path} makes the tree dirty"
        git("clean", "--force")
    pathlib.Path("tree/.git/index").write_text("damaged")
    assert recorded("tree") == "unknown", "an error of git does not fail the build"
