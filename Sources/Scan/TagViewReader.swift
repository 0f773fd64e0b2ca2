import GrepvineDistCore
import GrepvineStorage

extension GrepQuery {
    /// The view in which the query is run. A change with a negation always has one, because a header
    /// lacks what its value has, and would otherwise get the value deleted.
    var effectiveTagView: TagView? {
        guard tagView == nil, options.isForChange, target == .values else { return tagView }
        let isNegated =
            !pattern.isEmpty && (options.inverted || output == .keysWithoutMatch)
            || filter.jsonPath?.contains("!") == true
        return isNegated ? .value : nil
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
