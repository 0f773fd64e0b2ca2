package import GrepvineDistCore
import GrepvineReplication
import GrepvineTransport

/// Opaque pagination token for a grep (rule G1). It is authenticated with a key derived from the
/// cluster ID, so any node can resume from it, and a corrupt or foreign cursor is rejected.
/// Clients know that ID, so the contents are untrusted input.
package struct GrepCursor: Equatable {
    var position: GrepPosition
    /// The query's maximum record age, converted to an absolute time for the first page. A relative
    /// age such as "one hour" would shift between pages.
    var notBefore: WallTime?

    private static let format: UInt8 = 1
    /// Maximum length of the encoded cursor in characters: the longest key plus the other fields,
    /// in Base64.
    package static let maxLength = (Key.maxLength + 64) * 4 / 3 + 3

    func encoded(for query: GrepQuery, cluster: NodeID) -> String {
        var body = ByteWriter(capacity: position.key.bytes.count + 64)
        body.write(Self.format)
        body.write(Self.fingerprint(of: query, cluster))
        body.write(UInt64(position.line))
        body.write(UInt64(position.matchingLines))
        // A large maximum age ends before 1970, and 0 stands for none.
        body.write(UInt64(notBefore.map { max(1, $0.milliseconds) } ?? 0))
        body.write(uint16Prefixed: position.key.bytes)
        return Self.seal(of: cluster).text(of: body.bytes)
    }

    /// Returns the cursor that resumes a query after `position`. The query must have no relative
    /// age and no limit per document, which need state from earlier pages.
    package static func text(at position: GrepPosition, of query: GrepQuery, cluster: NodeID)
        -> String
    {
        GrepCursor(position, notBefore: query.filter.notBefore)
            .encoded(for: query, cluster: cluster)
    }

    /// Decodes a client's cursor. Throws unless this cluster issued it for the same query.
    init(_ text: String, for query: GrepQuery, cluster: NodeID) throws(Failure) {
        guard text.utf8.count <= Self.maxLength, let body = Self.seal(of: cluster).body(of: text)
        else { throw Self.invalid }
        var reader = ByteReader(body)
        guard reader.readUInt8() == Self.format, let fingerprint = reader.readUInt64(),
            let line = reader.readCount(),
            let matchingLines = reader.readCount(),
            let time = reader.readUInt64().flatMap(Int64.init(exactly:)),
            let key = reader.readUInt16Prefixed(), reader.remaining == 0
        else { throw Self.invalid }
        guard fingerprint == Self.fingerprint(of: query, cluster) else { throw Self.queryMismatch }
        position = GrepPosition(key: Key(Array(key)), line: line, matchingLines: matchingLines)
        notBefore = time == 0 ? nil : WallTime(milliseconds: time)
    }

    init(_ position: GrepPosition, notBefore: WallTime?) {
        self.position = position
        self.notBefore = notBefore
    }

    /// A hash of the query that is the same for all its pages. It omits the limits and the fields
    /// that the cursor carries, which may change between pages.
    private static func fingerprint(of query: GrepQuery, _ cluster: NodeID) -> UInt64 {
        var query = query
        (query.limit, query.cursor) = (nil, nil)
        (query.maxBytes, query.maxReplyBytes) = (nil, nil)
        query.atLeast = []
        if query.filter.notBefore != nil || query.filter.newerThan != nil {
            (query.filter.notBefore, query.filter.newerThan) = (WallTime(milliseconds: 1), nil)
        }
        return SipHash.hash(Request.grep(query).encoded(), seal(of: cluster).key).low
    }

    private static func seal(of cluster: NodeID) -> CursorSeal {
        CursorSeal("grepvine grep cursor", cluster: cluster)
    }

    static let invalid = Failure(
        .badCursor,
        "cursor is corrupt or was issued by another cluster; restart the query without it")
    static let queryMismatch = Failure(
        .badCursor,
        "cursor belongs to another query; only the limit, byte budgets and timeout may"
            + " change between pages")
}
