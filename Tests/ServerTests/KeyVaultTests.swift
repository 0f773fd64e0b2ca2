import Foundation
import GrepvineDistCore
import GrepvineTransport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServer
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Gossip key storage")
struct KeyVaultTests {
    private static func encryptedChange(
        _ operation: KeyringChange.Operation, adding: UInt8? = nil, on node: EncryptedGossipNode
    )
        -> [UInt8]
    {
        let key = EncryptedGossipNode.key(1)
        let change = KeyringChange(operation, expectedVersion: node.vault.ring.version)
        return KeyringEnvelope.encrypt(
            KeyringChangePayload(change, adding: adding.map(EncryptedGossipNode.key)).encoded,
            .change,
            cluster: "grepvine", key: key, cipher: AuthenticatedCipher(key),
            nonce: KeyringEnvelope.randomNonce())
    }

    @Test("a single node rotates keys by encrypted requests and accepts only ring keys (S6)")
    func rotation() {
        let node = EncryptedGossipNode()
        let second = EncryptedGossipNode.key(2).id
        func send(_ envelope: [UInt8]) {
            let id = RequestID(session: 1, number: 1)
            node.test.node.handle(
                .request(.keyring(.change(envelope)), id, deadline: nil), at: node.test.now)
            node.advance(.milliseconds(10))
        }
        send(Self.encryptedChange(.add(second), adding: 2, on: node))
        #expect(node.vault.ring.keys == [EncryptedGossipNode.key(1).id, second])
        node.receive(GossipSender(key: 1).ping)
        node.receive(GossipSender(key: 2, nonce: 9000).ping)
        #expect(node.received == 2)
        send(Self.encryptedChange(.use(second), on: node))
        #expect(node.vault.ring.primary == second)
        send(Self.encryptedChange(.remove(EncryptedGossipNode.key(1).id), on: node))
        #expect(node.vault.ring.keys == [second])
        node.receive(GossipSender(key: 1, nonce: 20_000).ping)
        #expect(node.count(of: .unknownKey) == 1)
        // The removed key no longer authorises keyring changes either.
        send(Self.encryptedChange(.add(EncryptedGossipNode.key(3).id), adding: 3, on: node))
        #expect(node.vault.ring.keys == [second])
    }

    @Test("the number of offered but uninstalled keys is bounded (W6)")
    func staging() throws {
        let vault = EncryptedGossipNode().vault
        for number in UInt8(10)..<30 {
            let key = EncryptedGossipNode.key(1)
            let content = EncryptedGossipNode.content([number], primary: number, version: 1)
            let envelope = KeyringEnvelope.encrypt(
                content.encoded, .ring, cluster: "grepvine", key: key,
                cipher: AuthenticatedCipher(key), nonce: KeyringEnvelope.randomNonce())
            _ = vault.perform(.decryptOffer(envelope, from: NodeID(high: 1, low: 1), request: 1))
        }
        let old = EncryptedGossipNode.content([10], primary: 10)
        let new = EncryptedGossipNode.content([29], primary: 29)
        _ = vault.perform(.install(old.ring))
        #expect(vault.ring == EncryptedGossipNode.content([1], primary: 1).ring)
        _ = vault.perform(.install(new.ring))
        #expect(vault.content == new)
    }

    @Test("the keyring file round-trips, has mode 0600 and fails to load if corrupt")
    func file() throws {
        let directory = FileManager.default.temporaryDirectory
            .appendingPathComponent("grepvine-keyring-\(UUID().uuidString)").path
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: false)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let file = KeyringFile(directory: directory, fsync: .batch)
        #expect(try file.read() == nil)
        // A temporary file left by a crash must not determine the file mode.
        try Data([1]).write(to: URL(fileURLWithPath: file.path + ".tmp"))
        for count in UInt8(1)...3 {
            let content = EncryptedGossipNode.content(Array(1...count), primary: count, version: 7)
            try file.write(content)
            #expect(try file.read() == content)
        }
        let attributes = try FileManager.default.attributesOfItem(atPath: file.path)
        #expect((attributes[.posixPermissions] as? NSNumber)?.intValue == 0o600)
        let bytes = Array(try Data(contentsOf: URL(fileURLWithPath: file.path)))
        for index in bytes.indices {
            var corrupt = bytes
            corrupt[index] ^= 1
            #expect(KeyringFile.decode(corrupt) == nil)
            #expect(KeyringFile.decode(Array(bytes[..<index])) == nil)
        }
        try Data(bytes.dropLast()).write(to: URL(fileURLWithPath: file.path))
        #expect(throws: DataDirectoryError.self) { try file.read() }
    }

    @Test("a keyring state message round-trips and malformed input is rejected")
    func messages() throws {
        let ring = EncryptedGossipNode.content([1, 2], primary: 2, version: 3).ring
        for message in [
            KeyringStateMessage(ring: nil, wantsReply: true),
            KeyringStateMessage(ring: ring, isFinal: true),
            KeyringStateMessage(ring: ring),
        ] {
            let bytes = message.encoded()
            func decoded(_ bytes: [UInt8]) -> KeyringStateMessage? {
                bytes.withUnsafeBytes { KeyringStateMessage(decoding: $0.bytes) }
            }
            #expect(decoded(bytes) == message)
            for end in bytes.indices.dropFirst(2) {
                #expect(decoded(Array(bytes[..<end])) != message)
            }
            #expect(decoded(bytes + [0]) == nil)
            #expect(decoded([]) == nil)
            #expect(decoded([9]) == nil)
        }
    }
}
