import COpenSSL

/// AES-256-GCM encryption with a fixed key. The key schedule is computed once, and encrypting or
/// decrypting a message does not allocate.
package final class AuthenticatedCipher {
    package static let nonceSize = 12
    package static let tagSize = 16

    private let sealing: OpaquePointer
    private let opening: OpaquePointer

    package init(_ key: SecretKey) {
        guard let sealing = grepvine_gcm_create(key.bytes, 1),
            let opening = grepvine_gcm_create(key.bytes, 0)
        else { preconditionFailure("AES-256-GCM is not available") }
        self.sealing = sealing
        self.opening = opening
    }

    deinit {
        grepvine_gcm_free(sealing)
        grepvine_gcm_free(opening)
    }

    /// Encrypts `message` in place. The layout is `associatedLength` bytes of associated data
    /// (authenticated but not encrypted) that end with the nonce, then the plaintext, then space
    /// for the tag. A nonce must never be reused with the same key.
    package func seal(_ message: inout [UInt8], clear: Int) {
        let code = message.withUnsafeMutableBufferPointer { bytes in
            guard let base = bytes.baseAddress, Self.isWhole(bytes.count, clear) else {
                return Int32(0)
            }
            let end = bytes.count - Self.tagSize
            return grepvine_gcm_encrypt(
                sealing, base + clear - Self.nonceSize, base, Int32(clear), base + clear,
                Int32(end - clear), base + end)
        }
        precondition(code == 1, "cannot encrypt a message of \(message.count) bytes with \(clear) bytes of"
            + " associated data")
    }

    /// Decrypts `message` in place. Returns false if authentication fails, in which case the body's
    /// contents are undefined.
    package func open(_ message: inout [UInt8], clear: Int) -> Bool {
        message.withUnsafeMutableBufferPointer { bytes in
            guard let base = bytes.baseAddress, Self.isWhole(bytes.count, clear) else {
                return false
            }
            let end = bytes.count - Self.tagSize
            return grepvine_gcm_decrypt(
                opening, base + clear - Self.nonceSize, base, Int32(clear), base + clear,
                Int32(end - clear), base + end) == 1
        }
    }

    private static func isWhole(_ count: Int, _ clear: Int) -> Bool {
        clear >= nonceSize && count - clear >= tagSize && count <= 1 << 20
    }
}
