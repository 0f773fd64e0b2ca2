package import GrepvineDistCore
import GrepvineNodeCore
import GrepvineTransport

/// Opaque pagination token for a grep (rule G1). It is authenticated with a key derived from the
/// cluster ID, so any node can resume from it, and a corrupt or foreign cursor is rejected.
/// Clients know that ID, so the contents are untrusted input.
package struct GrepCursor: Equatable {
    var position: GrepPosition
    /// The query's bounds on the age, converted to absolute times for the first page. A relative
    /// age such as "one hour" would shift between pages.
    var notBefore: GrepvineTime?
    var before: GrepvineTime?

    private static let format: UInt8 = 1

    func encoded(for query: GrepQuery, cluster: NodeID) -> String {
        var body = ByteWriter(capacity: position.key.bytes.count + 64)
        body.write(case: Self.format, Self.fingerprint(of: query, cluster), position)
        // A large age ends before 1970, where no record is, and 0 stands for none.
        for time in [notBefore, before] {
            body.write(UInt64(time.map { max(0, $0.milliseconds) + 1 } ?? 0))
        }
        return Self.seal(of: cluster).text(of: body.bytes)
    }

    /// Returns the cursor that resumes a query after `position`. The query must have no relative
    /// age and no limit per document, which need state from earlier pages.
    package static func text(at position: GrepPosition, of query: GrepQuery, cluster: NodeID)
        -> String
    {
        GrepCursor(position, notBefore: query.filter.notBefore, before: query.filter.before)
            .encoded(for: query, cluster: cluster)
    }

    /// Decodes a client's cursor. Throws unless this cluster issued it for the same query.
    init(_ text: String, for query: GrepQuery, cluster: NodeID) throws(GrepvineError) {
        guard text.utf8.count <= GrepQuery.maxCursorLength,
            let body = Self.seal(of: cluster).body(of: text)
        else { throw Self.invalid }
        var rest = body.span.bytes
        guard (try? rest.read(UInt8.self)) == Self.format,
            let fingerprint = try? rest.read(UInt64.self),
            let position = try? rest.read(GrepPosition.self),
            let start = try? rest.read(UInt64.self, Int64.init(exactly:)),
            let end = try? rest.read(UInt64.self, Int64.init(exactly:)), rest.isEmpty
        else { throw Self.invalid }
        guard fingerprint == Self.fingerprint(of: query, cluster) else { throw Self.queryMismatch }
        self.position = position
        notBefore = start == 0 ? nil : GrepvineTime(milliseconds: start - 1)
        before = end == 0 ? nil : GrepvineTime(milliseconds: end - 1)
    }

    init(_ position: GrepPosition, notBefore: GrepvineTime?, before: GrepvineTime? = nil) {
        self.position = position
        self.notBefore = notBefore
        self.before = before
    }

    /// A hash of the query that is the same for all its pages. It omits the limits and the fields
    /// that the cursor carries, which may change between pages.
    private static func fingerprint(of query: GrepQuery, _ cluster: NodeID) -> UInt64 {
        var query = query
        query.limit = nil
        query.cursor = nil
        query.maxBytes = nil
        query.maxReplyBytes = nil
        query.atLeast = []
        query.renewsTimeout = false
        let anyTime = GrepvineTime(milliseconds: 1)
        query.filter.resolveAges(at: anyTime)
        if query.filter.notBefore != nil { query.filter.notBefore = anyTime }
        if query.filter.before != nil { query.filter.before = anyTime }
        return SipHash.hash(Request.grep(query).encoded(), seal(of: cluster).key).low
    }

    private static func seal(of cluster: NodeID) -> CursorSeal {
        CursorSeal("grepvine grep cursor", cluster: cluster)
    }

    static let invalid = GrepvineError.notApplied(
        .badCursor,
        "cursor is corrupt or was issued by another cluster; restart the query without it")
    static let queryMismatch = GrepvineError.notApplied(
        .badCursor,
        "cursor belongs to another query; only the limit, byte budgets and timeout may"
            + " change between pages")
}

extension GrepQuery {
    /// Makes the time bounds absolute, and removes the cursor. Returns the cursor's position.
    mutating func resolve(at now: GrepvineTime, cluster: NodeID) throws(GrepvineError)
        -> GrepPosition?
    {
        filter.resolveAges(at: now)
        guard let text = cursor.take() else { return nil }
        let cursor = try GrepCursor(text, for: self, cluster: cluster)
        filter.notBefore = cursor.notBefore
        filter.before = cursor.before
        return cursor.position
    }
}
