import GrepvineDistCore
import GrepvineStorage

/// What a search reads of a string that has the Swift client's tags in its bytes
/// (docs/internals/file-formats.md). Without a view, it reads the stored bytes.
///
/// A query names its view by a glob that excludes no key, which earlier releases accept too.
enum TagView: String, CaseIterable {
    /// The bytes that the application has written.
    case value = "![]value"
    /// The names of the tags, one on each line.
    case names = "![]tags"

    init?(_ query: GrepQuery) {
        guard let view = query.filter.globs.last.flatMap(Self.init(rawValue:)) else { return nil }
        self = view
    }

    private static let objectStart = Array(#"{"$grepvine":"<#>"#.utf8)
    private static let wrappedStart = Array(#","$grepvine:":"#.utf8)
    private static let lineStart = Array(#"\#n"$grepvine":"<#>"#.utf8)
    private static let lineEnd = Array(#""<#>"#.utf8)
    /// The characters between the backslash of a tab and the name that follows it.
    private static let nameOffset = 33

    /// Returns the bytes to search, or nil if the string has no tags.
    func bytes(of stored: UnsafeRawBufferPointer) -> [UInt8]? {
        guard stored.starts(with: Self.objectStart) else {
            let body = stored.dropLast(Self.lineEnd.count)
            guard stored[body.endIndex...].elementsEqual(Self.lineEnd),
                let start = body.lastIndex(of: UInt8(ascii: "\n")),
                body[start...].starts(with: Self.lineStart)
            else { return nil }
            return self == .value ? Array(stored[..<start]) : Self.names(in: body[start...])
        }
        guard let end = stored[Self.objectStart.count...].firstIndex(of: UInt8(ascii: "\"")) else {
            return nil
        }
        guard self == .value else { return Self.names(in: stored[..<end]) }
        let rest = stored[(end + 1)...]
        if rest.starts(with: Self.wrappedStart), rest.last == UInt8(ascii: "}") {
            return Array(rest.dropFirst(Self.wrappedStart.count).dropLast())
        }
        return [stored[0]] + rest.dropFirst(rest.first == UInt8(ascii: ",") ? 1 : 0)
    }

    /// Each backslash begins a tab before a tag, or an escape such as `\u0022` within its name.
    private static func names(in header: Slice<UnsafeRawBufferPointer>) -> [UInt8] {
        var text: [UInt8] = []
        for part in header.split(separator: UInt8(ascii: "\\")).dropFirst() {
            if part.first == UInt8(ascii: "t") {
                text += [UInt8(ascii: "\n")] + part.dropFirst(nameOffset)
            } else {
                let code = String(decoding: part.dropFirst().prefix(4), as: UTF8.self)
                text += (UInt8(code, radix: 16).map { [$0] } ?? []) + part.dropFirst(5)
            }
        }
        return Array(text.dropFirst())
    }
}

/// Makes copies of records whose values are those of a `TagView`.
final class TagViewReader {
    private let view: TagView
    private var buffer = UnsafeMutableRawBufferPointer(start: nil, count: 0)

    init(_ view: TagView) { self.view = view }

    deinit { buffer.deallocate() }

    /// Returns an uncompressed record, or its copy if it has tags. The copy is valid until the next
    /// call.
    func read(_ record: RecordView) -> RecordView {
        guard record.contentType.isString, let bytes = view.bytes(of: record.value) else {
            return record
        }
        return bytes.withUnsafeBytes { value in
            let source = RecordWriter.Source(
                key: record.key, version: record.version, kind: .value, expiry: record.expiry,
                contentType: record.contentType, partition: record.partition, value: value)
            let needed = source.size + MemorySegment.padding
            if buffer.count < needed {
                buffer.deallocate()
                buffer = .allocate(byteCount: needed + needed / 4, alignment: 8)
            }
            let copy = buffer.baseAddress.unsafelyUnwrapped
            RecordWriter.write(source, at: copy, withChecksum: false)
            return RecordView(start: copy)
        }
    }
}
