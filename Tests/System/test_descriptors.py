"""Standard input and output of commands, as shells and other programs provide them."""

import socket
import subprocess

import pytest

from harness import BINARY, require, run


@pytest.fixture
def node(new_cluster, monkeypatch):
    [started] = new_cluster().start(1)
    monkeypatch.setenv("GREPVINE_SERVER", started.address)
    return started


def shell(script):
    return "bash", "-c", f'grepvine() {{ "$0" "$@"; }}; {script}', BINARY


def test_a_dash_is_descriptor_0_whatever_that_is(node):
    ours, theirs = socket.socketpair()
    with ours:
        ours.sendall(b"hello")
    with theirs:
        subprocess.run([BINARY, "set", "k", "-"], stdin=theirs, check=True, timeout=60)
    assert node.require("get", "k") == "hello"

    require(*shell(r"printf 'header\nbody' > f; { read -r _; grepvine set k -; } < f"))
    assert node.require("get", "k") == "body"

    for script in ["grepvine set k - <&-", "echo {} | grepvine set k - --config -"]:
        code, output = run(*shell(script))
        assert (code, "standard input" in output) == (2, True), output
    assert node.require("get", "k") == "body"


def test_an_export_to_a_descriptor_keeps_the_file_behind_it(node, tmp_path):
    node.require("set", "k", "v")
    line = node.require("export")
    require(*shell("ln -s /dev/stdout link"))
    for target in ["/dev/stdout >>", "/dev/fd/1 >>", "link >>", "/dev/fd/3 3>>"]:
        require(*shell(f"echo first > f; grepvine export {target} f"))
        assert (tmp_path / "f").read_text() == "first\n" + line, target


def test_a_password_can_come_from_a_pipe(node):
    require(*shell("echo horse | grepvine user add ann --role admin"))
    login = "--user ann --password-file"
    for script in [f"grepvine del --prefix k {login} <(echo horse)",
                   f"echo horse | grepvine del --prefix k {login} -"]:
        node.require("set", "k", "v")
        require(*shell(f"{script} --yes"))
        assert node.run("get", "k")[0] == 1
