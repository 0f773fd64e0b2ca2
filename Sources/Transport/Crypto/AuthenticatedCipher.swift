import COpenSSL

/// AES-256-GCM encryption with a fixed key. The key schedule is computed once, and encrypting or
/// decrypting a message does not allocate.
package final class AuthenticatedCipher {
    package static let nonceSize = 12
    package static let tagSize = 16

    private let encryptContext: OpaquePointer
    private let decryptContext: OpaquePointer

    package init(_ key: GrepvineSecretKey) {
        guard let encryptContext = grepvine_gcm_create(key.bytes, 1),
            let decryptContext = grepvine_gcm_create(key.bytes, 0)
        else { preconditionFailure("AES-256-GCM is not available") }
        self.encryptContext = encryptContext
        self.decryptContext = decryptContext
    }

    deinit {
        grepvine_gcm_free(encryptContext)
        grepvine_gcm_free(decryptContext)
    }

    /// Encrypts `message` in place. The layout is `associatedLength` bytes of associated data
    /// (authenticated but not encrypted) that end with the nonce, then the plaintext, then space
    /// for the tag. A nonce must never be reused with the same key.
    package func encrypt(_ message: inout [UInt8], associatedLength: Int) {
        let code = message.withUnsafeMutableBufferPointer { bytes in
            guard let base = bytes.baseAddress, Self.isValidLayout(bytes.count, associatedLength)
            else {
                return Int32(0)
            }
            let end = bytes.count - Self.tagSize
            return grepvine_gcm_encrypt(
                encryptContext, base + associatedLength - Self.nonceSize, base,
                Int32(associatedLength), base + associatedLength,
                Int32(end - associatedLength), base + end)
        }
        precondition(
            code == 1,
            "cannot encrypt a message of \(message.count) bytes with \(associatedLength) bytes of"
                + " associated data")
    }

    /// Decrypts `message` in place. Returns false if authentication fails, in which case the body's
    /// contents are undefined.
    package func decrypt(_ message: inout [UInt8], associatedLength: Int) -> Bool {
        message.withUnsafeMutableBufferPointer { bytes in
            guard let base = bytes.baseAddress, Self.isValidLayout(bytes.count, associatedLength)
            else {
                return false
            }
            let end = bytes.count - Self.tagSize
            return grepvine_gcm_decrypt(
                decryptContext, base + associatedLength - Self.nonceSize, base,
                Int32(associatedLength), base + associatedLength,
                Int32(end - associatedLength), base + end) == 1
        }
    }

    private static func isValidLayout(_ count: Int, _ associatedLength: Int) -> Bool {
        associatedLength >= nonceSize && count - associatedLength >= tagSize && count <= 1 << 20
    }
}
