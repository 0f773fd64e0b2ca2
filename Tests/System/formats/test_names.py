"""The flags, settings, metrics, HTTP routes and JSON members of every release."""

from .observations import FIXTURES, names


def test_no_name_has_disappeared(release, new_cluster):
    recorded = set()
    for line in (FIXTURES / release.name / "names.txt").read_text().splitlines():
        group, members = line.split(": ")
        recorded.update(f"{group} {member}" for member in members.split())
    assert "flag serve --port" in recorded
    assert sorted(recorded - names(new_cluster(persistent=True).start(3)[0])) == []
