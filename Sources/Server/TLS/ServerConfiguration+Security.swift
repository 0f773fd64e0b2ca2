import GrepvineDistCore
import GrepvineNodeCore
import GrepvineTransport

/// The checks of the security settings, which run before any port is opened.
extension GrepvineServerConfiguration {
    var requiresTLS: Bool { tls != nil && (tlsMode ?? .require) == .require }
    var authenticatesClients: Bool { requiresAuthentication ?? requiresTLS }
    private var useDirectory: String { term("pass --tls-dir DIR", "set tlsDirectory") }

    /// Reads the certificates, if any are configured.
    ///
    /// - Throws: An error if a file is unusable, or if the node would be open to the network.
    func loadCertificates() throws -> NodeCertificates? {
        if let tlsMode, tls == nil {
            throw GrepvineError.notApplied(
                .badRequest,
                "\(term("--tls", "tlsMode")) \(tlsMode.rawValue) needs certificates; create them"
                    + " with `grepvine certs create DIR --hosts HOST,...` and \(useDirectory)")
        }
        let certificates = try tls.map { try NodeCertificates($0, self) }
        if !allowsInsecure, let missing = try missingProtection() {
            throw GrepvineError.notApplied(
                .badRequest,
                "refusing to listen on \(listenHost) without \(missing). Create certificates and"
                    + " a gossip key with `grepvine certs create DIR --hosts HOST,...` and"
                    + " \(useDirectory), or \(term("pass --insecure", "set allowsInsecure")) if"
                    + " everyone on the network is trusted")
        }
        return certificates
    }

    /// Names the protections that are off although the node listens beyond loopback; nil if none.
    func missingProtection() throws -> String? {
        let addresses = try Resolver.resolve(GrepvineAddress(host: listenHost, port: port))
        guard addresses.contains(where: { !$0.address.isLoopback }) else { return nil }
        var missing: [String] = []
        if !requiresTLS {
            missing.append(tls == nil ? "TLS" : term("--tls require", "tlsMode require"))
        }
        if !authenticatesClients { missing.append("authentication") }
        let keyring = dataDirectory.map { KeyringFile(directory: $0, fsync: fsync) }
        if try (gossipEncryption ?? .require) != .require
            || gossipKeys.isEmpty && keyring?.read() == nil
        {
            missing.append("encrypted gossip")
        }
        guard let last = missing.popLast() else { return nil }
        return missing.isEmpty ? last : missing.joined(separator: ", ") + " and " + last
    }
}
