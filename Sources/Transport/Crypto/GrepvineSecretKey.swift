import COpenSSL
package import GrepvineDistCore

/// A 32-byte AES-256-GCM key that encrypts gossip between nodes. Its `description` shows only the
/// key ID, never the key bytes.
public struct GrepvineSecretKey: Hashable, Sendable, CustomStringConvertible {
    /// The size of a key in bytes: 32.
    package static let size = 32

    package let bytes: [UInt8]
    package let id: KeyID

    package init?(_ bytes: some Collection<UInt8>) {
        guard bytes.count == Self.size else { return nil }
        self.bytes = Array(bytes)
        id = Self.id(of: self.bytes)
    }

    /// Creates a key from its text form. Returns nil if the text has any other format.
    ///
    /// - Parameter text: 44 characters of padded standard Base64, or 64 hexadecimal digits.
    public init?(text: some StringProtocol) {
        let characters = Array(text.utf8)
        switch characters.count {
        case 44 where characters.last == UInt8(ascii: "="):
            self.init(Base64.decoded(characters) ?? [])
        case 64: self.init([UInt8](hexadecimal: text) ?? [])
        default: return nil
        }
    }

    /// Returns a new key from OpenSSL's cryptographically secure random generator. Stops the
    /// process if the generator fails.
    public static func random() -> GrepvineSecretKey {
        var bytes = [UInt8](repeating: 0, count: size)
        guard RAND_bytes(&bytes, Int32(size)) == 1, let key = GrepvineSecretKey(bytes) else {
            preconditionFailure("the system's random number generator failed")
        }
        return key
    }

    /// The word `key` followed by the key ID. Safe to log.
    public var description: String { "key \(id)" }

    /// Derives the key ID: the first four bytes of the SHA-256 of a fixed prefix and the key. The
    /// prefix provides domain separation, so the ID is useless for any other purpose.
    private static func id(of bytes: [UInt8]) -> KeyID {
        let digest = SHA256.digest(of: Array("grepvine gossip key".utf8) + bytes)
        return KeyID(rawValue: digest[..<4].reduce(0) { $0 << 8 | UInt32($1) })
    }
}

extension GrepvineSecretKey: CustomReflectable {
    /// A mirror without children, which keeps the key out of `dump`.
    public var customMirror: Mirror { Mirror(self, children: []) }
}
