import GrepvineDistCore
import GrepvineTransport

/// Identifies an atomic command that was forwarded to a proposer: the forwarding node and the
/// request ID of its frame.
struct HandedID: Hashable {
    let node: NodeID
    let number: UInt64
}

/// A replica's short-lived cache of the replies to forwarded atomic commands (decision 0047).
///
/// The proposer sends the replies along with the record that the commands produced. If the proposer
/// fails, the forwarding node queries the other replicas to learn whether its command was applied
/// and what it returned (C6).
///
/// The cache consists of two append-only byte logs; the older one is dropped when the newer one is
/// full. The logs are indexed only when a query arrives.
struct KeptAnswers {
    struct Answer {
        /// The version of the record that the reply was sent with.
        let version: Version
        /// The encoded response; nil if it exceeded `maxReplySize` and was not replicated.
        let response: [UInt8]?
    }

    private struct Log {
        var bytes: [UInt8] = []
        var newest = HybridClock(rawValue: 0)
    }

    /// Maximum size of one log, in bytes.
    private static let most = 8 << 20
    /// Maximum size of one cached reply, in bytes.
    static let longest = 64 << 10

    private let span: Duration
    private var recent = Log()
    private var earlier = Log()
    /// When the `recent` log was started.
    private var began = Instant.start
    /// Replies with versions up to this timestamp may have been dropped.
    private var forgotten = HybridClock(rawValue: .max)
    /// Index of `previous` and of the first `indexedBytes` of `recent`, built on the first query.
    private var table: [HandedID: Answer]?
    private var tabled = 0
    /// Commands that their forwarding node is retrying elsewhere, each with the time until which a
    /// write from the old proposer may still arrive.
    private var revoked: [HandedID: Instant] = [:]

    /// - Parameter retention: How long after its start a command may still write.
    init(span: Duration) { self.span = span }

    /// Marks replies with versions up to `start` as possibly lost, because a previous boot of this
    /// node may have received them.
    mutating func begin(after start: HybridClock) { forgotten = start }

    /// Whether the cache still has every reply that it received with a version above `timestamp`.
    func isComplete(after stamp: HybridClock) -> Bool { forgotten <= stamp }

    // MARK: Storing

    mutating func keep(_ answers: UnsafeRawBufferPointer, of version: Version, now: Instant) {
        if recent.bytes.count + answers.count > Self.most || began + span < now { turn(now) }
        var head = ByteWriter(capacity: 20)
        head.write(version.clock.rawValue)
        head.write(version.origin)
        head.write(UInt32(clamping: answers.count))
        recent.bytes += head.bytes
        recent.bytes += answers
        recent.newest = max(recent.newest, version.clock)
    }

    /// Frees expired revocations, and logs that are too old to be queried.
    mutating func tend(now: Instant) {
        if !revoked.isEmpty { revoked = revoked.filter { $0.value > now } }
        guard began + span < now, !recent.bytes.isEmpty || !earlier.bytes.isEmpty else { return }
        turn(now)
    }

    private mutating func turn(_ now: Instant) {
        forgotten = max(forgotten, earlier.newest)
        (earlier, recent) = (recent, Log())
        began = now
        table = nil
        tabled = 0
    }

    // MARK: Lookup

    mutating func answer(to id: HandedID) -> Answer? {
        if table == nil {
            table = [:]
            enter(earlier.bytes[...])
        }
        enter(recent.bytes[tabled...])
        tabled = recent.bytes.count
        return table?[id]
    }

    private mutating func enter(_ log: ArraySlice<UInt8>) {
        var reader = ByteReader(log)
        while let clock = reader.readUInt64(), let origin = reader.readUInt64(),
            let count = reader.readUInt32(), let answers = reader.read(count: Int(count))
        {
            let version = Version(clock: HybridClock(rawValue: clock), origin: origin)
            for (id, response) in HandedAnswers(answers) {
                // A preempted proposer writes again with a higher ballot; keep the latest reply.
                guard version >= table?[id]?.version ?? .zero else { continue }
                table?[id] = Answer(version: version, response: response)
            }
        }
    }

    // MARK: Revocation

    /// Revokes a command that may be retried elsewhere. From now on, this replica rejects writes
    /// from the old proposer that contain the command.
    mutating func revoke(_ id: HandedID, now: Instant) { revoked[id] = now + span }

    func isRevoked(_ id: HandedID) -> Bool { !revoked.isEmpty && revoked[id] != nil }

    func haveRevoked(oneOf answers: UnsafeRawBufferPointer) -> Bool {
        !revoked.isEmpty
            && HandedAnswers(Array(answers)[...]).contains { revoked[$0.id] != nil }
    }
}

/// Encodes and iterates over the replies to forwarded commands that follow the header of a `write`
/// message.
///
/// Each entry holds the forwarding node (16 bytes), its request ID (8), the response length (4) and
/// the response. Iteration stops at the first malformed entry.
struct HandedAnswers: Sequence, IteratorProtocol {
    private var reader: ByteReader

    init(_ bytes: ArraySlice<UInt8>) { reader = ByteReader(bytes) }

    mutating func next() -> (id: HandedID, response: [UInt8]?)? {
        guard let high = reader.readUInt64(), let low = reader.readUInt64(),
            let number = reader.readUInt64(), let count = reader.readUInt32()
        else { return nil }
        let id = HandedID(node: NodeID(high: high, low: low), number: number)
        guard count != .max else { return (id, nil) }
        return reader.read(count: Int(count)).map { (id, Array($0)) }
    }

    static func write(_ response: [UInt8], to id: HandedID, in bytes: inout ByteWriter) {
        bytes.write(id.node.high)
        bytes.write(id.node.low)
        bytes.write(id.number)
        guard response.count <= KeptAnswers.longest else { return bytes.write(UInt32.max) }
        bytes.write(UInt32(response.count))
        bytes.write(raw: response)
    }
}
