import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import NodeTestSupport

@Suite("Secret keys and the cipher")
struct CipherTests {
    private static let key = GrepvineSecretKey(UInt8(0)..<32)
    private static let base64 = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="

    @Test("a key parses from 44 base64 or 64 hex characters and never prints its secret")
    func texts() throws {
        let key = try #require(Self.key)
        #expect(GrepvineSecretKey(text: Self.base64) == key)
        let digits = (0..<32).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        #expect(GrepvineSecretKey(text: digits) == key)
        #expect(GrepvineSecretKey(text: digits.uppercased()) == key)
        #expect("\(key)" == "key \(key.id)")
        for text in [
            "", "AAEC", String(Self.base64.dropLast()), Self.base64 + "=", digits + "00",
            "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh9=",
            "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8A",
            String(repeating: "xy", count: 32), "!" + Self.base64.dropFirst(),
        ] {
            #expect(GrepvineSecretKey(text: text) == nil, "\(text)")
        }
    }

    @Test("different keys have different IDs, and random keys differ")
    func keyIDs() throws {
        let key = try #require(Self.key)
        #expect(key.id != GrepvineSecretKey(UInt8(1)..<33)?.id)
        #expect(GrepvineSecretKey.random() != GrepvineSecretKey.random())
    }

    @Test("the cipher matches an independent AES-256-GCM test vector")
    func vector() throws {
        let cipher = AuthenticatedCipher(try #require(Self.key))
        let clear = Array("vines".utf8) + Array(UInt8(100)..<112)
        var message = clear + Array("sealed gossip".utf8) + [UInt8](repeating: 0, count: 16)
        cipher.encrypt(&message, associatedLength: clear.count)
        // Computed with Python's `cryptography` package.
        let expected = "3b7ebf0a1c8d76f951112c81aab1f98f8371d799a7d8a690dc677836d0"
        let text = message[clear.count...].map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
        #expect(text.joined() == expected)
        #expect(cipher.decrypt(&message, associatedLength: clear.count))
        #expect(
            String(decoding: message[clear.count...].dropLast(16), as: UTF8.self) == "sealed gossip"
        )
    }

    @Test("a cipher is reusable for messages of all sizes, also after a failed decryption")
    func reuse() throws {
        let cipher = AuthenticatedCipher(try #require(Self.key))
        for count in 0..<200 {
            let body = (0..<count).map { UInt8(truncatingIfNeeded: $0 ^ count) }
            let clear = [UInt8](repeating: UInt8(count), count: 12 + count % 7)
            var message = clear + body + [UInt8](repeating: 0, count: 16)
            cipher.encrypt(&message, associatedLength: clear.count)
            var corrupt = message
            corrupt[count * 31 % corrupt.count] ^= 4
            #expect(!cipher.decrypt(&corrupt, associatedLength: clear.count))
            #expect(cipher.decrypt(&message, associatedLength: clear.count))
            #expect(message[clear.count..<clear.count + count] == body[...])
        }
    }

    @Test("input shorter than nonce plus tag is rejected", arguments: 0..<28)
    func short(_ count: Int) throws {
        let cipher = AuthenticatedCipher(try #require(Self.key))
        var bytes = [UInt8](repeating: 0, count: count)
        for clear in 0...count { #expect(!cipher.decrypt(&bytes, associatedLength: clear)) }
    }
}

@Suite("Keyring envelopes")
struct KeyringEnvelopeTests {
    private static let keys = (0..<3).map { GrepvineSecretKey([UInt8](repeating: $0, count: 32))! }
    private static func cipher(_ key: Int) -> AuthenticatedCipher { AuthenticatedCipher(keys[key]) }
    private static let base = KeyringMetadata.Version(number: 8, tag: 9)

    private static let changes = [
        KeyringChangePayload(
            KeyringChange(.add(keys[1].id), expectedVersion: base), adding: keys[1]),
        KeyringChangePayload(
            KeyringChange(.use(keys[0].id), expectedVersion: base, isForced: true)),
        KeyringChangePayload(KeyringChange(.remove(keys[2].id), expectedVersion: base)),
    ]

    private static func content(_ count: Int) throws -> KeyringMaterial {
        let some = Array(keys.prefix(count))
        let ring = try #require(
            KeyringMetadata(number: 7, keys: some.map(\.id), primary: some[count - 1].id))
        return try #require(KeyringMaterial(ring, some))
    }

    private static func encrypt(_ content: [UInt8], key: Int = 0) -> [UInt8] {
        KeyringEnvelope.encrypt(
            content, .change, cluster: "vines", key: keys[key], cipher: cipher(key),
            nonce: KeyringEnvelope.randomNonce())
    }

    @Test("keyring changes and keyrings round-trip")
    func roundTrip() throws {
        for change in Self.changes { #expect(KeyringChangePayload(change.encoded[...]) == change) }
        for count in 1...3 {
            let content = try Self.content(count)
            #expect(KeyringMaterial(content.encoded[...]) == content)
            #expect(content.encoded.count + 48 <= KeyringEnvelope.maxSize)
        }
    }

    @Test("a truncated or extended keyring change or keyring is rejected")
    func wrongLength() throws {
        for bytes in Self.changes.map(\.encoded) {
            for end in bytes.indices { #expect(KeyringChangePayload(bytes[..<end]) == nil) }
            #expect(KeyringChangePayload((bytes + [0])[...]) == nil)
        }
        let ring = try Self.content(2).encoded
        for end in ring.indices where end != 12 + 32 {
            #expect(KeyringMaterial(ring[..<end]) == nil)
        }
        #expect(KeyringMaterial((ring + [0])[...]) == nil)
        #expect(KeyringMaterial((ring + ring)[...]) == nil)
    }

    @Test("random or corrupt payloads are rejected or re-encode to the same bytes")
    func hostile() throws {
        let corpus = Self.changes.map(\.encoded) + [try Self.content(3).encoded]
        Hostile.random(seed: 77, corpus: corpus) { bytes in
            let bytes = Array(bytes)
            if let change = KeyringChangePayload(bytes[...]) { #expect(change.encoded == bytes) }
            if let content = KeyringMaterial(bytes[...]) { #expect(content.encoded == bytes) }
            // The smallest envelope has a key ID, a nonce and a tag.
            let minSize = 4 + AuthenticatedCipher.nonceSize + AuthenticatedCipher.tagSize
            guard let id = KeyringEnvelope.key(of: bytes) else {
                #expect(bytes.count < minSize)
                return
            }
            var writer = ByteWriter()
            writer.write(id.rawValue)
            #expect(bytes.count >= minSize)
            #expect(writer.bytes == Array(bytes.prefix(4)))
        }
    }

    @Test("a change whose key ID does not match its key is rejected")
    func wrongKeyID() {
        let change = KeyringChangePayload(
            KeyringChange(.add(Self.keys[0].id), expectedVersion: Self.base), adding: Self.keys[1])
        #expect(KeyringChangePayload(change.encoded[...]) == nil)
    }

    @Test("an envelope decrypts only with the right key, purpose and cluster (S6)")
    func authentication() {
        let content = Self.changes[0].encoded
        let envelope = Self.encrypt(content)
        func decrypt(
            _ envelope: [UInt8], _ purpose: KeyringEnvelope.Purpose, _ cluster: String, _ key: Int
        )
            -> [UInt8]?
        {
            KeyringEnvelope.decrypt(envelope, purpose, cluster: cluster, cipher: Self.cipher(key))
                .map(Array.init)
        }
        #expect(KeyringEnvelope.key(of: envelope) == Self.keys[0].id)
        #expect(decrypt(envelope, .change, "vines", 0) == content)
        #expect(decrypt(envelope, .ring, "vines", 0) == nil)
        #expect(decrypt(envelope, .change, "vine", 0) == nil)
        #expect(decrypt(envelope, .change, "vines", 1) == nil)
        for index in envelope.indices {
            var corrupt = envelope
            corrupt[index] ^= 1
            #expect(decrypt(corrupt, .change, "vines", 0) == nil)
        }
        for end in envelope.indices {
            #expect(decrypt(Array(envelope[..<end]), .change, "vines", 0) == nil)
        }
        #expect(
            KeyringEnvelope.key(of: [UInt8](repeating: 0, count: KeyringEnvelope.maxSize + 1))
                == nil)
    }

    @Test("the new key does not appear in clear text in its envelope")
    func hidden() {
        let envelope = Self.encrypt(Self.changes[0].encoded)
        #expect(!envelope.contains([UInt8](repeating: 1, count: 8)))
    }
}
