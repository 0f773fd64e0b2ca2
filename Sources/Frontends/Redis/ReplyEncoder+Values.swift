import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// A borrowed view of the value that a read has returned, in a record or in an `Entry`.
struct FetchedValue {
    let bytes: UnsafeRawBufferPointer
    let contentType: ContentType
    /// The expiry of the record, which for a hash can be earlier than that of the key.
    let recordExpiry: WallTime?

    init(_ record: RecordView) {
        (bytes, contentType, recordExpiry) = (record.value, record.contentType, record.expiry)
    }

    private init(_ bytes: UnsafeRawBufferPointer, of entry: Entry) {
        (self.bytes, contentType, recordExpiry) = (bytes, entry.contentType, entry.expiry)
    }

    static func with(_ entry: Entry?, _ body: (FetchedValue?) -> Void) {
        guard let entry else { return body(nil) }
        entry.value.withUnsafeBytes { body(FetchedValue($0, of: entry)) }
    }

    var stored: StoredValue {
        StoredValue(recordBytes: Array(bytes), contentType, recordExpiry: recordExpiry)
    }

    var keyExpiry: WallTime? { contentType == .hash ? stored.expiry : recordExpiry }
}

/// Encodes the replies of commands that only read one value.
extension ReplyEncoder {
    /// - Parameter value: Nil if the key does not exist.
    func append(
        _ value: FetchedValue?, _ format: ReplyFormat, _ version: RESPVersion,
        to output: inout IOBuffer
    ) {
        switch format {
        case .readCommand(let command, _):
            if let listing = CollectionListing(command),
                append(listing, of: value, version, &output)
            {
                return
            }
            var stored = value?.stored
            append(
                result(of: command, on: &stored), nullEncoding: command.nullEncoding, version,
                to: &output)
        case .values:
            output.appendArrayHeader(1)
            Self.appendStringValue(value, version, to: &output)
        case .existingCount: output.appendInteger(value == nil ? 0 : 1)
        case .length where value?.contentType.isCollection != true:
            output.appendInteger(value?.bytes.count ?? 0)
        case .type: output.appendSimpleString(value?.contentType.redisName ?? "none")
        case .ttl(let milliseconds): append(remaining: value, milliseconds, &output)
        case .expiryTime(let milliseconds): append(time: value, milliseconds, &output)
        default: Self.appendString(value, version, to: &output)
        }
    }

    /// Writes the reply to GET.
    @inline(__always)
    static func appendString(
        _ value: FetchedValue?, _ version: RESPVersion, to output: inout IOBuffer
    ) {
        guard let value else { return output.appendNull(version) }
        guard !value.contentType.isCollection else {
            return output.appendError(ErrorReply.wrongType)
        }
        output.appendBulk(value.bytes)
    }

    /// Writes one element of an MGET reply. A key that holds a collection yields null instead of an
    /// error.
    static func appendStringValue(
        _ value: FetchedValue?, _ version: RESPVersion, to output: inout IOBuffer
    ) {
        appendString(value?.contentType.isCollection == true ? nil : value, version, to: &output)
    }

    /// Writes a listing directly from the text of the collection. Returns false, without writing,
    /// if the command has to be evaluated.
    private func append(
        _ listing: CollectionListing, of value: FetchedValue?, _ version: RESPVersion,
        _ output: inout IOBuffer
    ) -> Bool {
        let bytes = value?.bytes ?? UnsafeRawBufferPointer(start: nil, count: 0)
        let buffer = bytes.assumingMemoryBound(to: UInt8.self)
        let text = buffer.span
        guard value?.contentType ?? listing.contentType == listing.contentType,
            let count = listing.elementCount(in: text)
        else { return false }
        switch listing {
        case .fieldsAndValues: output.appendMapHeader(count, version)
        case .fields, .values: output.appendArrayHeader(count)
        case .members: output.appendSetHeader(count, version)
        }
        listing.forEachString(in: text) {
            output.appendBulk(UnsafeRawBufferPointer(rebasing: bytes[$0]))
        }
        return true
    }

    private func append(
        remaining value: FetchedValue?, _ milliseconds: Bool, _ output: inout IOBuffer
    ) {
        guard let value else { return output.appendInteger(-2) }
        guard let expiry = value.keyExpiry else { return output.appendInteger(-1) }
        let ttl = max(0, (expiry - now.wall).wholeMilliseconds)
        output.appendInteger(milliseconds ? ttl : ttl.roundedToSeconds)
    }

    private func append(time value: FetchedValue?, _ milliseconds: Bool, _ output: inout IOBuffer) {
        guard let value else { return output.appendInteger(-2) }
        guard let expiry = value.keyExpiry else { return output.appendInteger(-1) }
        output.appendInteger(milliseconds ? expiry.milliseconds : expiry.milliseconds / 1000)
    }
}
