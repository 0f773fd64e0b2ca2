import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Reads `GrepQuery.timeField` from strings and hashes, and tests it against the query's bounds.
struct RecordTimeReader {
    private var extractors: [JSONExtractor]
    private let filter: GrepFilter
    private let now: GrepvineTime

    /// Returns nil if the query has no time field.
    init?(_ task: SearchTask) throws(PatternError) {
        guard let field = task.query.timeField else { return nil }
        extractors = try JSONExtractor.all(timeField: field, isRaw: task.query.target == .rawValues)
        filter = task.query.filter
        now = task.time
    }

    func admits(_ time: RecordTime) -> Bool {
        filter.notBefore.map { time.wall >= $0 } != false
            && filter.before.map { time.wall < $0 } != false
    }

    /// Returns nil if the value has no valid time.
    mutating func time(ofString value: UnsafeRawBufferPointer) -> RecordTime? {
        var time: RecordTime?
        for index in extractors.indices where time == nil {
            _ = extractors[index].forEachValue(inString: value) { time = RecordTime($0) }
        }
        return time
    }

    /// Returns nil if the record has no valid time.
    mutating func time(of record: RecordView, _ locator: inout RecordLocator) -> RecordTime? {
        guard record.holdsElements else {
            return locator.original(of: record).flatMap { self.time(ofString: $0.value) }
        }
        guard record.contentType.unchunked == .hash, var reader = CollectionReader(record, &locator)
        else { return nil }
        var object = FieldObject()
        for index in reader.parts.indices {
            guard let text = reader.text(index, &locator),
                object.json.count <= DecodedValue.maxBytes
            else { return nil }
            let decoded = DecodedElements(text, of: .hash, at: now)
            object.add(decoded.elements, of: decoded)
        }
        var time: RecordTime?
        for index in extractors.indices where time == nil {
            _ = object.json.withUnsafeBytes {
                extractors[index].forEachValue(in: $0, .fields) { time = RecordTime($0) }
            }
        }
        return time
    }
}
