import GrepvineDistCore
import GrepvineTransport

/// An operation that a node has handed to the owner that leads those on its key: who wants the
/// answer, and the number of its frame.
struct HandedID: Hashable {
    let node: NodeID
    let number: UInt64
}

/// What operations have answered that other nodes had handed to their leader. Each owner gets it
/// with the record that they have made, and keeps it for some seconds: whoever has lost the leader
/// asks the others whether his operation counted, and what it answered (C6, docs/decisions/0047).
///
/// Two logs of bytes, one of which is dropped when the other is full. Nothing in them is looked up
/// before somebody asks.
struct KeptAnswers {
    struct Answer {
        /// The version of the record that came with the answer.
        let version: Version
        /// Nil for one that was too long to be sent to all owners.
        let response: [UInt8]?
    }

    private struct Log {
        var bytes: [UInt8] = []
        var newest = HybridClock(rawValue: 0)
    }

    /// Bytes in one log.
    private static let most = 8 << 20
    /// Maximum size of one answer, in bytes.
    static let longest = 64 << 10

    private let span: Duration
    private var recent = Log()
    private var earlier = Log()
    /// Since when `recent` is filled.
    private var began = Instant.start
    /// Answers that came with versions up to this one may be gone.
    private var forgotten = HybridClock(rawValue: .max)
    /// What `earlier` and the first bytes of `recent` hold, once somebody has asked.
    private var table: [HandedID: Answer]?
    private var tabled = 0
    /// Operations that their node does anew, and until when writes of theirs may still come.
    private var revoked: [HandedID: Instant] = [:]

    /// - Parameter span: how long after its beginning an operation may still write.
    init(span: Duration) { self.span = span }

    /// An earlier life of this owner may have had answers that came with versions up to this one.
    mutating func begin(after start: HybridClock) { forgotten = start }

    /// Whether it still has all answers that came with versions above this one.
    func isComplete(after stamp: HybridClock) -> Bool { forgotten <= stamp }

    // MARK: Keeping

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

    /// Gives back the memory of what nobody can ask for any more.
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

    // MARK: Asking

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
                // A leader that others were ahead of has written once more.
                guard version >= table?[id]?.version ?? .zero else { continue }
                table?[id] = Answer(version: version, response: response)
            }
        }
    }

    // MARK: Revoking

    /// The operation is done anew: what its leader may still write is refused from now on.
    mutating func revoke(_ id: HandedID, now: Instant) { revoked[id] = now + span }

    func isRevoked(_ id: HandedID) -> Bool { !revoked.isEmpty && revoked[id] != nil }

    func haveRevoked(oneOf answers: UnsafeRawBufferPointer) -> Bool {
        !revoked.isEmpty
            && HandedAnswers(Array(answers)[...]).contains { revoked[$0.id] != nil }
    }
}

/// Answers as they stand behind the head of a `write`: for each the node (16 bytes), the number of
/// its frame (8), the length (4) and the response. What is no such list ends it.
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
