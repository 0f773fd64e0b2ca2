import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@testable import NodeTestSupport

/// Tests the fixed binary messages of the data path: intact, truncated at every byte, and
/// corrupted.
@Suite("Replica messages")
struct ReplicaMessageTests {
    static let records: [Record] = [
        Record(key: "k", version: version(1)),
        Record(key: GrepvineKey([0]), version: version(.max), value: [10]),
        Record(
            key: "{tag}plant", version: version(77), expiry: GrepvineTime(milliseconds: 9),
            contentType: .json, value: Array("{\"height\":7}".utf8)),
        .tombstone(GrepvineKey([UInt8](repeating: 7, count: 300)), version(5)),
    ]

    static func version(_ clock: UInt64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: clock), origin: clock ^ 99)
    }

    private func decoded(_ bytes: [UInt8]) -> Record? {
        bytes.withUnsafeBytes { Record(decoding: $0.bytes) }
    }

    private func writeReply(_ bytes: [UInt8]) -> WriteCoordinator.Reply? {
        bytes.withUnsafeBytes { WriteReplyMessage(decoding: $0.bytes)?.reply }
    }

    private func readReply(_ bytes: [UInt8]) -> ReadReplyMessage? {
        bytes.withUnsafeBytes { ReadReplyMessage(decoding: $0.bytes) }
    }

    @Test("a record round-trips, and truncated or padded encodings are rejected")
    func records() {
        for record in Self.records {
            let bytes = record.encoded()
            #expect(bytes.count % 8 == 0)
            #expect(decoded(bytes) == record)
            for count in bytes.indices { #expect(decoded(Array(bytes[..<count])) == nil) }
            #expect(decoded(bytes + [UInt8](repeating: 0, count: 8)) == nil)
        }
    }

    @Test("a record with a corrupt byte is rejected or decodes to a different record")
    func corruptRecords() {
        for record in Self.records {
            let bytes = record.encoded()
            Hostile.corruptions(of: bytes) { corrupt in
                guard let found = Record(decoding: corrupt.bytes) else { return }
                // Only a change to the checksum may leave the record equal, because frames have
                // their own checksum.
                let isChecksum = corrupt[..<4].contains { $0 != 0 }
                #expect(found != record || isChecksum)
                if !isChecksum { #expect(found.encoded() == Array(corrupt)) }
            }
        }
    }

    @Test("random bytes that decode as a record re-encode to the same bytes")
    func randomRecords() {
        Hostile.random(seed: 0x7265_636f, corpus: Self.records.map { $0.encoded() }) { bytes in
            guard let found = Record(decoding: bytes.bytes) else { return }
            #expect(found.encoded().dropFirst(4) == Array(bytes).dropFirst(4))
        }
    }

    @Test("a client's write carries its record, and no conditions")
    func write() {
        let record = Self.records[2].encoded()
        var body = WriteMessage.encoded(with: record)
        #expect(body.withUnsafeBytes { WriteMessage.record(in: $0).map { Array($0) } } == record)
        body[0] = 1
        #expect(body.withUnsafeBytes { WriteMessage.record(in: $0) == nil })
        for count in 0...WriteMessage.size {
            let body = [UInt8](repeating: 0, count: count)
            #expect(body.withUnsafeBytes { WriteMessage.record(in: $0) == nil })
        }
    }

    @Test("a client encodes the same read and write frames as a node")
    func frames() {
        let header = FrameHeader(kind: FrameKind.write.rawValue, requestID: 7, clock: 8)
        let record = Self.records[2].encoded()
        var output = IOBuffer()
        output.appendWrite(header, record: record)
        output.appendRead(header, wantsValue: true, key: [1, 2, 3])
        let expected =
            FrameEncoder.encode(header, body: WriteMessage.encoded(with: record))
            + FrameEncoder.encode(
                header, body: ReadMessage.encoded(wantsValue: true, key: [1, 2, 3]))
        #expect(output.bytes == expected)
    }

    @Test(
        "every write reply round-trips",
        arguments: [
            .accepted, .superseded(version(9)),
            .belowHorizon(HybridTimestamp(rawValue: 4), wasNeverHeld: true),
            .belowHorizon(HybridTimestamp(rawValue: 4), wasNeverHeld: false),
            .supersededMayHaveHeld(version(9)),
            .notOwner(epoch: 8), .overloaded, .refused(.badRequest), .refused(.tooLarge),
            .refused(.clockSkew), .acceptedWhileRecovering, .acceptedWhileLocked, .promised,
        ] as [WriteCoordinator.Reply])
    func writeReply(_ reply: WriteCoordinator.Reply) {
        let bytes = WriteReplyMessage(reply).encoded()
        #expect(writeReply(bytes) == reply)
        for count in bytes.indices { #expect(writeReply(Array(bytes[..<count])) == nil) }
        #expect(writeReply(bytes + [0]) == nil)
    }

    @Test("an unknown write reply is rejected")
    func unknownWriteReply() {
        var bytes = WriteReplyMessage(.accepted).encoded()
        bytes[0] = 200
        #expect(writeReply(bytes) == nil)
    }

    @Test("a read carries its key, and an invalid key length is rejected")
    func read() {
        for wantsValue in [true, false] {
            let body = ReadMessage.encoded(wantsValue: wantsValue, key: [1, 2])
            body.withUnsafeBytes { bytes in
                let found = ReadMessage.decode(bytes)
                #expect(found?.wantsValue == wantsValue)
                #expect(found.map { Array($0.key) } == [1, 2])
            }
        }
        for key in [[], [UInt8](repeating: 1, count: GrepvineKey.maxLength + 1)] as [[UInt8]] {
            let body = ReadMessage.encoded(wantsValue: true, key: key)
            #expect(body.withUnsafeBytes { ReadMessage.decode($0) } == nil)
        }
    }

    @Test("a missed-write report round-trips, and an invalid length is rejected")
    func missed() {
        let message = MissedWriteMessage(
            owner: NodeID(high: 1, low: 2), version: Self.version(7), key: GrepvineKey([7, 8, 9]))
        let bytes = message.wireBytes
        #expect(bytes.withUnsafeBytes { MissedWriteMessage(wireBytes: $0.bytes) } == message)
        for count in 0...32 {
            #expect(
                bytes[..<count].withUnsafeBytes { MissedWriteMessage(wireBytes: $0.bytes) } == nil)
        }
        let long = bytes + [UInt8](repeating: 1, count: GrepvineKey.maxLength)
        #expect(long.withUnsafeBytes { MissedWriteMessage(wireBytes: $0.bytes) } == nil)
    }

    @Test("every read reply round-trips, and a truncated one is rejected")
    func readReply() {
        let now = GrepvineTime(milliseconds: 5)
        var replies: [ReplicaReadReply?] = [
            nil, .absent(), .absent(isRecovering: true),
            .evicted(upTo: HybridTimestamp(rawValue: 1 << 60)),
        ]
        for record in Self.records {
            replies.append(ReplicaReadReply(record, at: now, withValue: false))
            replies.append(ReplicaReadReply(record, at: now, isRecovering: true))
        }
        for reply in replies {
            let bytes = ReadReplyMessage(reply).encoded()
            guard let found = readReply(bytes) else {
                Issue.record("\(String(describing: reply)) did not round-trip")
                continue
            }
            #expect(found.reply == reply)
            for count in bytes.indices where count != 24 {
                #expect(readReply(Array(bytes[..<count])) == nil)
            }
        }
    }

    @Test("a read reply that contradicts its record is rejected")
    func contradiction() {
        let record = Self.records[0]
        var reply = ReplicaReadReply(record, at: GrepvineTime(milliseconds: 0))
        reply.status.version = Self.version(2)
        #expect(readReply(ReadReplyMessage(reply).encoded()) == nil)
        reply = ReplicaReadReply(record, at: GrepvineTime(milliseconds: 0))
        reply.status.state = .evicted
        #expect(readReply(ReadReplyMessage(reply).encoded()) == nil)
        reply.status.state = .tombstone
        #expect(readReply(ReadReplyMessage(reply).encoded()) == nil)
    }
}
