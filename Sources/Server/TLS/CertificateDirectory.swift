import Glibc
import GrepvineDistCore
import GrepvineTransport

/// A directory with a cluster's certificate authority, certificates and gossip key, laid out as
/// `--tls-dir` expects. The certificate `NAME.pem` has its key in `NAME-key.pem`.
package struct CertificateDirectory: Sendable {
    /// The names under which a node is reached from its own machine. Every node certificate has
    /// them, because some clients replace `localhost` by an address before they verify it.
    package static let loopbackHosts = ["localhost", "127.0.0.1", "::1"]

    private struct File {
        let name: String
        let text: String
        let isSecret: Bool
    }

    package let path: String

    package init(_ path: String) { self.path = path }

    /// Writes a new authority, node certificates, the administrator's certificate and a gossip key,
    /// and returns the names of the files. Nothing is written if one of them exists.
    @discardableResult
    package func create(
        hosts: [String] = [], lifetime: Duration = CertificateAuthority.defaultLifetime
    ) throws(CertificateError) -> [String] {
        let authority = try CertificateAuthority(
            lifetime: max(lifetime, CertificateAuthority.defaultLifetime * 10))
        var files = Self.files("ca", authority.root)
        for (stem, name, hosts) in try Self.subjects(hosts) {
            files += Self.files(stem, try authority.issue(name, hosts: hosts, lifetime: lifetime))
        }
        let text = GrepvineSecretKey.random().bytes.base64 + "\n"
        files.append(File(name: "gossip.key", text: text, isSecret: true))
        guard mkdir(path, 0o700) == 0 || errno == EEXIST else { throw Self.failure(path) }
        return try add(files)
    }

    /// Issues a client certificate for a user and returns the names of the new files.
    @discardableResult
    package func addClient(
        _ name: String, lifetime: Duration = CertificateAuthority.defaultLifetime
    ) throws(CertificateError) -> [String] {
        guard name != "node" else {
            throw CertificateError("the name `node` is reserved for the members of the cluster")
        }
        guard !name.contains("/") else {
            throw CertificateError("`\(name)` cannot be part of a file name")
        }
        return try add(Self.files("client-\(name)", authority().issue(name, lifetime: lifetime)))
    }

    /// Issues the node and administrator certificates again, and returns the names of the files
    /// written. Existing keys are kept, so a reader never sees a certificate without its key.
    ///
    /// - Parameter added: The hosts to certify in addition to those of the current `node.pem`.
    @discardableResult
    package func renew(
        hosts added: [String] = [], lifetime: Duration = CertificateAuthority.defaultLifetime
    ) throws(CertificateError) -> [String] {
        let authority = try authority()
        var hosts = added
        if added.isEmpty || exists("node.pem") {
            hosts += try CertificateAuthority.hosts(of: read("node.pem"))
        }
        var files: [File] = []
        for (stem, name, hosts) in try Self.subjects(hosts) {
            let key = exists("\(stem)-key.pem") ? try read("\(stem)-key.pem") : nil
            let issued = try authority.issue(name, hosts: hosts, lifetime: lifetime, key: key)
            files += Self.files(stem, issued).filter { key == nil || !$0.isSecret }
        }
        for file in files { try replace(file) }
        return files.map(\.name)
    }

    package func authority() throws(CertificateError) -> CertificateAuthority {
        CertificateAuthority(
            root: CertifiedKey(certificate: try read("ca.pem"), key: try read("ca-key.pem")))
    }

    /// Writes `STEM.pem` and `STEM-key.pem`, replacing each atomically if it exists.
    package func write(_ issued: CertifiedKey, as stem: String) throws(CertificateError) {
        for file in Self.files(stem, issued) { try replace(file) }
    }

    package func remove() {
        guard let names = try? DurableFile.names(in: path) else { return }
        for name in names { unlink("\(path)/\(name)") }
        rmdir(path)
    }

    /// Lists a cluster's certificates: one for all hosts, one for each, and the administrator's.
    private static func subjects(_ given: [String]) throws(CertificateError)
        -> [(stem: String, name: String, hosts: [String])]
    {
        var seen = Set(loopbackHosts)
        let hosts = given.filter { seen.insert($0).inserted }
        if let host = hosts.first(where: { "node-\($0)".hasSuffix("-key") }) {
            throw CertificateError(
                "the certificate of the host `\(host)` would be named like a key")
        }
        return [("node", "node", hosts + loopbackHosts)]
            + hosts.filter { !$0.hasPrefix("*") }.map {
                ("node-\($0)", "node", [$0] + loopbackHosts)
            }
            + [("admin", "admin", [])]
    }

    private static func files(_ stem: String, _ issued: CertifiedKey) -> [File] {
        [
            File(name: "\(stem)-key.pem", text: issued.key, isSecret: true),
            File(name: "\(stem).pem", text: issued.certificate, isSecret: false),
        ]
    }

    private func exists(_ name: String) -> Bool {
        var status = stat()
        return lstat("\(path)/\(name)", &status) == 0
    }

    private func add(_ files: [File]) throws(CertificateError) -> [String] {
        if let file = files.first(where: { exists($0.name) }) {
            throw CertificateError("\(path)/\(file.name) already exists; nothing was written")
        }
        for file in files { try Self.create(file, at: "\(path)/\(file.name)") }
        return files.map(\.name)
    }

    private func replace(_ file: File) throws(CertificateError) {
        let temporary = "\(path)/.\(file.name).new"
        unlink(temporary)
        try Self.create(file, at: temporary)
        guard rename(temporary, "\(path)/\(file.name)") == 0 else {
            throw Self.failure("\(path)/\(file.name)")
        }
    }

    private static func create(_ file: File, at path: String) throws(CertificateError) {
        let descriptor = open(
            path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, file.isSecret ? 0o600 : 0o644)
        guard descriptor >= 0 else { throw failure(path) }
        defer { close(descriptor) }
        guard DurableFile.write(Array(file.text.utf8), to: descriptor), fsync(descriptor) == 0
        else {
            throw failure(path)
        }
    }

    private func read(_ name: String) throws(CertificateError) -> String {
        do { return String(decoding: try PEMFile.read("\(path)/\(name)"), as: UTF8.self) } catch {
            throw CertificateError(error.description)
        }
    }

    private static func failure(_ path: String) -> CertificateError {
        CertificateError("\(path): \(String(cString: strerror(errno)).lowercased())")
    }
}
