import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Replaces the stored bytes of a value with tags by those that a query is meant to search.
final class TagViewReader {
    private enum Mode {
        case view(TagView)
        /// The names of the tags if the query selects them, and otherwise the value.
        case namesOrValue
        /// A value with the stamp of an earlier client gets the header that it has in a backup.
        case stampAsHeader
    }

    private let query: GrepQuery
    private let mode: Mode
    /// The scanner has compiled the same query, so this cannot fail. Most searches never need it.
    private lazy var nameMatcher = try? LineMatcher(query)
    private var buffer = UnsafeMutableRawBufferPointer(start: nil, count: 0)

    /// Returns nil if the query searches the stored bytes of every value.
    init?(_ query: GrepQuery) {
        self.query = query
        if let view = query.tagView {
            mode = .view(view)
        } else if query.options.isForChange {
            // No value may be deleted for what the rest of its header has or lacks.
            guard query.selectsByContent, !query.target.isListing else { return nil }
            mode = query.selectsByTagName ? .namesOrValue : .view(.value)
        } else if query.seeksTags {
            mode = .stampAsHeader
        } else {
            return nil
        }
    }

    deinit { buffer.deallocate() }

    /// The kind of record whose bytes may be replaced.
    var replaced: TaggedRecords { if case .stampAsHeader = mode { .stamped } else { .withHeader } }

    /// Returns the bytes to search in place of a string without a stamp, or nil to search it as it is.
    func bytes(of stored: UnsafeRawBufferPointer) -> [UInt8]? {
        switch mode {
        case .view(let view): return view.bytes(of: stored)
        case .stampAsHeader: return nil
        case .namesOrValue:
            guard let names = TagView.names.bytes(of: stored) else { return nil }
            return selects(names) ? names : TagView.value.bytes(of: stored)
        }
    }

    private func selects(_ names: [UInt8]) -> Bool {
        var hits = HitList()
        TagKey.named("").bytes.withUnsafeBytes { key in
            _ = names.withUnsafeBytes {
                nameMatcher?.search(value: $0, key: key, version: .zero, after: nil, into: &hits)
            }
        }
        return hits.first?.matchingLines ?? 0 > 0
    }

    /// Returns an uncompressed record, or its copy if it has tags. The copy is valid until the next
    /// call.
    func read(_ record: RecordView) -> RecordView {
        guard record.contentType.isString else { return record }
        let replacement =
            replaced == .stamped && record.isStamped
            ? TagHeader.unusable(Array(record.value), record.contentType) : bytes(of: record.value)
        guard let bytes = replacement else { return record }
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

extension GrepQuery {
    /// Whether a change also takes the values that have a tag whose name matches. A name has no
    /// members, and what it lacks is no reason to delete a value.
    fileprivate var selectsByTagName: Bool {
        !pattern.isEmpty && !options.inverted && output != .keysWithoutMatch
            && filter.jsonPath == nil && filter.excluded.isEmpty && timeField == nil
    }

    /// Whether this is the search by which a keyspace learns whether it has values with tags.
    fileprivate var seeksTags: Bool {
        target == .rawValues && options.isLiteral && pattern == TagHeader.marker
    }
}
