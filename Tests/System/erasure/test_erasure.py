"""Runs the commands of docs/guides/erasure.md on what Django, Rails, Celery and Sidekiq store."""

import pathlib
import re
import shlex
import sys

import pytest

from harness import HOST, ROOT, call, require, wait_until

HERE = pathlib.Path(__file__).parent
ADA, BOB = (17, "ada@example.org"), (18, "bob@example.org")

pytestmark = [
    pytest.mark.slow, pytest.mark.pypi("erasure"),
    pytest.mark.debian("ruby", "ruby-activesupport", "ruby-redis", "ruby-sidekiq")]


def shops(action, customer):
    """Returns the outputs of the Django and the Rails application."""
    return [require(interpreter, HERE / script, action, *customer).strip()
            for interpreter, script in [(sys.executable, "shop.py"), ("ruby", "shop.rb")]]


def guide_commands():
    guide = (ROOT / "docs/guides/erasure.md").read_text()
    return map(shlex.split, re.findall(r"^    grepvine (.*)", guide, re.M))


def test_the_guide_erases_one_customer_and_keeps_the_other(new_cluster, spawn, monkeypatch):
    find, find_keys, show, delete, delete_keys, list_unreadable, delete_unreadable, *_ = (
        guide_commands())
    first, second, _ = new_cluster().start(3)
    monkeypatch.setenv("CACHE_URL", f"redis://{HOST}:{first.resp}")
    for customer in ADA, BOB:
        shops("write", customer)
    assert shops("read", ADA) == ["4", "2"]

    assert second.require(*find, "--raw").split() == [":1:profile:17", "users/17"]
    code, output = second.run(*find)
    assert (code, output.split()[:5]) == (
        3, [":1:profile:17", ":1:receipt:17", "celery", "users/17", "views/orders/17"])
    assert second.require(*find_keys).split() == [":1:logins:ada@example.org"]
    assert "<p>ada@example.org</p>" in second.require(*show, errors="replace")

    results = ["celery-task-meta-17", "celery-task-meta-18"]
    spawn("worker", sys.executable, "-m", "celery", "--app=shop", "worker", "--pool=solo", cwd=HERE)
    wait_until("the tasks have finished", lambda: call(first.resp, "EXISTS", *results) == 2)
    wait_until("the queue is empty", lambda: not call(first.resp, "EXISTS", "celery", "unacked"))

    assert second.run(*delete, "--yes")[0] == 3
    second.require(*delete_keys, "--yes")
    assert ":1:report:17" in second.run(*list_unreadable)[1]
    second.require(*delete_unreadable)

    assert [second.run(*search)[0] for search in (find, find_keys)] == [1, 1]
    assert [shops("read", customer) for customer in (ADA, BOB)] == [["0", "0"], ["3", "2"]]
    assert [call(first.resp, "EXISTS", key) for key in results] == [0, 1]


def test_the_guide_keeps_the_other_tasks_of_running_workers(new_cluster, spawn, monkeypatch):
    find, find_keys, _, delete, delete_keys, *_ = guide_commands()
    first, second, _ = new_cluster().start(3)
    monkeypatch.setenv("CACHE_URL", f"redis://{HOST}:{first.resp}")
    others = {f"bob{number}@example.org".encode() for number in range(200)}
    addresses = sorted(address.decode() for address in others)
    for position in 150, 175, 200:
        addresses.insert(position, ADA[1])
    spawn("celery", sys.executable, "-m", "celery", "--app=mail", "worker", "--pool=solo", cwd=HERE)
    spawn("sidekiq", "sidekiq", "--require", HERE / "mail.rb", "--concurrency", "2", cwd=HERE)
    # Tasks for tomorrow wait in Celery's hash `unacked` and in Sidekiq's sorted set `schedule`.
    for interpreter, script in (sys.executable, "mail.py"), ("ruby", "mail.rb"):
        require(interpreter, HERE / script, 86400, ADA[1], BOB[1])
        require(interpreter, HERE / script, 0, *addresses)
    require(sys.executable, HERE / "shop.py", "write", 16, ADA[1])

    def sent():
        return [set(call(first.resp, "SMEMBERS", key)) for key in ("sent:celery", "sent:sidekiq")]

    wait_until("both workers run", lambda: all(sent()), timeout=120)
    assert {"celery", "unacked", "queue:default", "schedule"} <= set(second.require(*find).split())
    for command in delete, delete_keys:
        second.require(*command, "--yes")
    assert [second.run(*search)[0] for search in (find, find_keys)] == [1, 1]

    call(first.resp, "SET", "hurry", 1)
    wait_until("every other task has run", lambda: sent() == [others, others], timeout=120)
    wait_until("the queues are empty",
               lambda: not call(first.resp, "EXISTS", "celery", "queue:default"))
    assert sent() == [others, others]
    assert {"unacked", "schedule"} <= set(second.require("grep", "-F", "-l", BOB[1]).split())
