import COpenSSL
package import GrepvineDistCore

/// The work on credentials that a node leaves to a worker thread, because it is slow or needs
/// randomness.
package struct CredentialTask: Sendable {
    /// The SHA-256 of a password, and the salt to hash it with; nil for a new salt.
    package struct Input: Hashable, Sendable {
        package let digest: [UInt8]
        package let salt: [UInt8]?

        package init(digest: [UInt8], salt: [UInt8]?) {
            self.digest = digest
            self.salt = salt
        }
    }

    /// The hashes of a task's inputs, in their order, and random bytes for a token.
    package struct Result: Sendable {
        package let id: UInt64
        /// Nil if there was no memory for a hash.
        package let hashes: [PasswordHash]?
        package let randomBytes: [UInt8]
    }

    package let id: UInt64
    package let inputs: [Input]

    /// The reply to a request whose task has no hashes.
    package static let shortage: GrepvineError = .notApplied(
        .overloaded, "the system refused the memory for checking a password; retry later")

    package init(id: UInt64, inputs: [Input]) {
        self.id = id
        self.inputs = inputs
    }

    /// Hashes each input with scrypt (RFC 7914; N = 2^14, r = 8, p = 1), which takes 16 MiB and
    /// some tens of milliseconds.
    package func run() -> Result {
        let hashes: [PasswordHash] = inputs.compactMap { input in
            let salt = input.salt ?? Array(GrepvineSecretKey.random().bytes.prefix(16))
            var hash = [UInt8](repeating: 0, count: 32)
            let digest = input.digest.map { CChar(truncatingIfNeeded: $0) }
            let status = EVP_PBE_scrypt(
                digest, digest.count, salt, salt.count, 1 << 14, 8, 1, 32 << 20, &hash, 32)
            guard status == 1 else {
                ERR_clear_error()
                return nil
            }
            return PasswordHash(salt: salt, hash: hash)
        }
        return Result(
            id: id, hashes: hashes.count == inputs.count ? hashes : nil,
            randomBytes: GrepvineSecretKey.random().bytes + GrepvineSecretKey.random().bytes)
    }
}

/// SHA-256, by OpenSSL.
package enum SHA256 {
    package static func digest(of bytes: [UInt8]) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: 32)
        precondition(grepvine_sha256(bytes, bytes.count, &digest) == 1, "SHA-256 is not available")
        return digest
    }
}
