import GrepvineDataTypes
import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

extension MCPTool {
    static let read = MCPTool(
        name: "read", title: "Read a document",
        description: "Returns a document, or a range of its lines, and its version. Lines are"
            + " numbered from 1, as by grep. In the text, each line follows its number and a"
            + " colon, which are not part of the document. Content that is not UTF-8 is returned"
            + " in Base64, or with escapes if it was decoded.",
        isReadOnly: true,
        parameters: [
            .key, MCPParameter("first_line", .integer(lineNumbers), "Default: 1."),
            MCPParameter("last_line", .integer(lineNumbers), "Default: the last line."), .cursor,
            MCPParameter(
                "decode", .flag,
                "Remove compression and base64, as grep does. Default: true. If a result has"
                    + " encodings, read with false before you edit or write the document."),
        ],
        output: .covered([
            "key": .string, "version": .string, "content": .string,
            "content_type": .string.described("text, json, bytes, or the type of a collection."),
            "encodings": .array(of: .string),
            "encoding": .enumeration(["text", "base64", "escaped"]), "expires_at": .string.orNull,
            "first_line": .integer, "last_line": .integer, "total_lines": .integer,
        ]), makeRun: { arguments throws(GrepvineError) in try MCPRead(arguments) })

    private static let lineNumbers = 1...Int(Int32.max)
}

/// A read at QUORUM of a range of lines. The cursor is a version and a byte offset, so it also
/// continues within a line that exceeds the size of a result.
struct MCPRead: MCPToolRun {
    private let key: GrepvineKey
    private let lines: ClosedRange<Int>
    private var cursor: (version: GrepvineVersion, offset: Int)?
    private var decoding: DecodedRead?

    private static let maxLines = 2000

    init(_ arguments: MCPArguments) throws(GrepvineError) {
        key = try arguments.key()
        let first = arguments.integer("first_line") ?? 1
        let last = arguments.integer("last_line") ?? .max
        guard first <= last else { throw .badArgument("last_line is before first_line") }
        lines = first...last
        if arguments.values["decode"] != .bool(false) { decoding = DecodedRead(key) }
        guard let parts = arguments.cursor?.split(separator: "+") else { return }
        guard parts.count == 2, let version = GrepvineVersion(parts[0]), let offset = Int(parts[1])
        else {
            throw Self.badCursor
        }
        cursor = (version, offset)
    }

    func start() -> MCPToolStep { .send(.get(key, .quorum)) }

    mutating func receive(_ response: Response, elapsed: Duration) throws(GrepvineError)
        -> MCPToolStep
    {
        switch try decoding?.receive(response) {
        case nil: return try finish(StoredEntry(document: response, of: key))
        case .send(let request): return .send(request)
        case .decode(let entry): return .decode(entry)
        case .finish(let found):
            guard let entry = found else { throw .notFound(key) }
            return try finish(entry)
        }
    }

    private var encodings: GrepEncodings { decoding?.encodings ?? [] }

    /// Returns whether a page is shown with escapes. Stored bytes are in Base64 instead, so that
    /// they can be written back.
    private func needsEscapes(_ page: ArraySlice<UInt8>, of entry: StoredEntry) -> Bool {
        (!encodings.isEmpty || entry.contentType.isCollection)
            && String(validating: page, as: UTF8.self) == nil
    }

    private func finish(_ entry: StoredEntry) throws(GrepvineError) -> MCPToolStep {
        guard cursor?.version ?? entry.version == entry.version else {
            throw .preconditionFailed("the document has changed; read it again without the cursor")
        }
        let (total, found) = LineRange(lines).locate(in: entry.value)
        guard var range = found?.offsets ?? (lines.lowerBound == 1 ? 0..<0 : nil) else {
            throw .badArgument(
                "first_line is \(lines.lowerBound), the document has \(total.counted("line"))")
        }
        var first = lines.lowerBound
        if let cursor {
            guard range.contains(cursor.offset) else { throw Self.badCursor }
            first += entry.value[range.lowerBound..<cursor.offset].count { $0 == 10 }
            range = cursor.offset..<range.upperBound
        }
        var end = Self.pageEnd(in: entry.value, range, size: MCPResult.maxBytes)
        if needsEscapes(entry.value[range.lowerBound..<end], of: entry) {
            end = Self.pageEnd(in: entry.value, range, size: MCPResult.maxBytes / 4)
        }
        let reasons = encodings.isUnreadable ? [MCPCoverage.unreadable] : []
        let next = end < range.upperBound ? "\(entry.version)+\(end)" : nil
        return .finish(
            result(
                entry, Array(entry.value[range.lowerBound..<end]), from: first, of: total,
                MCPCoverage(reasons: reasons, hasMore: next != nil, cursor: next)))
    }

    /// Returns the end of the last line in `range` that fits, or else of a part of the first line.
    private static func pageEnd(in value: [UInt8], _ range: Range<Int>, size: Int) -> Int {
        let window = range.prefix(size)
        let ends = window.filter { value[$0] == 10 }.prefix(maxLines)
        if window == range, ends.count < maxLines { return range.upperBound }
        return ends.last.map { $0 + 1 } ?? value.characterStart(at: window.upperBound)
    }

    private func result(
        _ entry: StoredEntry, _ page: [UInt8], from first: Int, of total: Int,
        _ coverage: MCPCoverage
    ) -> MCPResult {
        var lines = page.split(separator: 10, omittingEmptySubsequences: false)
        let isEscaped = needsEscapes(page[...], of: entry)
        if isEscaped { lines = lines.map { ArraySlice(BinaryExcerpt.escaping($0).utf8) } }
        let text = String(validating: lines.joined(separator: [UInt8(10)]), as: UTF8.self)
        if lines.last?.isEmpty == true { lines.removeLast() }
        let last = first + lines.count - 1
        let name = MCPKeyText.encoded(key.bytes)
        let heading =
            "\(name) (version \(entry.version), \(entry.contentType.recordName)"
            + (entry.expiry.map { ", expires at \($0.rfc3339)" } ?? "") + "), "
            + (total == 0 ? "empty" : "lines \(first)-\(last) of \(total)")
        let body =
            text == nil
            ? ["Not UTF-8; in Base64:", page.base64]
            : zip(first..., lines).map { "\($0):" + String(decoding: $1, as: UTF8.self) }
        return MCPResult(coverage, lines: [heading] + notes + body) { json in
            json.member("key", name)
            json.member("version", entry.version.description)
            json.member("content_type", entry.contentType.recordName)
            json.member("expires_at", entry.expiry?.rfc3339)
            json.member("first_line", first)
            json.member("last_line", last)
            json.member("total_lines", total)
            json.member("encoding", text == nil ? "base64" : isEscaped ? "escaped" : "text")
            json.member("encodings", encodings.names)
            json.member("content", text ?? page.base64)
        }
    }

    private var notes: [String] {
        guard !encodings.isEmpty else { return [] }
        let extent = encodings.isUnreadable ? "Only a part could be decoded" : "Decoded"
        return ["\(extent) (\(encodings)). To edit or write it, read it with decode: false."]
    }

    private static let badCursor = GrepvineError.notApplied(
        .badCursor, "the cursor is corrupt or belongs to a read of other lines")
}

extension StoredEntry {
    /// Returns the document in the response to a get. Throws if there is none, or a collection.
    init(document response: Response, of key: GrepvineKey) throws(GrepvineError) {
        guard case .entry(let found) = response else { throw GrepvineError(unexpected: response) }
        guard let entry = found else { throw .notFound(key) }
        guard !entry.contentType.isCollection else {
            throw .notApplied(
                .wrongType,
                "the key holds a Redis \(entry.contentType.redisName), whose elements only grep"
                    + " and a read with decode can show")
        }
        self = entry
    }
}
