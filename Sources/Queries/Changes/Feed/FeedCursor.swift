import GrepvineDistCore
import GrepvineNodeCore

/// The progress of a reader of the change feed, from which any node of the cluster can resume. It
/// does not depend on the reader's query.
package struct FeedCursor: Equatable {
    /// The reader's progress in one node's journal.
    package struct Source: Equatable {
        let node: NodeID
        var position: JournalPosition
        /// The offset since which the reader has missed no entry, the node's time when the reader
        /// began there, and an upper bound on the versions that the node had stored before.
        var firstOffset: UInt64
        var enteredAt: Instant
        var priorClock: HybridTimestamp
        /// The version of the last coverage that the reader has seen.
        var coverageVersion = Instant.start
        /// The partitions in that coverage for which the journal is not complete (rule F4).
        var unproven = PartitionSet()
        /// Whether `firstOffset` is the reader's start, and not the end of a hole. It is cleared
        /// if the reader may have received an older state than the node had then (rule F3).
        package var isFromStart = false
        /// Whether the last entries that the reader missed were discarded because of their age.
        var wasTrimmed = false
    }

    /// The epoch of the topology whose members are the sources.
    var epoch: UInt64
    /// When the reader last reached the ends of the journals. It only selects the reason of a gap.
    var readAt: GrepvineTime
    var lastFlush = GrepvineVersion.zero
    /// The number of owners that include a member of every quorum from which the existing keys may
    /// have been read, in any partition. Later topologies do not change it (rule F3).
    var startIntersection = 1
    /// The sources in which the reader has a position, sorted by node.
    var sources: [Source] = []

    private static let format: UInt8 = 2
    /// The maximum length in characters, which is enough for 4,000 members.
    private static let maxLength = 1280 << 10

    static let invalid = GrepvineError.notApplied(
        .badCursor,
        "cursor is corrupt, or was not issued by the change feed of this cluster; start again"
            + " without it")

    private static func seal(of cluster: NodeID) -> CursorSeal {
        CursorSeal("grepvine feed cursor", cluster: cluster)
    }

    func encoded(cluster: NodeID) -> String {
        var body = ByteWriter(capacity: 64 + 65 * sources.count)
        body.write(case: Self.format, epoch, readAt, lastFlush, UInt8(clamping: startIntersection))
        for source in sources {
            body.write(fields: source.node, source.position.journal, source.position.offset)
            body.write(
                fields: source.firstOffset, source.priorClock, source.enteredAt,
                source.coverageVersion)
            let flags = UInt8(source.wasTrimmed ? 1 : 0) | UInt8(source.isFromStart ? 2 : 0)
            body.write(flags | UInt8(source.unproven.isEmpty ? 0 : 4))
            if !source.unproven.isEmpty { source.unproven.write(to: &body) }
        }
        return Self.seal(of: cluster).text(of: body.bytes)
    }
}

extension FeedCursor {
    /// Decodes a client's cursor. Throws unless this cluster issued it.
    init(_ text: String, cluster: NodeID) throws(GrepvineError) {
        guard text.utf8.count <= Self.maxLength, let body = Self.seal(of: cluster).body(of: text)
        else { throw Self.invalid }
        var rest = body.span.bytes
        guard let cursor = try? Self.read(from: &rest) else { throw Self.invalid }
        self = cursor
    }

    private static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        guard try body.read(UInt8.self) == format else { throw MalformedMessage() }
        var cursor = try Self(
            epoch: body.read(), readAt: body.read(), lastFlush: body.read(),
            startIntersection: Int(body.read(UInt8.self)))
        while !body.isEmpty {
            var source = try Source(
                node: body.read(), position: body.read(), firstOffset: body.read(),
                enteredAt: .start, priorClock: body.read())
            source.enteredAt = try body.read()
            source.coverageVersion = try body.read()
            let flags = try body.read(UInt8.self)
            source.wasTrimmed = flags & 1 != 0
            source.isFromStart = flags & 2 != 0
            if flags & 4 != 0 { source.unproven = try body.read(PartitionSet.self) }
            guard flags < 8, source.position.journal != 0,
                cursor.sources.last.map({ $0.node < source.node }) ?? true
            else { throw MalformedMessage() }
            cursor.sources.append(source)
        }
        return cursor
    }
}
