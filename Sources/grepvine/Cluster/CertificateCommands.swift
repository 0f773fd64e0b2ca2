import GrepvineServer
import GrepvineTools

/// The commands that issue TLS certificates. They work on files and contact no node.
extension Command {
    static let certsCreate = Command(
        "certs create", arguments: "DIR",
        summary: "Create the certificates and keys of a secure cluster.",
        details: [
            "Writes a certificate authority (ca.pem), a node certificate for all hosts (node.pem)"
                + " and one for each (node-HOST.pem), the administrator's certificate (admin.pem)"
                + " and a gossip key. The key of NAME.pem is NAME-key.pem. No file is overwritten.",
            "A node needs ca.pem, node.pem, node-key.pem and gossip.key in its --tls-dir. Keep"
                + " ca-key.pem off the nodes, because it can sign any certificate.",
        ]
    ) { invocation in
        try invocation.writeCertificates { directory, lifetime in
            try directory.create(hosts: invocation.values[.hosts], lifetime: lifetime)
        }
    }

    static let certsClient = Command(
        "certs client", arguments: "DIR NAME",
        summary: "Issue a client certificate that logs in as the user NAME.",
        details: [
            "Writes client-NAME.pem and client-NAME-key.pem, signed by the certificate authority"
                + " in DIR. The certificate has the permissions of the user, and none while the"
                + " user does not exist."
        ]
    ) { invocation in
        guard let name = invocation.arguments[1].text else {
            throw CommandError("the user name must be UTF-8")
        }
        return try invocation.writeCertificates { directory, lifetime in
            try directory.addClient(name, lifetime: lifetime)
        }
    }

    static let certsRenew = Command(
        "certs renew", arguments: "DIR",
        summary: "Issue new node and administrator certificates from the same authority.",
        details: [
            "Replaces each certificate atomically and keeps its key; delete a key file first to"
                + " get a new key. Running nodes load the new files without a restart.",
            "--hosts adds to the hosts of node.pem; delete that file first to replace them.",
        ]
    ) { invocation in
        let hosts = invocation.values[.hosts]
        return try invocation.writeCertificates { directory, lifetime in
            try directory.renew(hosts: hosts, lifetime: lifetime)
        }
    }
}

extension Invocation {
    /// Calls `write` with the directory and lifetime given, and prints the files that it names.
    fileprivate func writeCertificates(
        _ write: (CertificateDirectory, Duration) throws -> [String]
    ) throws -> ExitCode {
        guard let path = arguments[0].text else {
            throw CommandError("the directory name must be UTF-8")
        }
        let directory = CertificateDirectory(path)
        let lifetime = values[.expires]
        for name in try write(directory, lifetime) {
            console.output.write("\(path)/\(name)\n")
        }
        if try directory.authority().expires(within: lifetime) {
            console.warn(
                "warning: the CA expires before these certificates, which are"
                    + " refused from then on")
        }
        return .success
    }
}
