import Foundation
import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("Hostile gossip datagrams, encrypted and plaintext", .long)
struct GossipEncryptionFuzzTests {
    /// The number of fuzz iterations. Raise it for long runs: `GREPVINE_FUZZ=10000000`.
    private static var rounds: Int {
        ProcessInfo.processInfo.environment["GREPVINE_FUZZ"].flatMap { Int($0) } ?? 4_000
    }

    /// The kinds of bad datagram that the fuzzer cycles through.
    private enum Kind: Int, CaseIterable {
        /// An encrypted datagram that was modified, so authentication fails.
        case tampered
        /// A correctly encrypted datagram with a corrupt body, as from a faulty member.
        case malformedBody
        case wrongKey
        case replayed
        /// A plaintext datagram with a corrupt body and a valid checksum.
        case plaintext
        case noise
    }

    @Test("hostile datagrams cause no crash or unbounded growth, and drops are counted (S6)")
    func fuzz() {
        var random = SeededGenerator(testSeed: 31)
        let node = EncryptedGossipNode(.prefer)
        let trusted = GossipSender()
        let untrusted = GossipSender(key: 2)
        var last = trusted.ping
        var dropped: UInt64 = 0
        var maxSize = 0
        for round in 0..<Self.rounds {
            let kind = Kind.allCases[round % Kind.allCases.count]
            let wire = Self.wire(kind, trusted, untrusted, last, &random)
            if kind == .malformedBody { last = wire }
            if kind == .wrongKey { dropped += 1 }
            let port = UInt16.random(in: 1...5, using: &random)
            node.receive(wire, from: GrepvineAddress(host: "10.0.0.8", port: port))
            for bytes in node.takeSent() { maxSize = max(maxSize, bytes.count) }
            if round % 64 == 0 { node.advance(.milliseconds(20)) }
            node.clearLog()
        }
        let gossip = node.test.node.gossip
        #expect(maxSize <= GossipConfiguration.lan.maxPacketSize)
        // A modified byte may fall in the key ID.
        #expect(node.count(of: .unknownKey) >= dropped)
        let rejected = DatagramRejection.allCases.reduce(0) { $0 + Int(node.count(of: $1)) }
        let notices = Int(node.test.node.gossipFilter.notices)
        let discarded = gossip.statistics.undecodable + gossip.statistics.wrongCluster
        #expect(node.received + discarded + rejected + notices == Self.rounds)
        #expect(node.count(of: .replayed) > 0)
        #expect(node.count(of: .forged) > 0)
        #expect(node.test.node.gossipFilter.senders <= GossipConfiguration.lan.maxMembers)
        #expect(gossip.members.count <= GossipConfiguration.lan.maxMembers)
        #expect(gossip.member(gossip.id)?.liveness == .alive)
    }

    private static func wire(
        _ kind: Kind, _ trusted: GossipSender, _ untrusted: GossipSender, _ last: [UInt8],
        _ random: inout SeededGenerator
    ) -> [UInt8] {
        switch kind {
        case .tampered: return mutated(trusted.ping, &random)
        case .wrongKey: return untrusted.ping
        case .replayed: return last
        case .malformedBody:
            let body = mutated(sample(trusted, &random), &random, always: false)
            return trusted.vault.encrypt(
                GossipDatagramFraming(cluster: "grepvine", isEncrypted: true).wrap(body))
        case .plaintext:
            let body = mutated(sample(trusted, &random), &random, always: false)
            return GossipDatagramFraming(cluster: "grepvine").wrap(body)
        case .noise:
            let count = Int.random(in: 0...120, using: &random)
            let head: [UInt8] = [0x47, 0x56, 0x47, 0x50, UInt8.random(in: 0...4, using: &random)]
            let rest = (0..<count).map { _ in UInt8.random(in: .min ... .max, using: &random) }
            return Bool.random(using: &random) ? head + rest : rest
        }
    }

    private static func sample(_ trusted: GossipSender, _ random: inout SeededGenerator) -> [UInt8]
    {
        let messages: [GossipMessage] = [
            .ping(nonce: 1, target: NodeID(high: 1, low: 1), digest: .max),
            .ack(nonce: .max, digest: 0, healthy: false),
            .pingRequest(nonce: 3, target: NodeID(high: 9, low: 9)),
            .relayedAck(nonce: 4, healthy: true), .gossip, .pull(nonce: 5, after: nil),
            .table(nonce: 8, next: NodeID(high: 5, low: 5)), .reject,
        ]
        return trusted.body(messages[Int.random(in: messages.indices, using: &random)], padding: 40)
    }

    /// Returns `bytes` with random changes, truncations or insertions.
    private static func mutated(
        _ bytes: [UInt8], _ random: inout SeededGenerator, always: Bool = true
    ) -> [UInt8] {
        var bytes = bytes
        for _ in 0..<Int.random(in: always ? 1...4 : 0...4, using: &random) where !bytes.isEmpty {
            let index = Int.random(in: bytes.indices, using: &random)
            switch Int.random(in: 0..<4, using: &random) {
            case 0: bytes.removeSubrange(index...)
            case 1: bytes.insert(UInt8.random(in: .min ... .max, using: &random), at: index)
            default: bytes[index] ^= UInt8.random(in: 1 ... .max, using: &random)
            }
        }
        return bytes
    }
}
