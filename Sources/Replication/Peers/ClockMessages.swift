import GrepvineDistCore
import GrepvineTransport

/// Requests a peer's wall-clock time and cluster time, and an extension of the `MembershipLease`.
package struct ClockMessage: EmptyMessage {

    package init() {}
    package static let kind = PeerMessageKind.clock
}

/// Reply to `ClockMessage` with the sender's wall-clock time and, if it knows it, the cluster time.
/// It also has the sender's `MajorityDistance`.
package struct ClockReplyMessage: DecodablePeerMessage, Equatable {
    package static let kind = PeerMessageKind.clockReply

    var reading: ClusterTime.ClockReading
    var majorityRoundTrip: Duration?
    var isDistant = false
    var grantsLease = false
    /// `MembershipLease.Grant.nextCouncil`. Its count is the second byte of the flags.
    var nextCouncil: [NodeID] = []

    private static let size = 40

    package func encoded() -> [UInt8] {
        var body = ByteWriter(capacity: Self.size)
        body.write(UInt64(bitPattern: reading.wall.milliseconds))
        body.write(UInt64(reading.clusterTime == nil ? 0 : 1))
        body.write(UInt64(bitPattern: reading.clusterTime?.milliseconds ?? 0))
        body.write(majorityRoundTrip.map { UInt64(max(0, $0.wholeNanoseconds)) } ?? .max)
        body.write(UInt64((isDistant ? 1 : 0) | (grantsLease ? 2 : 0) | nextCouncil.count << 8))
        for member in nextCouncil { body.write(member) }
        return body.bytes
    }

    init(_ reading: ClusterTime.ClockReading) { self.reading = reading }

    package init?(decoding body: UnsafeRawBufferPointer) {
        guard body.count >= Self.size, body.word(at: 8) <= 1 else { return nil }
        let times = [0, 16].map { GrepvineTime(milliseconds: Int64(bitPattern: body.word(at: $0))) }
        reading = ClusterTime.ClockReading(
            wall: times[0], clusterTime: body.word(at: 8) == 1 ? times[1] : nil)
        // The bound keeps multiples of the time from overflowing.
        majorityRoundTrip = body.word(at: 24) < 1 << 50 ? .nanoseconds(body.word(at: 24)) : nil
        (isDistant, grantsLease) = (body.word(at: 32) & 1 != 0, body.word(at: 32) & 2 != 0)
        var reader = ByteReader(Array(body[Self.size...]))
        guard let members = reader.readList(count: body[33], { $0.readNodeID() }) else {
            return nil
        }
        nextCouncil = members
    }
}
