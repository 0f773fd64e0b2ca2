/// The key space of records that nodes create for themselves: chunks, commit records and system
/// records (docs/design/data-types.md). Clients cannot name these keys.
///
/// An internal key consists of the byte 0xFF, `grepvine`, a hash tag that selects the partition,
/// and a suffix. A chunk's suffix is `c`, its name, `/` and the key of its collection.
package enum InternalKey {
    package static let prefix = [0xff] + Array("grepvine".utf8)
    private static let chunkMarker = UInt8(ascii: "c")
    private static let systemMarker = UInt8(ascii: "s")
    private static let separator = UInt8(ascii: "/")

    /// The most bytes that a chunk's key has in addition to its name and its collection's key.
    package static let maxChunkOverhead = 18

    /// Whether `key` is internal. No valid UTF-8 begins like an internal key.
    ///
    /// This runs for every request. It takes concrete types, because a generic `package` function
    /// is not specialized in other modules.
    package static func contains(_ key: UnsafeRawBufferPointer) -> Bool {
        unsafe key.first == 0xff && key.starts(with: prefix)
    }

    package static func contains(_ key: [UInt8]) -> Bool {
        key.first == 0xff && key.starts(with: prefix)
    }

    static func key(in partition: Partition, suffix: [UInt8]) -> GrepvineKey {
        GrepvineKey(prefixes[Int(partition.number)] + suffix)
    }

    /// Returns the key of a chunk, which is in the same partition as its collection.
    package static func chunk(_ name: [UInt8], of collection: GrepvineKey) -> GrepvineKey {
        var key: [UInt8] = []
        key.reserveCapacity(maxChunkOverhead + name.count + collection.bytes.count)
        key += prefixes[Int(Partition(of: collection).number)]
        key.append(chunkMarker)
        key += name
        key.append(separator)
        key += collection.bytes
        return GrepvineKey(key)
    }

    /// Returns the key of a system record. Its name selects the partition, and its suffix is `s`
    /// and the name.
    static func systemRecord(_ name: String) -> GrepvineKey {
        key(in: Partition(of: GrepvineKey(name)), suffix: [systemMarker] + name.utf8)
    }

    /// Returns the key of the system record with the lease for computing or locking `key`, in that
    /// key's partition. Its name has a 128-bit hash of the key, so that its size is fixed.
    package static func lease(of key: GrepvineKey, isLock: Bool = false) -> GrepvineKey {
        let hash = SipHash.hash(key.bytes, SipHash.Key(low: 0, high: 0))
        let name = (isLock ? "lock:" : "lease:") + "\(hash.high.hexadecimal)\(hash.low.hexadecimal)"
        return self.key(in: Partition(of: key), suffix: [systemMarker] + name.utf8)
    }

    /// Whether `key` is that of a lock's record.
    package static func isLock(_ key: [UInt8]) -> Bool {
        isSystemRecord(key) && key.drop { $0 != UInt8(ascii: "}") }.starts(with: "}slock:".utf8)
    }

    package static func isSystemRecord(_ key: [UInt8]) -> Bool {
        guard contains(key), let tagEnd = key.firstIndex(of: UInt8(ascii: "}")) else {
            return false
        }
        return key[(tagEnd + 1)...].first == systemMarker
    }

    /// Splits the key of a chunk into its parts. Returns nil for any other key.
    package static func parseChunk(_ key: [UInt8]) -> (collection: GrepvineKey, name: [UInt8])? {
        guard contains(key), let tagEnd = key.firstIndex(of: UInt8(ascii: "}")),
            let nameEnd = key[tagEnd...].firstIndex(of: separator), key[tagEnd + 1] == chunkMarker
        else { return nil }
        return (GrepvineKey(Array(key[(nameEnd + 1)...])), Array(key[(tagEnd + 2)..<nameEnd]))
    }

    /// Returns where the key of the collection starts in the key of a chunk, without allocating.
    package static func collectionOffset(inChunk key: RawSpan) -> Int? {
        var isAfterTag = false
        for offset in 0..<key.byteCount {
            if isAfterTag, key[offset] == separator { return offset + 1 }
            if key[offset] == UInt8(ascii: "}") { isAfterTag = true }
        }
        return nil
    }

    /// For each partition, `prefix` and the hash tag `{n}` with the smallest number that puts a key
    /// there.
    private static let prefixes: [[UInt8]] = {
        var hashTags = Array(repeating: -1, count: Partition.count)
        var missing = Partition.count
        var number = 0
        while missing > 0 {
            let partition = Int(Partition(of: GrepvineKey("\(number)")).number)
            if hashTags[partition] < 0 {
                hashTags[partition] = number
                missing -= 1
            }
            number += 1
        }
        return hashTags.map { prefix + "{\($0)}".utf8 }
    }()
}

extension GrepvineKey {
    /// Whether a client may use these bytes as a key.
    package static func isValid(_ key: UnsafeRawBufferPointer) -> Bool {
        unsafe isReadable(key) && !TagKey.contains(key)
    }

    package static func isValid(_ key: [UInt8]) -> Bool { isReadable(key) && !TagKey.contains(key) }

    /// Whether a client may get and track this key: a valid key, or that of a tag.
    package static func isReadable(_ key: UnsafeRawBufferPointer) -> Bool {
        unsafe !key.isEmpty && key.count <= maxLength && !InternalKey.contains(key)
    }

    package static func isReadable(_ key: [UInt8]) -> Bool {
        !key.isEmpty && key.count <= maxLength && !InternalKey.contains(key)
    }

    /// Explains why a client may not use these bytes as a key; nil if it may.
    package static func validationError(_ key: [UInt8]) -> String? {
        guard !isValid(key) else { return nil }
        if TagKey.contains(key), isReadable(key) {
            return #"keys that begin with "\xfegrepvine:tag:" are reserved"#
        }
        return InternalKey.contains(key)
            ? #"keys that begin with "\xffgrepvine" are reserved"#
            : "key is \(key.count) bytes, the length must be 1 to \(maxLength) bytes"
    }
}
