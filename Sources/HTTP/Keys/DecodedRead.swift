package import GrepvineDistCore
import GrepvineReports
import GrepvineSearch

/// The steps from the response to a get to the decoded value, for HTTP and MCP. A chunked
/// collection is reassembled first (docs/design/data-types.md).
struct DecodedRead: Sendable {
    enum Step {
        case send(Request)
        /// The driver passes back `Entry.decodingResponse`, which it computes off the event loop.
        case decode(StoredEntry)
        /// The entry with its decoded text; nil if the key does not exist.
        case finish(StoredEntry?)
    }

    private enum Stage {
        case reading
        /// The root is nil until the node has read the current one.
        case reassembling(root: StoredEntry?)
        case decoding(StoredEntry)
    }

    private let key: GrepvineKey
    private var stage = Stage.reading
    private var pages: [UInt8] = []
    private var restarts = 0
    /// The encodings that were removed, and the reasons why a part is unreadable.
    private(set) var encodings: GrepEncodings = []

    private static let maxRestarts = 3
    /// The size up to which the event loop probes a string, so that a plain one needs no worker.
    private static let maxProbedBytes = 64 << 10

    init(_ key: GrepvineKey) { self.key = key }

    mutating func receive(_ response: Response) throws(GrepvineError) -> Step {
        switch (stage, response) {
        case (.reading, .entry(let found)):
            guard let entry = found, Self.mayNeedDecoding(entry) else { return .finish(found) }
            return entry.contentType.isChunked ? readPage(of: entry, at: 0) : decode(entry)
        case (.reassembling(let root), .atomic(let reply, _)): return try addPage(reply, of: root)
        case (.decoding(var entry), .atomic(.array(let fields), _)) where fields.count == 2:
            guard case .bytes(let text) = fields[0], case .integer(let bits) = fields[1] else {
                throw GrepvineError(unexpected: response)
            }
            entry.value = text
            encodings = GrepEncodings(rawValue: UInt32(bits))
            let hasNoText = encodings.isSubset(of: .unreadable) && !entry.contentType.isCollection
            guard encodings.isUnreadable, hasNoText || text.isEmpty else { return .finish(entry) }
            throw Self.unreadable(
                "the value cannot be decoded (\(encodings)); set decode to false for its bytes")
        default: throw GrepvineError(unexpected: response)
        }
    }

    private static func mayNeedDecoding(_ entry: StoredEntry) -> Bool {
        entry.contentType.isCollection || entry.value.count > maxProbedBytes
            || entry.value.withUnsafeBytes { ValueForms(of: $0) == .encoded }
    }

    private mutating func decode(_ entry: StoredEntry) -> Step {
        stage = .decoding(entry)
        return .decode(entry)
    }

    private mutating func readPage(of root: StoredEntry?, at cursor: Int) -> Step {
        stage = .reassembling(root: root)
        let read = CollectionPageRequest(
            root: root.map { CollectionPageRequest.Root($0.contentType, $0.value) }, cursor: cursor,
            maxBytes: 4 << 20)
        return .send(.atomic(key, read.command))
    }

    private mutating func addPage(_ reply: CommandReply, of root: StoredEntry?)
        throws(GrepvineError) -> Step
    {
        if reply == CollectionPage.staleRoot {
            guard restarts < Self.maxRestarts else {
                throw .notApplied(
                    .conflict, "the collection changed during each attempt to read it")
            }
            pages = []
            restarts += 1
            return readPage(of: nil, at: 0)
        }
        guard let page = CollectionPage(reply), var entry = root ?? page.root else {
            throw Self.unreadable("the node cannot reassemble the collection")
        }
        pages += page.bytes
        guard pages.count <= DecodedValue.maxBytes else {
            throw Self.unreadable(
                "the collection exceeds \(DecodedValue.maxBytes) bytes; grep shows its elements")
        }
        if let next = page.next { return readPage(of: entry, at: next) }
        entry.value = pages
        entry.contentType = entry.contentType.unchunked
        return decode(entry)
    }

    static let unreadableCode = GrepvineError.Code(rawValue: "unreadable")

    private static func unreadable(_ message: String) -> GrepvineError {
        GrepvineError.notApplied(unreadableCode, message)
    }
}

extension StoredEntry {
    /// Returns the decoded text and its encodings, for `DecodedRead`. This can take a tenth of a
    /// second, so the event loop must not call it.
    package func decodingResponse(at time: GrepvineTime) -> Response {
        var entry = self
        let encodings = entry.removeEncodings(
            at: time, limit: max(value.count, DecodedValue.maxBytes))
        return .atomic(.array([.bytes(entry.value), .count(Int(encodings.rawValue))]), version)
    }
}
