import GrepvineDistCore
import GrepvineTransport

/// Requests a peer's wall-clock time and cluster time.
struct ClockMessage: EmptyMessage {
    static let kind = PeerKind.clock

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.clocks.onClock(envelope.request, to: envelope.sender, &node.context)
    }
}

/// Reply to `ClockMessage` with the sender's wall-clock time and, if it knows it, the cluster time.
struct ClockReplyMessage: DecodedMessage, Equatable {
    static let kind = PeerKind.clockReply

    var reading: ClusterTime.Reading

    private static let size = 24

    func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: Self.size)
        body.write(UInt64(bitPattern: reading.wall.milliseconds))
        body.write(UInt64(reading.believed == nil ? 0 : 1))
        body.write(UInt64(bitPattern: reading.believed?.milliseconds ?? 0))
        return body.bytes
    }

    init(_ reading: ClusterTime.Reading) { self.reading = reading }

    init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count == Self.size, body.word(at: 8) <= 1 else { return nil }
        let times = [0, 16].map { WallTime(milliseconds: Int64(bitPattern: body.word(at: $0))) }
        reading = ClusterTime.Reading(
            wall: times[0], believed: body.word(at: 8) == 1 ? times[1] : nil)
    }

    func deliver(_ envelope: Envelope, to node: inout Node) {
        node.clocks.onClockReply(
            self, to: envelope.request, stamp: HybridClock(rawValue: envelope.header.clock),
            from: envelope.sender, &node.context, &node.replica)
    }
}
