import GrepvineDistCore
import GrepvineTransport

/// Asks a member for its watermark: the timestamp below which it has no writes in flight.
struct WatermarkMessage: EmptyMessage {
    static let kind = PeerKind.watermark

    func deliver(_ envelope: Envelope, to node: inout Node) {
        let reply = WatermarkReplyMessage(node.watermark)
        _ = node.context.send(reply, envelope.request, to: envelope.sender)
    }
}

/// Carries the sender's watermark. Every write that the sender coordinated below this timestamp has
/// reached all of its owners (T1).
struct WatermarkReplyMessage: DecodedMessage, Equatable {
    static let kind = PeerKind.watermarkReply

    var watermark: HybridClock

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 8)
        body.write(watermark.rawValue)
        return body.bytes
    }

    init(_ watermark: HybridClock) { self.watermark = watermark }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count == 8 else { return nil }
        watermark = HybridClock(rawValue: body.word(at: 0))
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.fences.onWatermarkReply(
            self, envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}

/// Starts a tombstone GC round. The receiver raises the partition's purge horizon to `limit` and
/// replies with a digest of its records up to that timestamp (T2).
struct PrepareMessage: DecodedMessage, Equatable {
    static let kind = PeerKind.prepare

    var partition: Partition
    var limit: HybridClock

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 10)
        body.write(partition.number)
        body.write(limit.rawValue)
        return body.bytes
    }

    init(_ partition: Partition, _ limit: HybridClock) {
        self.partition = partition
        self.limit = limit
    }

    init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        guard body.count == 10, let partition = reader.readPartition(),
            let limit = reader.readUInt64()
        else { return nil }
        self.init(partition, HybridClock(rawValue: limit))
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.fences.onPrepare(
            self, envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}

/// Reply to `HorizonProposeMessage`: the digest of the sender's records up to the round's limit, or
/// nil if the sender cannot take part.
struct PreparedMessage: DecodedMessage, Equatable {
    static let kind = PeerKind.prepared

    var digest: PartitionDigest?

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: 25)
        body.write(UInt8(digest == nil ? 0 : 1))
        if let digest { body.write(digest) }
        return body.bytes
    }

    init(_ digest: PartitionDigest?) { self.digest = digest }

    init?(decoding body: UnsafeRawBufferPointer) {
        var reader = ByteReader(Array(body))
        switch reader.readUInt8() {
        case 0: digest = nil
        case 1:
            guard let digest = reader.readDigest() else { return nil }
            self.digest = digest
        default: return nil
        }
        guard reader.remaining == 0 else { return nil }
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.fences.onPrepared(
            self, envelope.request, from: envelope.sender, &node.context, &node.replica)
    }
}

/// Completes a tombstone GC round: all participants hold the same records up to the round's limit,
/// so they may purge the tombstones below it (T4). Encoded like `HorizonProposeMessage`.
struct SettledMessage: DecodedMessage {
    static let kind = PeerKind.settled

    var round: PrepareMessage

    init(_ partition: Partition, _ limit: HybridClock) { round = PrepareMessage(partition, limit) }

    func encoded() -> [UInt8] { round.encoded() }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard let round = PrepareMessage(decoding: body) else { return nil }
        self.round = round
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.replica.settle(round.partition, upTo: round.limit, &node.context)
    }
}

/// The sender's purge horizons for a set of partitions. Partitions without a horizon may be
/// omitted.
struct MarkList: Equatable {
    var marks: [(partition: Partition, mark: FenceMark)] = []

    static let entryBytes = 18

    static func == (left: Self, right: Self) -> Bool {
        left.marks.elementsEqual(right.marks, by: ==)
    }

    subscript(partition: Partition) -> FenceMark {
        marks.first { $0.partition == partition }?.mark ?? .none
    }

    func write(to writer: inout ByteWriter) {
        writer.write(UInt16(marks.count))
        for (partition, mark) in marks {
            writer.write(partition.number)
            writer.write(mark)
        }
    }

    init(_ partition: Partition, _ mark: FenceMark) { marks = [(partition, mark)] }

    init(_ partitions: some Sequence<Partition>, in table: FenceTable) {
        for partition in partitions where table[partition] != .none {
            marks.append((partition, table[partition]))
        }
    }

    init?(reading reader: inout ByteReader) {
        guard let count = reader.readUInt16(), Int(count) <= Partition.count,
            reader.remaining >= Int(count) * Self.entryBytes
        else { return nil }
        for _ in 0..<count {
            guard let partition = reader.readPartition(), let mark = reader.readMark()
            else { return nil }
            marks.append((partition, mark))
        }
    }
}

extension ByteWriter {
    mutating func write(_ mark: FenceMark) {
        write(mark.fence.rawValue)
        write(mark.stable.rawValue)
    }
}

extension ByteReader {
    /// Decodes a purge horizon. Returns nil if the input is truncated or the stable point is above
    /// the horizon.
    mutating func readMark() -> FenceMark? {
        guard let fence = readUInt64(), let stable = readUInt64(), stable <= fence else {
            return nil
        }
        return FenceMark(
            fence: HybridClock(rawValue: fence), stable: HybridClock(rawValue: stable))
    }
}
