import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// Reads `GrepQuery.timeField` from strings and hashes, and tests it against the query's bounds.
struct RecordTimeReader {
    /// Whether the time that was read last may have been misread.
    private(set) var isDoubtful = false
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

    /// Returns nil if the value has no valid time, or a doubtful one outside the bounds.
    mutating func time(ofString value: UnsafeRawBufferPointer) -> RecordTime? {
        var reading: Reading?
        for index in extractors.indices where reading == nil {
            _ = extractors[index].forEachValue(inString: value) { reading = Self.read($0) }
        }
        return accept(reading)
    }

    /// Returns nil if the record has no valid time, or a doubtful one outside the bounds.
    mutating func time(of record: RecordView, _ locator: inout RecordLocator) -> RecordTime? {
        isDoubtful = false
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
        var reading: Reading?
        for index in extractors.indices where reading == nil {
            _ = object.json.withUnsafeBytes {
                extractors[index].forEachValue(in: $0, .fields) { reading = Self.read($0) }
            }
        }
        return accept(reading)
    }

    private typealias Reading = (time: RecordTime, isDoubtful: Bool)

    private static func read(_ text: UnsafeRawBufferPointer) -> Reading? {
        RecordTime(text).map { ($0, $0.isDoubtful(text)) }
    }

    /// A record that its doubtful time excludes is counted like one without a time.
    private mutating func accept(_ reading: Reading?) -> RecordTime? {
        isDoubtful = reading?.isDoubtful == true
        guard let time = reading?.time, !isDoubtful || admits(time) else { return nil }
        return time
    }
}
