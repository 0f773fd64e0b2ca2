import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineGossip

#if canImport(Glibc)
    import Glibc
#elseif canImport(Darwin)
    import Darwin
#endif

@Suite("Gossip message encoding")
struct CodecTests {
    static let envelope = GossipDatagramFraming(cluster: "garden")

    static var metadata: MemberMetadata {
        var metadata = MemberMetadata()
        metadata.respPort = 6379
        metadata.httpPort = 8080
        metadata.zone = "zürich-1"
        metadata.host = "rack7"
        metadata.weight = 250
        metadata.topologyEpoch = 12
        metadata.topologyDigest = .max
        metadata.clusterID = NodeID(high: 3, low: 4)
        metadata.viewDigest = 77
        metadata.seedDigest = 78
        metadata.rival = RivalCluster(id: NodeID(high: 5, low: 6), size: 7, isDisposable: true)
        metadata.recovering = 1024
        metadata.maxProtocolVersion = 2
        metadata.extra = [1, 2, 3]
        return metadata
    }

    static let updates: [MembershipUpdate] = [
        MembershipUpdate(
            id: NodeID(high: 1, low: 2), name: "rose",
            address: GrepvineAddress(host: "::1", port: 1),
            state: MemberState(bootEpoch: 5, incarnation: 6, liveness: .alive),
            versionedMetadata: VersionedMetadata(version: 9, metadata: metadata)),
        MembershipUpdate(
            id: NodeID(high: 1, low: 3), name: "", address: GrepvineAddress(host: "h", port: 65535),
            state: MemberState(bootEpoch: 5, incarnation: 6, liveness: .suspect),
            accusers: (0..<4).map { NodeID(high: 9, low: $0) }),
        MembershipUpdate(
            id: NodeID(high: 1, low: 4), name: "x", address: GrepvineAddress(host: "h", port: 2),
            state: MemberState(
                bootEpoch: GossipLimit.maxCounter, incarnation: GossipLimit.maxCounter,
                liveness: .dead)),
    ]

    static let corpus: [GossipDatagram] = {
        let messages: [GossipMessage] = [
            .ping(nonce: 1, target: NodeID(high: 1, low: 1), digest: .max),
            .ack(nonce: .max, digest: 0, healthy: false),
            .pingRequest(nonce: 3, target: NodeID(high: .max, low: .max)),
            .relayedAck(nonce: 4, healthy: true), .gossip, .pull(nonce: 5, after: nil),
            .pull(nonce: 6, after: NodeID(high: 1, low: 2)), .table(nonce: 7, next: nil),
            .table(nonce: 8, next: NodeID(high: 5, low: 5)), .reject, .nack(nonce: 9),
            .duplicateNode(nonce: 10, established: true, firstBootEpoch: 4),
            .summary(nonce: 11, ClusterSummary(name: "rose", size: 3, epoch: 9, seedDigest: 78)),
        ]
        let broadcast = GossipBroadcast(
            origin: MemberIdentity(id: NodeID(high: 1, low: 1), bootEpoch: 2),
            kind: BroadcastKind(rawValue: 2)!,
            sequence: 3,
            payload: [UInt8](repeating: 200, count: GossipLimit.maxBroadcastSize))
        return messages.enumerated().map { index, message in
            GossipDatagram(
                sender: MemberIdentity(id: TestNetwork.id(7), bootEpoch: 1),
                clusterID: TestNetwork.clusterID, message: message,
                updates: Array(updates.prefix(index % 4)),
                broadcasts: index % 2 == 0 ? [] : [broadcast])
        }
    }()

    static func body(_ datagram: GossipDatagram) -> [UInt8] {
        encoded(
            datagram.message, sender: 7, updates: datagram.updates, broadcasts: datagram.broadcasts)
    }

    @Test("every message round-trips, with or without padding", arguments: corpus)
    func roundTrip(_ datagram: GossipDatagram) {
        let body = Self.body(datagram)
        #expect(GossipDatagram(body[...]) == datagram)
        #expect(GossipDatagram((body + [0, 0, 0])[...]) == datagram)
        #expect(Self.envelope.unwrap(Self.envelope.wrap(body)[...]) == .body(body[...]))
    }

    @Test("the checksum is the standard CRC-32")
    func checksum() {
        #expect(DatagramChecksum.checksum(Array("123456789".utf8)[...]) == 0xcbf4_3926)
    }

    @Test("a truncated body or datagram is rejected", arguments: corpus)
    func prefixes(_ datagram: GossipDatagram) {
        let body = Self.body(datagram)
        for count in body.indices { #expect(GossipDatagram(body[..<count]) == nil) }
        let wrapped = Self.envelope.wrap(body)
        for count in wrapped.indices {
            #expect(Self.envelope.unwrap(wrapped[..<count]) == .corrupt)
        }
    }

    @Test("every single corrupted byte is detected", .long, arguments: corpus)
    func corruption(_ datagram: GossipDatagram) {
        let wrapped = Self.envelope.wrap(Self.body(datagram))
        let node = Self.node()
        for index in wrapped.indices {
            for mask in [UInt8(0x01), 0x80, 0xff] {
                var corrupted = wrapped
                corrupted[index] ^= mask
                #expect(Self.envelope.unwrap(corrupted[...]) == .corrupt)
                var effects: [GossipEffect] = []
                let source = GrepvineAddress(host: "x", port: 1)
                node.receive(corrupted, from: source, now: .start, into: &effects)
                #expect(effects == [.rejected(.undecodable(from: source))])
            }
        }
    }

    @Test("an unsupported format is distinguished from corruption")
    func otherFormat() {
        var content = Array(Self.envelope.wrap([]).dropLast(4))
        content[4] = 9
        var writer = ByteWriter()
        writer.write(raw: content)
        writer.write(DatagramChecksum.checksum(content[...]))
        #expect(Self.envelope.unwrap(writer.bytes[...]) == .unsupportedFormat(9))
    }

    @Test("counters, names, accusers and metadata over their limits are rejected")
    func bounds() {
        let excessive: [(inout MembershipUpdate) -> Void] = [
            { $0.name = String(repeating: "n", count: GossipLimit.maxMemberNameLength + 1) },
            { $0.address = GrepvineAddress(host: String(repeating: "h", count: 254), port: 1) },
            { $0.state.incarnation = GossipLimit.maxCounter + 1 },
            { $0.state.bootEpoch = GossipLimit.maxCounter + 1 },
            { $0.versionedMetadata?.version = GossipLimit.maxCounter + 1 },
            {
                $0.state.liveness = .suspect
                $0.accusers = (0...4).map { NodeID(high: 0, low: $0) }
            },
        ]
        for exceed in excessive {
            var update = Self.updates[0]
            exceed(&update)
            #expect(GossipDatagram(encoded(.gossip, sender: 7, updates: [update])[...]) == nil)
        }
        #expect(
            MemberMetadata([UInt8](repeating: 0, count: GossipLimit.maxMetadataSize + 1)[...])
                == nil)
    }

    @Test("long labels are truncated at a character boundary to fit the metadata limit")
    func longLabels() throws {
        var metadata = Self.metadata
        metadata.zone = String(repeating: "ü", count: 100)
        metadata.host = String(repeating: "x", count: 100)
        metadata.extra = [UInt8](repeating: 1, count: MemberMetadata.maxExtraSize)
        var writer = ByteWriter()
        metadata.encode(into: &writer)
        #expect(writer.bytes.count <= GossipLimit.maxMetadataSize)
        let decoded = try #require(MemberMetadata(writer.bytes[...]))
        #expect(decoded.zone == String(repeating: "ü", count: 32))
        #expect(decoded.host.utf8.count == 64)
    }

    static func node() -> Membership {
        let node = Membership(
            identity: MemberIdentity(id: NodeID(high: 1, low: 1), bootEpoch: 1), name: "n",
            address: GrepvineAddress(host: "n", port: 1), cluster: "garden",
            metadata: MemberMetadata(),
            configuration: .lan, seeds: [], seed: 1)
        var effects: [GossipEffect] = []
        node.start(now: .start, into: &effects)
        return node
    }

    /// The number of fuzzing rounds. For a long run:
    /// `GREPVINE_FUZZ=10000000 make test ONLY=GossipTests.CodecTests`.
    static var rounds: Int {
        guard let text = unsafe getenv("GREPVINE_FUZZ") else { return 5_000 }
        return unsafe Int(String(cString: text)) ?? 5_000
    }

    @Test("fuzzed datagrams with valid checksums cause no crash or unbounded growth", .long)
    func fuzz() {
        var generator = SeededGenerator(testSeed: 99)
        let node = Self.node()
        var now = Instant.start
        var effects: [GossipEffect] = []
        for _ in 0..<Self.rounds {
            let wrapped =
                Bool.random(using: &generator)
                ? Self.envelope.wrap(Self.mutated(&generator)) : HeartbeatTests.mutated(&generator)
            now = now + .milliseconds(Int64.random(in: 0...400, using: &generator))
            let source = GrepvineAddress(
                host: "x", port: UInt16.random(in: 1...5, using: &generator))
            node.receive(wrapped, from: source, now: now, into: &effects)
            node.wake(now: now, into: &effects)
            for effect in effects {
                if case .send(let bytes, _) = effect { #expect(bytes.count <= 1400) }
                // Raise the boot epoch as the enclosing node does when a peer reports a higher one.
                if case .bootEpochBehind(let known) = effect {
                    node.adopt(bootEpoch: known + 1, now: now)
                }
            }
            effects.removeAll(keepingCapacity: true)
        }
        #expect(node.members.count <= GossipConfiguration.lan.maxMembers)
        #expect(node.members.map(\.id) == node.members.map(\.id).sorted())
        #expect(node.member(node.id)?.liveness == .alive)
    }

    static let streams: [GossipStreamMessage] = [
        .probe(nonce: 1), .probeAck(nonce: .max, healthy: false),
        .compare(
            digests: (0..<UInt64(GossipStreamMessage.buckets)).map { $0 &* 0x9e37_79b9_7f4a_7c15 }),
        .differ(buckets: 5, entries: []),
        .differ(
            buckets: .max,
            entries: (0..<3).map { .init(id: NodeID(high: 1, low: $0), fingerprint: $0) }),
        .updates([], wanted: []), .updates(updates, wanted: [NodeID(high: 1, low: 9)]),
    ]

    @Test(
        "every stream message round-trips; truncation and trailing bytes are rejected",
        arguments: streams)
    func streamRoundTrip(_ message: GossipStreamMessage) {
        let bytes = message.wireBytes
        #expect(GossipStreamMessage(bytes[...]) == message)
        for count in bytes.indices { #expect(GossipStreamMessage(bytes[..<count]) == nil) }
        #expect(GossipStreamMessage((bytes + [0])[...]) == nil)
    }

    @Test("fuzzed stream messages cause no crash or unbounded growth", .long)
    func streamFuzz() {
        var generator = SeededGenerator(testSeed: 7)
        let node = Self.node()
        var now = Instant.start
        var effects: [GossipEffect] = []
        for _ in 0..<Self.rounds {
            var bytes = Self.streams[Int.random(in: 0..<Self.streams.count, using: &generator)]
                .wireBytes
            for _ in 0..<Int.random(in: 0...3, using: &generator) {
                let index = Int.random(in: bytes.indices, using: &generator)
                bytes[index] = UInt8.random(in: .min ... .max, using: &generator)
            }
            now = now + .milliseconds(Int64.random(in: 0...400, using: &generator))
            let peer = TestNetwork.id(Int.random(in: 0..<4, using: &generator))
            _ = node.receive(stream: bytes[...], from: peer, now: now, into: &effects)
            node.wake(now: now, into: &effects)
            for effect in effects {
                if case .stream(let bytes, _) = effect { #expect(bytes.count < 1 << 20) }
                if case .bootEpochBehind(let known) = effect {
                    node.adopt(bootEpoch: known + 1, now: now)
                }
            }
            effects.removeAll(keepingCapacity: true)
        }
        #expect(node.members.count <= GossipConfiguration.lan.maxMembers)
        #expect(node.member(node.id)?.liveness == .alive)
    }

    /// Returns random bytes, or a valid body with bytes changed, removed or inserted.
    private static func mutated(_ generator: inout SeededGenerator) -> [UInt8] {
        if Int.random(in: 0..<4, using: &generator) == 0 {
            let count = Int.random(in: 0...200, using: &generator)
            return (0..<count).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
        }
        var bytes = body(corpus[Int.random(in: 0..<corpus.count, using: &generator)])
        for _ in 0..<Int.random(in: 0...4, using: &generator) where !bytes.isEmpty {
            let index = Int.random(in: bytes.indices, using: &generator)
            switch Int.random(in: 0..<4, using: &generator) {
            case 0: bytes.removeSubrange(index...)
            case 1: bytes.insert(UInt8.random(in: .min ... .max, using: &generator), at: index)
            default: bytes[index] = UInt8.random(in: .min ... .max, using: &generator)
            }
        }
        return bytes
    }
}
