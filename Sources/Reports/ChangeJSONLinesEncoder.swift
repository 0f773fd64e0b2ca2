package import GrepvineDistCore
import GrepvineJSON
package import GrepvineTransport

/// The encoder of a change feed or a followed grep as JSON Lines, for HTTP and the command line.
/// `docs/reference/http.md` describes the records.
///
/// A stream is written in steps of bounded size, because one hit or value can be very large.
package struct ChangeJSONLinesEncoder {
    /// A value of which only a part has been written.
    private struct PartialValue {
        let bytes: [UInt8]
        let isText: Bool
        var offset = 0
    }

    private var events: ArraySlice<ChangeEvent> = []
    private var checkpoint: [UInt8]?
    private var hits: GrepJSONLinesEncoder
    private var value: PartialValue?

    /// The number of bytes of a value that are encoded at a time. It is a multiple of three, so
    /// that Base64 needs no padding in between.
    private static let sliceSize = 48 << 10

    /// - Parameter output: The output mode of the followed grep, if there is one.
    package init(_ output: GrepQuery.Output = .lines, includesTimes: Bool = false) {
        hits = GrepJSONLinesEncoder(output, includesVersions: true, includesTimes: includesTimes)
    }

    /// Returns the records of one event, each with its line feed. Only a hit can have several.
    ///
    /// - Parameters:
    ///   - event: The event to encode.
    ///   - output: The output mode of the followed grep, if there is one.
    package static func records(of event: ChangeEvent, output: GrepQuery.Output = .lines) -> [UInt8]
    {
        var encoder = Self(output)
        var buffer = IOBuffer()
        encoder.events = [event]
        encoder.append(to: &buffer, upTo: .max)
        return Array(buffer.readable)
    }

    /// Returns the record that follows the events of a batch.
    package static func checkpoint(cursor: String, isCaughtUp: Bool, missingPartitions: Int)
        -> [UInt8]
    {
        JSONWriter.record("checkpoint") { json in
            json.member("cursor", cursor)
            json.member("caught_up", isCaughtUp)
            json.member("missing_partitions", missingPartitions)
        }
    }

    /// Starts the next batch. The previous batch must have been written completely.
    package mutating func startBatch(_ batch: ChangeBatch) {
        events = batch.events[...]
        checkpoint = batch.cursor.map {
            Self.checkpoint(
                cursor: $0, isCaughtUp: batch.isCaughtUp, missingPartitions: batch.missingPartitions
            )
        }
    }

    package var hasMore: Bool {
        isWithinRecord || hits.hasMore || !events.isEmpty || checkpoint != nil
    }

    /// Whether the output ends in the middle of a record.
    package var isWithinRecord: Bool { value != nil }

    /// Appends records until `buffer` holds `limit` bytes or the current batch is exhausted.
    package mutating func append(to buffer: inout IOBuffer, upTo limit: Int) {
        while hasMore, buffer.count < limit {
            if isWithinRecord {
                appendSlice(to: &buffer)
            } else if hits.hasMore {
                hits.append(to: &buffer, upTo: limit)
            } else if let event = events.popFirst() {
                begin(event, in: &buffer)
            } else if let record = checkpoint.take() {
                buffer.append(record)
            }
        }
        // An empty slice would keep the values of the whole batch in memory.
        if events.isEmpty { events = [] }
    }

    private mutating func begin(_ event: ChangeEvent, in buffer: inout IOBuffer) {
        switch event {
        case .change(let change): begin(change, in: &buffer)
        case .hit(let hit): hits.startBatch(GrepBatch(stream: 0, hits: hit.list), elapsed: .zero)
        case .flush(let version):
            buffer.append(JSONWriter.record("flush") { $0.member("version", "\(version)") })
        case .gap(let gap):
            buffer.append(
                JSONWriter.record("gap") { json in
                    json.member("reason", gap.reason.rawValue)
                    json.member("partitions", gap.partitions)
                })
        case .move: break
        case .endOfExisting: buffer.append(JSONWriter.record("end_of_existing") { _ in })
        }
    }

    private mutating func begin(_ change: GrepvineChange, in buffer: inout IOBuffer) {
        let record = JSONWriter.record("change") { json in
            json.member("key", orBase64: "key_bytes", change.key.bytes)
            json.member("version", change.version.description)
            json.member("kind", change.kind.name)
            json.member("content_type", change.contentType?.recordName)
            json.member("expiry", change.expiry?.milliseconds)
        }
        guard let bytes = change.value else { return buffer.append(record) }
        // The value is the last member, so the record is left open.
        record.dropLast("}\n".utf8.count).withUnsafeBytes { buffer.append($0) }
        let isText = change.isText ?? (String(validating: bytes, as: UTF8.self) != nil)
        if isText { buffer.append(#","value":""#) } else { buffer.append(#","value_bytes":""#) }
        value = PartialValue(bytes: bytes, isText: isText)
    }

    /// Appends the next part of the value, and closes the record after the last one.
    private mutating func appendSlice(to buffer: inout IOBuffer) {
        guard let value else { return }
        var end = min(value.offset + Self.sliceSize, value.bytes.count)
        if value.isText {
            while end < value.bytes.count, UTF8.isContinuation(value.bytes[end]) { end += 1 }
            value.bytes[value.offset..<end].withUnsafeBytes { _ = buffer.append(escapingJSON: $0) }
        } else {
            var encoded: [UInt8] = []
            Base64.append(Array(value.bytes[value.offset..<end]), to: &encoded)
            buffer.append(encoded)
        }
        self.value?.offset = end
        guard end == value.bytes.count else { return }
        buffer.append("\"}\n")
        self.value = nil
    }
}
