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
        EVP_CIPHER_CTX_free(encryptContext)
        EVP_CIPHER_CTX_free(decryptContext)
    }

    /// Encrypts `message` in place. The layout is `associatedLength` bytes of associated data
    /// (authenticated but not encrypted) that end with the nonce, then the plaintext, then space
    /// for the tag. A nonce must never be reused with the same key.
    package func encrypt(_ message: inout [UInt8], associatedLength: Int) {
        let isEncrypted = transform(&message, associatedLength, encrypts: true)
        precondition(
            isEncrypted,
            "cannot encrypt a message of \(message.count) bytes with \(associatedLength) bytes of"
                + " associated data")
    }

    /// Decrypts `message` in place. Returns false if authentication fails, in which case the body's
    /// contents are undefined.
    package func decrypt(_ message: inout [UInt8], associatedLength: Int) -> Bool {
        transform(&message, associatedLength, encrypts: false)
    }

    private func transform(_ message: inout [UInt8], _ associatedLength: Int, encrypts: Bool)
        -> Bool
    {
        message.withUnsafeMutableBufferPointer { bytes -> Bool in
            let length = bytes.count - associatedLength - Self.tagSize
            guard let base = bytes.baseAddress, associatedLength >= Self.nonceSize, length >= 0,
                bytes.count <= 1 << 20
            else { return false }
            let body = base + associatedLength
            let nonce = body - Self.nonceSize
            let tag = body + length
            let start = Int32(associatedLength)
            let count = Int32(length)
            let code =
                encrypts
                ? grepvine_gcm_encrypt(encryptContext, nonce, base, start, body, count, tag)
                : grepvine_gcm_decrypt(decryptContext, nonce, base, start, body, count, tag)
            return code == 1
        }
    }
}
