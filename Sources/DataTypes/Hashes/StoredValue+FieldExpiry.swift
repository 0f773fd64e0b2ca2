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
        lineRanges(in: text).compactMap { line in
            guard count(tab, in: text, line) > 1 else { return nil }
            var start = line.lowerBound
            for _ in 0..<2 { start = (text[start...].firstIndex(of: tab) ?? start) + 1 }
            let digits = text[start..<line.upperBound].prefix { $0 != tab && $0 != lineFeed }
            return Int64(decimal: Array(digits)).map { (line, GrepvineTime(milliseconds: $0)) }
        }
    }
}
