import GrepvineDistCore
import GrepvineJSON

extension MCPTool {
    static let list = MCPTool(
        name: "list", title: "List keys",
        description: "Lists keys in order. With the delimiter /, it lists one level of a folder:"
            + " the keys directly under the prefix, and the folders below it as prefixes.",
        isReadOnly: true,
        parameters: [
            .prefix,
            MCPParameter(
                "delimiter",
                "Keys that contain this text after the prefix are replaced by their beginning, up"
                    + " to and including the delimiter. Default: none."),
            MCPParameter(
                "limit", .integer(1...1000), "The maximum number of entries. Default: 200."),
            .cursor,
        ],
        output: .covered([
            "keys": .array(of: .object(["key": .string, "version": .string])),
            "prefixes": .array(of: .string),
        ]), makeRun: { arguments throws(GrepvineError) in try MCPList(arguments) })
}

/// One page of a listing at QUORUM.
struct MCPList: MCPToolRun {
    private(set) var listing: KeyListing
    /// The cluster's ID, once a grep has needed a cursor.
    private var cluster: NodeID?

    init(_ arguments: MCPArguments) throws(GrepvineError) {
        listing = try KeyListing(
            prefix: arguments.keyBytes("prefix"), delimiters: [arguments.keyBytes("delimiter")],
            limit: arguments.integer("limit") ?? 200, cursor: arguments.cursor,
            maxBytes: MCPResult.maxBytes, entryOverhead: MCPResult.itemOverhead)
    }

    init(_ listing: KeyListing) { self.listing = listing }

    mutating func start() -> MCPToolStep {
        guard cluster != nil || listing.page.position == nil else { return .send(.topology) }
        return listing.nextGrep(cluster: cluster).map(MCPToolStep.send) ?? finish()
    }

    mutating func receive(_ response: Response, elapsed: Duration) throws(GrepvineError)
        -> MCPToolStep
    {
        if case .topology(let topology) = response {
            cluster = topology.clusterID
            return start()
        }
        guard case .hits(let batch) = response else { throw GrepvineError(unexpected: response) }
        switch listing.add(batch, elapsed: elapsed) {
        case .nextBatch: return .send(.grepNext(stream: batch.stream))
        case .nextGrep: return start()
        case .done: return finish()
        }
    }

    private func finish() -> MCPToolStep {
        let page = listing.page
        let names = (page.keys.map(\.key.bytes) + page.commonPrefixes)
            .sorted { $0.lexicographicallyPrecedes($1) }.map(MCPKeyText.encoded)
        let coverage = MCPCoverage(
            listing.summary, hasMore: listing.hasMore,
            cursor: listing.hasMore ? page.position?.cursor : nil)
        let result = MCPResult(coverage, lines: names.isEmpty ? ["No keys."] : names) { json in
            json.objects("keys", of: page.keys) { json, entry in
                json.member("key", MCPKeyText.encoded(entry.key.bytes))
                json.member("version", entry.version.description)
            }
            json.member("prefixes", page.commonPrefixes.map(MCPKeyText.encoded))
        }
        return .finish(result)
    }
}
