package import GrepvineDistCore

extension GrepQuery: MsgpackStruct {
    /// Jobs store this encoding, so add new fields at the end.
    package static let msgpack = MsgpackLayout(
        defaults: Self(""),
        [
            .field(\.pattern),
            .derived("known grep options", get: \.switchBits) { $0.setSwitches($1) },
            .field(\.output), .field(\.binary), .field(\.contextBefore), .field(\.contextAfter),
            .keyPrefix(\.keyPrefix), .field(\.limit), .field(\.limitPerDocument),
            .field(\.filter.globs), .field(\.filter.required), .field(\.filter.excluded),
            .field(\.filter.contentType), .bound(\.filter.newerThan, \.filter.notBefore),
            .bound(\.filter.olderThan, \.filter.before), .field(\.filter.jsonPath),
            .field(\.cursor),
            .field(\.maxBytes), .field(\.maxReplyBytes), .keyVersions, .field(\.database),
            .field(\.isAtQuorum), .field(\.order), .field(\.grouping), .field(\.partitions),
            .field(\.timeField), .field(\.fields), .field(\.idOffset),
        ])

    /// The bit of each Boolean property in `switchBits`. Bits 12 to 14 hold the target.
    private static let switches: [(bit: UInt64, path: any WritableKeyPath<Self, Bool> & Sendable)] =
        [
            (0, \.options.isLiteral), (1, \.options.ignoresCase), (2, \.options.wholeWords),
            (3, \.options.inverted), (4, \.options.endsLinesWithCRLF),
            (5, \.options.searchesAllOwners),
            (8, \.renewsTimeout), (9, \.options.decodesMatches), (10, \.options.isForChange),
            (11, \.isAtOne), (15, \.viewsValue), (16, \.viewsNames),
        ]

    package func checkBounds() throws(MsgpackError) {
        guard filter.sizeProblem == nil
        else { throw .invalid("a document filter within the count and length limits") }
    }

    /// Reads the query of a job, which an earlier release may have stored without the later fields.
    /// An unknown field may narrow the query, so without it the job could delete other keys.
    static func readStored(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        let firstReleaseCount = 25
        let count = try reader.readArrayCount()
        guard (firstReleaseCount...msgpack.count).contains(count) else {
            throw .invalid("a query with known fields")
        }
        return try read(from: &reader, fields: count)
    }

    private var switchBits: UInt64 {
        var bits = UInt64(target.number) << 12
        for (bit, path) in Self.switches where self[keyPath: path] { bits |= 1 << bit }
        return bits
    }

    /// Sets the Boolean options and the target. Returns false for unknown bits, because ignoring
    /// them would change the meaning of the query.
    private mutating func setSwitches(_ encoded: UInt64) -> Bool {
        // The first stored jobs have the target in bits 6 and 7.
        let bits = encoded >> 12 == 0 ? encoded & ~0xc0 | (encoded & 0xc0) << 6 : encoded
        if let target = Target(number: UInt8(bits >> 12 & 7)) { self.target = target }
        for (bit, path) in Self.switches { self[keyPath: path] = bits >> bit & 1 != 0 }
        return switchBits == bits
    }

    private var isAtOne: Bool {
        get { consistency == .one }
        set { if newValue { consistency = .one } }
    }

    private var isAtQuorum: Bool {
        get { consistency == .quorum }
        set { if newValue { consistency = .quorum } }
    }

    private var viewsValue: Bool {
        get { tagView == .value }
        set { if newValue { tagView = .value } }
    }

    private var viewsNames: Bool {
        get { tagView == .names }
        set { if newValue { tagView = .names } }
    }
}

extension GrepQuery.Output: MsgpackValue { package static let expected = "a grep output mode" }
extension GrepQuery.Order: MsgpackValue { package static let expected = "an order of hits" }

extension GrepQuery.BinaryMode: MsgpackValue {
    package static let expected = "a mode for binary documents"
}

/// An array of the kind and its argument.
extension GrepGrouping: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) {
        let (kind, argument): (Int, String) =
            switch self {
            case .total: (0, "")
            case .jsonPath(let path): (1, path)
            case .match: (2, "")
            case .prefix: (3, "")
            case .interval(let length): (4, String(length.wholeMilliseconds))
            }
        writer.writeArray(count: 2)
        writer.write(count: kind)
        writer.write(argument)
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        try reader.enterArray(2)
        let kind = try reader.readCount()
        let argument = try reader.readString()
        switch (kind, Int64(argument)) {
        case (0, _): return .total
        case (1, _): return .jsonPath(argument)
        case (2, _): return .match
        case (3, _): return .prefix
        case (4, let length?): return .interval(.milliseconds(length))
        default: throw .invalid("a grouping")
        }
    }
}

extension PartitionSet: MsgpackValue {
    package func write(to writer: inout MsgpackWriter) { writer.write(partitions: elements) }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        Self(try reader.readPartitions())
    }
}

extension MsgpackLayout.Field {
    static func keyPrefix(_ path: WritableKeyPath<Value, [UInt8]>) -> Self {
        Self {
            $1.write(binary: $0[keyPath: path])
        } read: {
            (value, reader) throws(MsgpackError) in
            value[keyPath: path] = try reader.readKeyPrefix()
        }
    }
}

extension MsgpackLayout<GrepQuery>.Field {
    /// A relative age as a one-element array, or else an absolute time as a number.
    fileprivate static func bound(
        _ age: WritableKeyPath<GrepQuery, Duration?>,
        _ time: WritableKeyPath<GrepQuery, GrepvineTime?>
    ) -> Self {
        Self { query, writer in
            guard let age = query[keyPath: age] else {
                return writer.write(query[keyPath: time].map { Int(max(0, $0.milliseconds)) })
            }
            writer.write([Int(max(0, age.wholeMilliseconds))])
        } read: { (query, reader) throws(MsgpackError) in
            if try reader.enterSingleElementArrayIfPresent() {
                query[keyPath: age] = .milliseconds(try reader.readCount())
            } else if let milliseconds = try reader.read(Int?.self) {
                query[keyPath: time] = GrepvineTime(milliseconds: Int64(milliseconds))
            }
        }
    }

    /// The versions that the client has already seen, as a flat array: key, version, key, …
    fileprivate static var keyVersions: Self {
        Self { query, writer in
            writer.writeArray(count: query.atLeast.count * 2)
            for seen in query.atLeast {
                writer.write(seen.key)
                writer.write(seen.version)
            }
        } read: { (query, reader) throws(MsgpackError) in
            let count = try reader.readArrayCount()
            guard count.isMultiple(of: 2), count / 2 <= GrepQuery.maxKeyVersions else {
                throw .invalid("at most \(GrepQuery.maxKeyVersions) key-version pairs")
            }
            var bytes = 0
            for _ in 0..<count / 2 {
                let key = try reader.read(GrepvineKey.self)
                bytes += key.bytes.count
                guard bytes <= GrepQuery.maxKeyVersionBytes else {
                    throw .invalid("keys totalling at most \(GrepQuery.maxKeyVersionBytes) bytes")
                }
                query.atLeast.append(GrepQuery.KeyVersion(key, try reader.read()))
            }
        }
    }
}
