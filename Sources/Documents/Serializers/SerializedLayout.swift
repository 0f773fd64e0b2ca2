/// The probable format of a value and the position of its payload, judged by a few bytes.
struct SerializedLayout {
    let format: Serializer
    /// The size of the cache library's header, or 0.
    let start: Int
    /// The end of the payload, after which the library may have a trailer.
    let end: Int

    init?(of bytes: UnsafeRawBufferPointer) {
        guard bytes.count >= 3 else { return nil }
        var range = unsafe Self.hybridCachePayload(of: bytes) ?? 0..<bytes.count
        if let size = unsafe Self.headerSize(of: bytes), size <= bytes.count - 2 {
            range = size..<bytes.count
        }
        // JSON behind a header may have the byte order mark of UTF-8.
        if range.lowerBound > 1, range.count >= 5, unsafe bytes[range.lowerBound] == 0xef,
            unsafe bytes[range].starts(with: "\u{feff}".utf8)
        {
            range = range.dropFirst(3)
        }
        let payload = unsafe UnsafeRawBufferPointer(rebasing: bytes[range])
        // One byte is too little to tell a header from text.
        guard let format = unsafe Self.format(of: payload, allowsJSON: range.lowerBound > 1) else {
            return nil
        }
        self.format = format
        start = range.lowerBound
        end = range.upperBound
    }

    /// Returns the position of the payload in an entry of .NET's HybridCache; nil for other values.
    ///
    /// An entry starts and ends with the bytes 3 and 1. Its header has ten more bytes, the flags, the
    /// payload's size, the duration, the number of tags, the key and the tags. Numbers are varints,
    /// and each string follows its length.
    private static func hybridCachePayload(of bytes: UnsafeRawBufferPointer) -> Range<Int>? {
        let end = bytes.count - 2
        guard unsafe bytes[0] == 3 && bytes[1] == 1 && bytes[end] == 3 && bytes[end + 1] == 1 else {
            return nil
        }
        var position = 12
        func readNumber() -> UInt64? {
            var number: UInt64 = 0
            for shift in stride(from: 0, to: 64, by: 7) where position < end {
                let byte = unsafe bytes[position]
                position += 1
                number |= UInt64(byte & 0x7f) << shift
                if byte < 0x80 { return number }
            }
            return nil
        }
        guard readNumber() != nil, let size = readNumber(), readNumber() != nil,
            let tagCount = readNumber()
        else { return nil }
        for _ in 0...tagCount {
            guard let length = readNumber(), length <= end - position else { return nil }
            position += Int(length)
        }
        return size >= 2 && size == end - position ? position..<end : nil
    }

    private static func headerSize(of bytes: UnsafeRawBufferPointer) -> Int? {
        switch unsafe (Unicode.Scalar(bytes[0]), Unicode.Scalar(bytes[1])) {
        case ("!", _), ("\0", "\u{4}"):  // cachelib; Rails 7.0
            return 1
        case ("\0", "\u{11}") where bytes.count > 15:  // Rails 7.1: type, expiry and version
            let versionSize = unsafe bytes.loadUnaligned(fromByteOffset: 11, as: Int32.self)
            return 15 + max(0, Int(versionSize.littleEndian))
        case ("\u{9d}", _) where bytes.count > 13:  // Symfony: expiry and tags
            guard unsafe bytes[5] == 0 && bytes[9] == UInt8(ascii: "_") else { return nil }
            let tagsSize = unsafe bytes.loadUnaligned(fromByteOffset: 9, as: UInt32.self)
            return 13 + Int(tagsSize.bigEndian & 0xff_ffff)
        case ("{", "\""):  // dogpile.cache
            return unsafe bytes.begins(#"{"ct": "#) ? bytes.offset(after: "|") : nil
        case ("m", "s"), ("j", "s"):  // LangGraph
            return unsafe bytes.begins("msgpack:") ? 8 : bytes.begins("json:") ? 5 : nil
        case ("m", "d"), ("s", "h"):  // cashews: a signature
            guard unsafe bytes.begins("md5:") || bytes.begins("sha1:") || bytes.begins("sha256:")
            else { return nil }
            return unsafe bytes.offset(after: "_")
        default: return nil
        }
    }

    private static func format(of bytes: UnsafeRawBufferPointer, allowsJSON: Bool) -> Serializer? {
        let last = unsafe Unicode.Scalar(bytes[bytes.count - 1])
        switch unsafe (Unicode.Scalar(bytes[0]), Unicode.Scalar(bytes[1])) {
        case ("{", _), ("[", _): return allowsJSON ? .json : nil
        case ("\u{80}", _): return last == "." ? .pickle : nil
        case ("\u{81}"..."\u{9f}", _), ("\u{dc}"..."\u{df}", _), ("\u{cc}", "\u{80}"):
            return .messagePack
        case ("\u{4}", "\u{8}"): return .marshal
        case ("\u{ac}", "\u{ed}"): return .java
        case ("\0", "\0"): return unsafe bytes.begins("\0\0\0\u{2}") ? .php : nil
        case (_, ":"): return last == ";" || last == "}" ? .php : nil
        case _ where last == ";" || last == "}":
            // A session starts with a name, a bar and a type.
            guard let type = unsafe bytes.offset(after: "|"), type + 1 < bytes.count else {
                return nil
            }
            return unsafe ":;".utf8.contains(bytes[type + 1]) ? .php : nil
        case ("(", _), ("c", _), ("}", "q"), ("]", "q"):
            // Protocols 0 and 1 have no magic bytes.
            return last == "." ? .pickle : nil
        default: return nil
        }
    }
}

extension UnsafeRawBufferPointer {
    /// Returns the position after the first `delimiter`, if that is near enough to end a header.
    fileprivate func offset(after delimiter: Unicode.Scalar) -> Int? {
        unsafe prefix(80).firstIndex(of: UInt8(ascii: delimiter)).map { $0 + 1 }
    }
}
