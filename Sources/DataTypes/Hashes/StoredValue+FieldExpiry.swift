import CLines
package import GrepvineDistCore

/// Converts between a value and the contents of its record, which differ only for an unchunked hash
/// whose fields all expire.
///
/// The record of such a hash expires with its last field, so that replicas, KEYS, grep and every
/// other reader see the key disappear without parsing it. If the key has an expiry of its own that
/// is not earlier, that time is kept in a fourth column of the last line.
extension StoredValue {
    /// Creates the value that a record holds, with the key's own expiry.
    package init(
        recordBytes bytes: [UInt8], _ type: GrepvineContentType, recordExpiry: GrepvineTime?
    ) {
        guard type == .hash, recordExpiry != nil, let hash = ExpiringHash(bytes),
            hash.lastFieldExpiry == recordExpiry
        else {
            self.init(bytes, type, expiry: recordExpiry)
            return
        }
        self.init(hash.text(keyExpiry: nil), type, expiry: hash.keyExpiry)
    }

    package init(_ entry: StoredEntry) {
        self.init(recordBytes: entry.value, entry.contentType, recordExpiry: entry.expiry)
    }

    /// The bytes and the expiry of the record that stores this value.
    package var recordContents: (bytes: [UInt8], expiry: GrepvineTime?) {
        let bytes = bytes
        guard contentType == .hash, let hash = ExpiringHash(bytes) else { return (bytes, expiry) }
        if let expiry, expiry < hash.lastFieldExpiry { return (bytes, expiry) }
        return (hash.text(keyExpiry: expiry), hash.lastFieldExpiry)
    }

    /// Returns the earliest expiry after `time` of one of `expiringFields`; nil if there is none.
    package func firstFieldExpiry(after time: GrepvineTime) -> GrepvineTime? {
        expiringFields.map { $0.expiry }.filter { $0 > time }.min()
    }

    /// The fields with an expiry in an unchunked hash, or in the root or one chunk of a hash.
    var expiringFields: [(name: [UInt8], expiry: GrepvineTime)] {
        let text = contentType.isChunkedTable ? RootRecord.patches(in: bytes) : bytes
        return CollectionTextCodec.expiringLines(in: text).map {
            (CollectionTextCodec.element(text[$0.line]).name, $0.expiry)
        }
    }

    /// Returns an unchunked value without the hash fields that have expired at `time`, or nil if
    /// nothing is left of it.
    package func unexpired(at time: GrepvineTime) -> StoredValue? {
        if let expiry, expiry <= time { return nil }
        guard contentType == .hash else { return self }
        let text = bytes
        var kept = [UInt8]()
        var start = 0
        for (line, expiry) in CollectionTextCodec.expiringLines(in: text) where expiry <= time {
            kept += text[start..<line.lowerBound]
            start = line.upperBound
        }
        kept += text[start...]
        return kept.isEmpty ? nil : StoredValue(kept, .hash, expiry: expiry)
    }
}

extension CollectionTextCodec {
    /// Returns the lines of a hash's fields that have an expiry, which is their third column.
    static func expiringLines(in text: [UInt8]) -> [(line: Range<Int>, expiry: GrepvineTime)] {
        lineRanges(in: text).compactMap { line in expiry(on: text[line]).map { (line, $0) } }
    }

    /// Appends the line of a field with another expiry.
    static func append(
        _ line: ArraySlice<UInt8>, expiringAt expiry: GrepvineTime?, to text: inout [UInt8]
    ) {
        let nameEnd: Int = line.startIndex + columnLength(of: line)
        if nameEnd < line.endIndex, line[nameEnd] == tab {
            text += line[...(nameEnd + columnLength(of: line[(nameEnd + 1)...]))]
        } else {
            text += line[..<nameEnd] + [tab]
        }
        if let expiry {
            text.append(tab)
            if expiry.milliseconds < 0 { text.append(UInt8(ascii: "-")) }
            text.append(decimal: expiry.milliseconds.magnitude)
        }
        text.append(lineFeed)
    }

    static func expiry(on line: ArraySlice<UInt8>) -> GrepvineTime? {
        // The searches stay within the line, and the pointer does not escape.
        let digits: Range<Int> = unsafe line.withUnsafeBufferPointer { bytes in
            var start: Int = 0
            for _ in 0..<2 where start < bytes.count {
                start = unsafe grepvine_column_end(bytes.baseAddress, start, bytes.count) + 1
            }
            guard start < bytes.count else { return 0..<0 }
            return start..<(unsafe grepvine_column_end(bytes.baseAddress, start, bytes.count))
        }
        guard !digits.isEmpty else { return nil }
        let start: Int = line.startIndex + digits.lowerBound
        return Int64(decimal: line[start..<start + digits.count]).map {
            GrepvineTime(milliseconds: $0)
        }
    }
}
