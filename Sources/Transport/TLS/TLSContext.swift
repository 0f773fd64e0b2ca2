import COpenSSL

/// Loaded certificates and protocol settings, for both accepted and outbound connections.
package final class TLSContext: @unchecked Sendable {
    // Sendable: the context is not changed after `init`, and OpenSSL lets threads share one.
    let pointer: OpaquePointer
    package let configuration: GrepvineTLSConfiguration

    /// Reads the files, and checks that the key belongs to the certificate.
    package init(_ configuration: GrepvineTLSConfiguration) throws(TLSError) {
        guard let pointer = grepvine_tls_context_create() else {
            throw TLSError(file: configuration.caFile, reason: TLSError.takeReason())
        }
        self.pointer = pointer
        self.configuration = configuration
        try Self.load(configuration.caFile, as: "a CA certificate") {
            grepvine_tls_trust(pointer, $0)
        }
        switch (configuration.certificateFile, configuration.keyFile) {
        case (nil, nil): break
        case (let file?, nil): throw TLSError(file: file, reason: "no key file is given for it")
        case (nil, let file?): throw TLSError(file: file, reason: "no certificate is given for it")
        case (let certificate?, let key?):
            try Self.load(certificate, as: "a certificate") {
                grepvine_tls_use_chain(pointer, $0)
            }
            try Self.load(key, as: "the unencrypted key of \(certificate)") {
                grepvine_tls_use_key(pointer, $0)
            }
        }
    }

    deinit { SSL_CTX_free(pointer) }

    private static func load(
        _ file: String, as kind: String, _ body: (OpaquePointer) -> Int32
    ) throws(TLSError) {
        // The final line feed gives an empty file an address.
        let text = try PEMFile.read(file) + [UInt8(ascii: "\n")]
        let result: Int32 = text.withUnsafeBytes {
            guard let input = BIO_new_mem_buf($0.baseAddress, Int32($0.count)) else { return 0 }
            defer { BIO_free(input) }
            return body(input)
        }
        guard result == 1 else {
            let reason = ERR_peek_error() == 0 ? "none found" : TLSError.takeReason()
            throw TLSError(file: file, reason: "not usable as \(kind) in PEM format (\(reason))")
        }
        ERR_clear_error()
    }

    /// Checks that other nodes with the same CA would accept this certificate as a node's, in both
    /// directions.
    ///
    /// - Returns: When the first certificate of its chain expires, in seconds since 1970.
    package func verifyAsNode(named name: String) throws(TLSError) -> Int64 {
        guard let file = configuration.certificateFile else {
            throw TLSError(
                file: configuration.caFile, reason: "a node also needs a certificate and a key")
        }
        var expiry = Int64.max
        for purpose in [X509_PURPOSE_SSL_SERVER, X509_PURPOSE_SSL_CLIENT] {
            let result = grepvine_tls_verify_own(pointer, purpose, &expiry)
            guard result != X509_V_OK else { continue }
            ERR_clear_error()
            let reason = String(cString: X509_verify_cert_error_string(Int(result)))
            let role = purpose == X509_PURPOSE_SSL_SERVER ? "server" : "client"
            throw TLSError(
                file: file,
                reason: "not a valid \(role) certificate under \(configuration.caFile): \(reason)")
        }
        let found = certificateName
        guard found == name else {
            throw TLSError(
                file: file,
                reason: "its common name is \"\(found ?? "")\", but that of a node must be"
                    + " \"\(name)\" (--tls-node-name)")
        }
        return expiry
    }

    /// The common name of this certificate; nil if there is none.
    package var certificateName: String? { Self.commonName(of: SSL_CTX_get0_certificate(pointer)) }

    /// Whether this certificate is valid for `host`, a DNS name or an IP address.
    package func covers(host: String) -> Bool {
        guard let certificate = SSL_CTX_get0_certificate(pointer) else { return false }
        let host = host.last == "." ? String(host.dropLast()) : host
        let flags = UInt32(X509_CHECK_FLAG_NEVER_CHECK_SUBJECT)
        return X509_check_ip_asc(certificate, host, 0) == 1
            || X509_check_host(certificate, host, 0, flags, nil) == 1
    }

    /// Returns the subject's common name, or nil unless there is exactly one.
    static func commonName(of certificate: OpaquePointer?) -> String? {
        guard let certificate else { return nil }
        var name = [UInt8](repeating: 0, count: 256)
        let length = Int(grepvine_tls_common_name(certificate, &name, 256))
        return length > 0 ? String(validating: name[..<length], as: UTF8.self) : nil
    }
}
