"""What a node's TLS takes from the system's policy, and tells its clients."""

import os
import pathlib
import socket
import ssl

import pytest

from harness import HOST, Node, run


def negotiate(node: Node, version: ssl.TLSVersion) -> str | None:
    """Returns the cipher that a client of one version gets, if any."""
    context = ssl.create_default_context(cafile="certs/ca.pem")
    context.minimum_version = context.maximum_version = version
    try:
        with socket.create_connection((HOST, node.resp)) as plain:
            with context.wrap_socket(plain, server_hostname="localhost") as secure:
                return secure.cipher()[0]
    except ssl.SSLError:
        return None


@pytest.mark.parametrize("policy, old, new", [
    ("MinProtocol = TLSv1", "ECDHE-ECDSA-AES128-GCM-SHA256", "TLS_AES_128_GCM_SHA256"),
    ("MinProtocol = TLSv1.3\nCiphersuites = TLS_AES_256_GCM_SHA384", None,
     "TLS_AES_256_GCM_SHA384"),
    ("MaxProtocol = TLSv1.2\nCipherString = CHACHA20", "ECDHE-ECDSA-CHACHA20-POLY1305", None),
    ("CipherString = ECDHE-ECDSA-AES256-SHA384", None, "TLS_AES_128_GCM_SHA256")])
def test_tls_allows_only_what_the_system_allows_too(
        new_cluster, certs, policy: str, old: str | None, new: str | None) -> None:
    path = pathlib.Path("openssl.cnf").resolve()
    path.write_text(
        f"openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]\n{policy}\n")
    [node] = new_cluster(tls_dir=certs).start(1, env=os.environ | {"OPENSSL_CONF": str(path)})
    assert negotiate(node, ssl.TLSVersion.TLSv1_2) == old
    assert negotiate(node, ssl.TLSVersion.TLSv1_3) == new


@pytest.mark.debian("openssl")
def test_a_node_names_its_authority_to_tls_clients(new_cluster, certs) -> None:
    [node] = new_cluster(tls_dir=certs).start(1)
    _, output = run("openssl", "s_client", "-connect", f"{HOST}:{node.resp}")
    assert "Grepvine CA" in output.split("client certificate CA names\n")[1].splitlines()[0]
