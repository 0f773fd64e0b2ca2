import COpenSSL
import Glibc
import GrepvineTransport

/// A certificate and its private key, both in PEM format.
package struct CertifiedKey: Hashable, Sendable {
    package var certificate: String
    package var key: String
}

/// The reason why a certificate could not be issued, read or written.
package struct CertificateError: Error, Hashable, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// A certificate authority that issues X.509 certificates for P-256 keys, using OpenSSL.
///
/// The certificates carry the extensions that strict verifiers require (RFC 5280 §4.2): basic
/// constraints, key usage, and subject and authority key identifiers.
package struct CertificateAuthority: Sendable {
    package static let defaultLifetime = Duration.seconds(365 * 86_400)
    /// Certificates are valid from this long before they are issued, to allow for clock skew.
    private static let backdating: Int64 = 3600

    package let root: CertifiedKey

    /// Creates an authority with a new key and a self-signed certificate.
    package init(lifetime: Duration = defaultLifetime * 10) throws(CertificateError) {
        let key = try Self.privateKey(nil)
        defer { EVP_PKEY_free(key) }
        // Distinct names let a trust store hold two authorities while one replaces the other.
        root = try Self.sign(
            "Grepvine CA \(GrepvineSecretKey.random().id)", key: key, lifetime: lifetime,
            issuer: nil,
            issuerKey: key,
            extensions: [
                ("basicConstraints", "critical,CA:TRUE,pathlen:0"),
                ("keyUsage", "critical,keyCertSign,cRLSign"),
            ])
    }

    /// Uses an existing authority. Its certificate and key are checked when it issues.
    package init(root: CertifiedKey) { self.root = root }

    /// Issues a certificate whose subject has the common name `name`.
    ///
    /// - Parameters:
    ///   - hosts: DNS names and IP addresses. With hosts the certificate is valid for TLS servers
    ///     and clients, without them for clients only.
    ///   - lifetime: The time until the certificate expires; negative for one that has expired.
    ///   - existingKey: The private key to certify, in PEM format; nil to generate one.
    package func issue(
        _ name: String, hosts: [String] = [], lifetime: Duration = defaultLifetime,
        key existingKey: String? = nil
    ) throws(CertificateError) -> CertifiedKey {
        var extensions = [
            ("basicConstraints", "critical,CA:FALSE"), ("keyUsage", "critical,digitalSignature"),
            ("extendedKeyUsage", hosts.isEmpty ? "clientAuth" : "serverAuth,clientAuth"),
        ]
        if !hosts.isEmpty {
            let names = try hosts.map(Self.alternativeName)
            extensions.append(("subjectAltName", names.joined(separator: ",")))
        }
        let issuer = try Self.certificate(root.certificate)
        defer { X509_free(issuer) }
        try Self.require(
            X509_cmp_current_time(X509_getm_notBefore(issuer)) < 0
                && X509_cmp_current_time(X509_getm_notAfter(issuer)) > 0,
            "the CA has expired or is not valid yet; check the clock, or create a new CA with"
                + " `grepvine certs create`")
        let issuerKey = try Self.privateKey(root.key)
        defer { EVP_PKEY_free(issuerKey) }
        try Self.require(
            X509_check_private_key(issuer, issuerKey) == 1,
            "the CA's key does not match its certificate")
        let key = try Self.privateKey(existingKey)
        defer { EVP_PKEY_free(key) }
        return try Self.sign(
            name, key: key, lifetime: lifetime, issuer: issuer, issuerKey: issuerKey,
            extensions: extensions)
    }

    /// Returns whether the authority expires more than an hour before a new certificate would.
    package func expires(within lifetime: Duration) throws(CertificateError) -> Bool {
        let issuer = try Self.certificate(root.certificate)
        defer { X509_free(issuer) }
        var end: time_t = Glibc.time(nil) + Int(lifetime.components.seconds - Self.backdating)
        return X509_cmp_time(X509_getm_notAfter(issuer), &end) < 0
    }

    /// Returns the DNS names and IP addresses for which a PEM certificate is valid.
    package static func hosts(of pem: String) throws(CertificateError) -> [String] {
        let certificate = try certificate(pem)
        defer { X509_free(certificate) }
        let lines = try text {
            grepvine_certificate_hosts(certificate, $0)
            return 1
        }
        return lines.split(separator: "\n").map(String.init)
    }

    /// Creates and signs a certificate. It is self-signed if `issuer` is nil.
    private static func sign(
        _ name: String, key: OpaquePointer, lifetime: Duration, issuer: OpaquePointer?,
        issuerKey: OpaquePointer, extensions: [(String, String)]
    ) throws(CertificateError) -> CertifiedKey {
        guard let certificate = X509_new() else { throw CertificateError("out of memory") }
        defer { X509_free(certificate) }
        let issuer = issuer ?? certificate
        try require(
            !name.utf8.contains(0)
                && X509_NAME_add_entry_by_txt(
                    X509_get_subject_name(certificate), "CN", MBSTRING_FLAG, name, -1, -1, 0) == 1,
            "the name in a certificate must have 1 to 64 characters")
        let end = lifetime.components.seconds
        let identifiers = [("subjectKeyIdentifier", "hash"), ("authorityKeyIdentifier", "keyid")]
        try require(
            X509_set_version(certificate, Int(X509_VERSION_3)) == 1
                && grepvine_certificate_number(certificate) == 1
                && X509_set_issuer_name(certificate, X509_get_subject_name(issuer)) == 1
                && X509_gmtime_adj(X509_getm_notBefore(certificate), Int(min(end, 0) - backdating))
                    != nil
                && X509_gmtime_adj(X509_getm_notAfter(certificate), Int(end)) != nil
                && X509_set_pubkey(certificate, key) == 1
                && (extensions + identifiers).allSatisfy {
                    grepvine_certificate_extend(certificate, issuer, $0, $1) == 1
                }
                && X509_sign(certificate, issuerKey, EVP_sha256()) > 0,
            "OpenSSL could not issue the certificate for `\(name)`")
        return CertifiedKey(
            certificate: try text { PEM_write_bio_X509($0, certificate) },
            key: try text { PEM_write_bio_PrivateKey($0, key, nil, nil, 0, nil, nil) })
    }

    /// Formats a host for the `subjectAltName` extension, whose syntax a host must not extend.
    private static func alternativeName(_ host: String) throws(CertificateError) -> String {
        var address = in6_addr()
        if [AF_INET, AF_INET6].contains(where: { inet_pton($0, host, &address) == 1 }) {
            return "IP:\(host)"
        }
        let labels = host.dropFirst(host.hasPrefix("*.") ? 2 : 0)
            .split(separator: ".", omittingEmptySubsequences: false)
        let isValid = labels.allSatisfy { label in
            (1...63).contains(label.count)
                && label.allSatisfy {
                    $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0))
                }
        }
        try require(isValid, "`\(host)` is neither a host name nor an IP address")
        return "DNS:\(host)"
    }

    /// Parses a certificate. The caller frees it.
    private static func certificate(_ pem: String) throws(CertificateError) -> OpaquePointer {
        try parse(pem, "not a certificate in PEM format") { PEM_read_bio_X509($0, nil, nil, nil) }
    }

    /// Parses a private key, or generates one if `pem` is nil. The caller frees it.
    private static func privateKey(_ pem: String?) throws(CertificateError) -> OpaquePointer {
        guard let pem else {
            guard let key = grepvine_generate_p256() else {
                throw CertificateError("OpenSSL could not generate a key")
            }
            return key
        }
        return try parse(pem, "not an unencrypted private key in PEM format") {
            PEM_read_bio_PrivateKey($0, nil, { _, _, _, _ in -1 }, nil)
        }
    }

    private static func parse(
        _ pem: String, _ problem: String, _ read: (OpaquePointer) -> OpaquePointer?
    ) throws(CertificateError) -> OpaquePointer {
        let object = pem.withCString { text -> OpaquePointer? in
            guard let input = BIO_new_mem_buf(text, -1) else { return nil }
            defer { BIO_free(input) }
            return read(input)
        }
        ERR_clear_error()
        guard let object else { throw CertificateError(problem) }
        return object
    }

    /// Returns what `write` writes to a memory buffer.
    private static func text(_ write: (OpaquePointer) -> Int32) throws(CertificateError) -> String {
        guard let output = BIO_new(BIO_s_mem()) else { throw CertificateError("out of memory") }
        defer { BIO_free(output) }
        try require(write(output) == 1, "OpenSSL could not encode a certificate or key")
        var bytes = [UInt8](repeating: 0, count: BIO_ctrl_pending(output))
        BIO_read(output, &bytes, Int32(bytes.count))
        return String(decoding: bytes, as: UTF8.self)
    }

    private static func require(_ condition: Bool, _ problem: @autoclosure () -> String)
        throws(CertificateError)
    {
        guard !condition else { return }
        // An error that stays queued would be attributed to this thread's next TLS call.
        ERR_clear_error()
        throw CertificateError(problem())
    }
}
