"""The flags, settings, metrics, HTTP routes and JSON members of every release."""

from .observations import FIXTURES, names
from .stability import stable

# The last words of promised names that the changelog withdraws.
WITHDRAWN = {
    "--witnesses", "--witnesses=on", "--witnesses=off", "witnesses", "GREPVINE_WITNESSES",
    "grepvine_witnessed_bytes", ".members.witnesses", ".members.witnessed_bytes",
    ".single_copy_keys", ".single_copy_bytes"}
# 0.2.0 also promised these, which the recorder's cluster lacks because it has no certificates.
TLS_METRICS = {
    "metric gauge grepvine_tls_certificate_expiry_time_seconds",
    "metric gauge grepvine_tls_files_usable", "metric counter grepvine_tls_failures_total"}


def promised(release):
    recorded = set()
    for line in (FIXTURES / release.name / "names.txt").read_text().splitlines():
        group, members = line.split(": ")
        recorded.update(f"{group} {member}" for member in set(members.split()) - WITHDRAWN)
    assert "flag serve --port" in recorded
    return recorded


def test_no_name_has_disappeared(release, new_cluster):
    assert sorted(promised(release) - names(new_cluster(persistent=True).start(3)[0])) == []


def test_no_name_has_become_unstable(release):
    expected = promised(release) | TLS_METRICS
    assert sorted(expected - stable(expected)) == []


def test_an_unstable_name_is_not_promised_in_any_spelling():
    assert stable({
        "flag serve --enable-chaos", "setting enable_chaos", "variable serve GREPVINE_HINTS_AGE",
        "metric gauge grepvine_searches", "metric counter grepvine_frames_total",
        "flag serve --port"}) == {"flag serve --port"}
