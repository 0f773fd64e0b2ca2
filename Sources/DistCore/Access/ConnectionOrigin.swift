/// What the transport knows about the other end of a connection.
package struct ConnectionOrigin: Hashable, Sendable {
    /// The remote address as `host:port`.
    package var address: String
    package var isEncrypted: Bool
    /// The holder of the verified client certificate; nil if none was presented.
    package var certificate: CertificateIdentity?

    package init(
        address: String, isEncrypted: Bool = false, certificate: CertificateIdentity? = nil
    ) {
        self.address = address
        self.isEncrypted = isEncrypted
        self.certificate = certificate
    }

    /// The address without its port.
    package var host: String {
        address.lastIndex(of: ":").map { String(address[..<$0]) } ?? address
    }
}

/// The holder of a certificate, as named by the common name of its subject.
package enum CertificateIdentity: Hashable, Sendable {
    /// A member of the cluster.
    case node
    case user(String)
}
