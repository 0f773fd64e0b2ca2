import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

extension MCPTool {
    static let changes = MCPTool(
        name: "changes", title: "List changes",
        description: "Returns the keys that were written or deleted since a cursor, and the next"
            + " cursor. Without a cursor it starts now, so call it once before you read. A key"
            + " that changed several times may appear only with its latest version, and a change"
            + " may be repeated. After a gap or a flush, list or grep the documents again."
            + " With a pattern or filter, it returns only matching writes, without values.",
        isReadOnly: true,
        parameters: [
            MCPParameter("cursor", "The cursor of the previous call of this tool."), .prefix,
            MCPParameter(
                "values", .flag, "Include the first \(MCPExcerpt.maxBytes) bytes of each value."),
            MCPParameter("expiries", .flag, "Include the keys that have expired."),
            MCPParameter(
                "wait", .integer(0...30), "Seconds to wait if there is no change yet. Default: 0."),
            MCPParameter(
                "limit", .integer(1...200), "The maximum number of changes. Default: 100."),
        ] + MCPParameter.grep([.content]),
        output: .covered([
            "changes": .array(
                of: .object(
                    ["kind": .enumeration(["set", "delete", "expire", "flush", "gap"])],
                    optional: [
                        "key": .string, "version": .string, "content_type": .string,
                        "value": .string, "truncated": .boolean, "reason": .string,
                    ]))
        ]), makeRun: { arguments throws(GrepvineError) in try MCPChanges(arguments) })
}

/// A read of the change feed from a cursor until it has caught up or the result is full. Only whole
/// batches have a cursor, so a batch that does not fit is left to the next call.
struct MCPChanges: MCPToolRun {
    private struct Item {
        let kind: String
        var key: String?
        var version: GrepvineVersion?
        var contentType: String?
        var value: MCPExcerpt?
        var gap: FeedGap?

        var size: Int {
            (key?.utf8.count ?? 0) + (value?.text.utf8.count ?? 0) + 2 * MCPResult.itemOverhead
        }
    }

    private var query = ChangeQuery()
    private let wait: Duration
    private var items: [Item] = []
    private var cursor: String?
    private var missing = 0
    private var isCaughtUp = false
    private var isClosing = false

    /// The time after which a call returns what it has, although the feed has not caught up.
    private static let maxDuration = Duration.seconds(10)

    init(_ arguments: MCPArguments) throws(GrepvineError) {
        cursor = arguments.cursor
        query.start = cursor.map(GrepvineFeedStart.cursor) ?? .now
        query.prefix = try arguments.keyBytes("prefix")
        query.includesValues = arguments.flag("values")
        query.includesExpiries = arguments.flag("expiries")
        query.maxBatchEvents = arguments.integer("limit") ?? 100
        query.maxBatchBytes = MCPResult.maxBytes / 2
        wait = .seconds(arguments.integer("wait") ?? 0)
        var grep = try arguments.grep([.content])
        grep.query.keyPrefix = query.prefix
        grep.query.output = .keys
        if grep.testsContent { query.grep = grep.query }
    }

    func start() -> MCPToolStep { .send(.changes(query)) }

    mutating func receive(_ response: Response, elapsed: Duration) throws(GrepvineError)
        -> MCPToolStep
    {
        guard !isClosing else { return .finish(result) }
        guard case .changes(let batch) = response else {
            throw GrepvineError(unexpected: response)
        }
        let new = batch.events.compactMap(Self.item)
        let fits =
            items.count + new.count <= query.maxBatchEvents
            && (items + new).reduce(0) { $0 + $1.size } <= MCPResult.maxBytes
        if fits || items.isEmpty {
            // Nothing precedes the first batch of a feed that starts now.
            isCaughtUp = batch.isCaughtUp || (cursor == nil && new.isEmpty)
            items += new
            cursor = batch.cursor ?? cursor
            missing = batch.missingPartitions
        } else {
            isCaughtUp = false
        }
        isClosing =
            !fits || elapsed >= max(wait, Self.maxDuration)
            || (isCaughtUp && (!items.isEmpty || elapsed >= wait))
            || items.count >= query.maxBatchEvents
        let stream = batch.stream
        return .send(isClosing ? .changesCancel(stream: stream) : .changesNext(stream: stream))
    }

    private static func item(_ event: ChangeEvent) -> Item? {
        switch event {
        case .change(let change):
            Item(
                kind: change.kind.name, key: MCPKeyText.encoded(change.key.bytes),
                version: change.version, contentType: change.contentType?.recordName,
                value: change.value.map { MCPExcerpt($0) })
        case .flush(let version): Item(kind: "flush", version: version)
        case .gap(let gap): Item(kind: "gap", gap: gap)
        case .hit(let hit):
            Item(kind: "set", key: MCPKeyText.encoded(hit.key.bytes), version: hit.version)
        case .move, .endOfExisting: nil
        }
    }

    private var result: MCPResult {
        let gaps = items.compactMap(\.gap).map(\.partitions)
        let coverage = MCPCoverage(
            missing: gaps.reduce(missing, max),
            reasons: (missing > 0 ? ["unreachable"] : []) + (gaps.isEmpty ? [] : ["gap"]),
            hasMore: !isCaughtUp, cursor: cursor)
        return MCPResult(coverage, lines: items.isEmpty ? ["No changes."] : items.map(Self.text)) {
            $0.objects("changes", of: items, Self.write)
        }
    }

    private static func text(of item: Item) -> String {
        if let gap = item.gap {
            return "gap (\(gap.reason.rawValue)): changes were left out; read the documents again"
        }
        guard let key = item.key, let version = item.version else {
            return "flush: all keys were deleted"
        }
        let value = item.value.map { " " + JSONWriter.quoted($0.text) } ?? ""
        return "\(item.kind) \(key) (version \(version))\(value)"
    }

    private static func write(_ json: inout JSONWriter, _ item: Item) {
        json.member("kind", item.kind)
        let members = [
            ("key", item.key), ("version", item.version?.description),
            ("content_type", item.contentType), ("reason", item.gap?.reason.rawValue),
            ("value", item.value?.text),
        ]
        for case (let name, let text?) in members { json.member(name, text) }
        if let value = item.value { json.member("truncated", value.isTruncated) }
    }
}
