import GrepvineDistCore

/// The progress of a reader of the change feed, from which any node of the cluster can resume. It
/// does not depend on the reader's query.
struct FeedCursor: Equatable {
    /// The reader's progress in one node's journal.
    struct Source: Equatable {
        let node: NodeID
        var position: JournalPosition
        /// The time since which the reader has missed no entry of this node.
        var since: WallTime
        /// An upper bound on the versions that the node had stored by `since`.
        var priorClock: HybridTimestamp
        /// Whether the last entries that the reader missed were discarded because of their age.
        var wasTrimmed = false
    }

    /// The epoch of the topology whose members are the sources.
    var epoch: UInt64
    /// The time at which the reader's first stream started.
    var start: WallTime
    /// The earliest `FeedFrontier` of any partition.
    var frontier: WallTime
    var lastFlush = Version.zero
    /// The sources in which the reader has a position, sorted by node.
    var sources: [Source] = []

    private static let format: UInt8 = 1
    /// The maximum length in characters, which is enough for 4,000 members.
    private static let maxLength = 256 << 10

    static let invalid = Failure(
        .badCursor,
        "cursor is corrupt, or was not issued by the change feed of this cluster; start again"
            + " without it")

    private static func seal(of cluster: NodeID) -> CursorSeal {
        CursorSeal("grepvine feed cursor", cluster: cluster)
    }

    func encoded(cluster: NodeID) -> String {
        var body = ByteWriter(capacity: 64 + 49 * sources.count)
        body.write(Self.format)
        body.write(epoch)
        body.write(UInt64(bitPattern: start.milliseconds))
        body.write(UInt64(bitPattern: frontier.milliseconds))
        body.write(lastFlush.clock.rawValue, lastFlush.origin)
        for source in sources {
            body.write(source.node.high, source.node.low)
            body.write(source.position.journal, source.position.offset)
            body.write(UInt64(bitPattern: source.since.milliseconds), source.priorClock.rawValue)
            body.write(UInt8(source.wasTrimmed ? 1 : 0))
        }
        return Self.seal(of: cluster).text(of: body.bytes)
    }
}

extension FeedCursor {
    /// Decodes a client's cursor. Throws unless this cluster issued it.
    init(_ text: String, cluster: NodeID) throws(Failure) {
        guard text.utf8.count <= Self.maxLength, let body = Self.seal(of: cluster).body(of: text)
        else { throw Self.invalid }
        var reader = ByteReader(body)
        guard reader.readUInt8() == Self.format, let epoch = reader.readUInt64(),
            let start = Self.readTime(&reader), let frontier = Self.readTime(&reader),
            let flush = reader.readKeyVersion()
        else { throw Self.invalid }
        self.init(epoch: epoch, start: start, frontier: frontier, lastFlush: flush)
        while reader.remaining > 0 {
            guard let source = Self.readSource(&reader),
                sources.last.map({ $0.node < source.node }) ?? true
            else { throw Self.invalid }
            sources.append(source)
        }
    }

    private static func readSource(_ reader: inout ByteReader) -> Source? {
        guard let high = reader.readUInt64(), let low = reader.readUInt64(),
            let journal = reader.readUInt64(), journal != 0, let offset = reader.readUInt64(),
            let since = readTime(&reader), let clock = reader.readUInt64(),
            let flags = reader.readUInt8(), flags <= 1
        else { return nil }
        return Source(
            node: NodeID(high: high, low: low),
            position: JournalPosition(journal: journal, offset: offset), since: since,
            priorClock: HybridTimestamp(rawValue: clock), wasTrimmed: flags == 1)
    }

    private static func readTime(_ reader: inout ByteReader) -> WallTime? {
        reader.readUInt64().map { WallTime(milliseconds: Int64(bitPattern: $0)) }
    }
}
