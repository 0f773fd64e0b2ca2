"""A recording is never replaced or removed. Recording again would hide a changed layout."""

import hashlib

import pytest

from harness import ROOT, require, run

from .observations import FIXTURES

# The SHA-256 of each recording. Lines are only added here.
RECORDINGS = {
    "0.1.0": "018a4e64e968fb87036111ecb23dffe352d3ab90b84ebe9513e75bb4e1027505",
    "0.2.0": "ad9df472b51c29264dfa174851977df22ea9eaa7f22e790432b3c55b2ecb8b5a",
    "0.2.0-dev.1": "1578ea2f87a0257fd95167ffbd2895c8ab90785d3986dcbf4d79350391838f00",
    "0.2.0-dev.2": "5601755cc7e3e185fd5fe96c4d8db4887fed8932ecd61f555a95d3b471685557",
    "0.3.0": "48276b64e6e1805d07af99077f7501af564a3b1a71755e29d4388c05c35a7092",
    "0.3.0+1": "8b3f47c62c845351b76be9e716befafff5a55056387d35350e74c1d52163d250",
    "0.3.0+2": "f35fd83ddd2ee1e1a0e2d98d4865175351bf213b4bed0d51365a030e13279d38",
}
RELEASE_0_2_0 = "27acd6e9"


def test_each_recording_has_the_bytes_with_which_it_was_added():
    assert RECORDINGS == {
        folder.name: hashlib.sha256((folder / "recording.tar.xz").read_bytes()).hexdigest()
        for folder in FIXTURES.iterdir()}


def test_no_commit_has_changed_a_recording_together_with_its_hash():
    if run("git", "-C", ROOT, "merge-base", "--is-ancestor", RELEASE_0_2_0, "HEAD")[0]:
        pytest.skip("the checkout has no history")
    assert not require(
        "git", "-C", ROOT, "log", "--format=%h", "--name-only", "--no-renames", "--diff-filter=MDT",
        f"{RELEASE_0_2_0}..HEAD", "--", f"{FIXTURES}/*/recording.tar.xz")
