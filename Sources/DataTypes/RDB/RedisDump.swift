import GrepvineDistCore

/// Encodes and decodes the payloads of DUMP and RESTORE in Redis's RDB format, so that values can
/// be moved to and from Redis or Valkey. Decoding accepts untrusted input: it returns a value or
/// nil, and rejects any string or result larger than `maxSize`.
///
/// The format was derived from the files that Redis and Valkey write.
struct RedisDump {
    /// The RDB type codes. All of them can be decoded, but compact encodings such as ziplist and
    /// listpack are never written.
    private enum ObjectType: UInt8 {
        case string = 0
        case list = 1
        case set = 2
        case hash = 4
        case sortedSet = 5
        case listOfZiplist = 10
        case intset = 11
        case sortedSetOfZiplist = 12
        case hashOfZiplist = 13
        case quicklist = 14
        case hashOfListpack = 16
        case sortedSetOfListpack = 17
        case quicklistOfListpacks = 18
        case setOfListpack = 20
        case hashWithExpiries = 22
    }

    /// The RDB version written into DUMP payloads. It has every encoding that is written here, and
    /// all later versions read them.
    private static let version: UInt16 = 9

    private var reader: ByteReader
    private let maxSize: Int

    private init(_ bytes: ArraySlice<UInt8>, maxSize: Int) {
        reader = ByteReader(bytes)
        self.maxSize = maxSize
    }

    /// Returns the DUMP payload for a value, or nil for a stream.
    static func encoded(_ value: StoredValue) -> [UInt8]? {
        var bytes = ByteWriter(capacity: value.bytes.count + 32)
        let elements = value.contentType.isCollection ? CollectionTextCodec.decode(value.bytes) : []
        switch value.contentType {
        case .stream, .chunkedStream: return nil
        case .list, .set:
            let kind = value.contentType == .list ? ObjectType.list : .set
            bytes.write(kind.rawValue)
            write(count: elements.count, to: &bytes)
            for element in elements { write(element.name, to: &bytes) }
        case .hash:
            let hasExpiries = elements.contains { $0.expiry != nil }
            bytes.write((hasExpiries ? ObjectType.hashWithExpiries : .hash).rawValue)
            write(count: elements.count, to: &bytes)
            for element in elements {
                write(element.name, to: &bytes)
                write(element.value ?? [], to: &bytes)
                if hasExpiries {
                    bytes.write(UInt64(bitPattern: element.expiry?.milliseconds ?? -1))
                }
            }
        case .sortedSet:
            bytes.write(ObjectType.sortedSet.rawValue)
            write(count: elements.count, to: &bytes)
            for element in elements {
                write(element.name, to: &bytes)
                bytes.write((AtomicCommand.parseDouble(element.value ?? []) ?? 0).bitPattern)
            }
        default:
            bytes.write(ObjectType.string.rawValue)
            write(value.bytes, to: &bytes)
        }
        bytes.write(version)
        bytes.write(CRC64.checksum(bytes.bytes[...]))
        return bytes.bytes
    }

    private static func write(count: Int, to bytes: inout ByteWriter) {
        bytes.write(UInt8(0x80))
        bytes.write(UInt32(count).byteSwapped)
    }

    private static func write(_ text: [UInt8], to bytes: inout ByteWriter) {
        write(count: text.count, to: &bytes)
        bytes.write(raw: text)
    }

    /// Decodes a DUMP payload. Returns nil if it is corrupt, of an unsupported type, or larger than
    /// `maxSize`.
    static func decode(_ bytes: [UInt8], maxSize: Int) -> StoredValue? {
        guard bytes.count > 10 else { return nil }
        var trailer = ByteReader(bytes.suffix(8))
        guard trailer.readUInt64() == CRC64.checksum(bytes.dropLast(8)),
            let kind = ObjectType(rawValue: bytes[0])
        else { return nil }
        var dump = RedisDump(bytes[1..<bytes.count - 10], maxSize: maxSize)
        guard let value = dump.value(kind), dump.reader.remaining == 0,
            value.bytes.count <= maxSize
        else { return nil }
        return value
    }

    private mutating func value(_ kind: ObjectType) -> StoredValue? {
        switch kind {
        case .string: return string().map { StoredValue($0) }
        case .list: return strings().flatMap { collection($0.map { CollectionElement($0) }, .list) }
        case .set: return strings().flatMap { collection($0.map { CollectionElement($0) }, .set) }
        case .hash, .hashWithExpiries, .sortedSet: return pairs(kind)
        case .intset:
            return string().flatMap(Self.integers).flatMap {
                collection($0.map { CollectionElement($0) }, .set)
            }
        case .setOfListpack: return packed(Listpack.elements, .set)
        case .listOfZiplist: return packed(Ziplist.elements, .list)
        case .hashOfZiplist: return packed(Ziplist.elements, .hash)
        case .hashOfListpack: return packed(Listpack.elements, .hash)
        case .sortedSetOfZiplist: return packed(Ziplist.elements, .sortedSet)
        case .sortedSetOfListpack: return packed(Listpack.elements, .sortedSet)
        case .quicklist, .quicklistOfListpacks: return quicklist(kind)
        }
    }

    private func collection(_ elements: [CollectionElement], _ type: ContentType) -> StoredValue? {
        guard !elements.isEmpty else { return nil }
        guard type == .sortedSet else {
            return StoredValue(CollectionTextCodec.encode(elements), type)
        }
        var value: StoredValue?
        var members: [ScoredMember] = []
        for element in elements {
            guard let score = AtomicCommand.parseDouble(element.value ?? []) else { return nil }
            members.append(ScoredMember(member: element.name, score: score))
        }
        guard Set(members.map(\.member)).count == members.count else { return nil }
        AtomicCommand.store(members, in: &value)
        return value
    }

    private mutating func strings() -> [[UInt8]]? {
        guard let count = length() else { return nil }
        var names: [[UInt8]] = []
        for _ in 0..<count {
            guard let name = string() else { return nil }
            names.append(name)
        }
        return names
    }

    private mutating func pairs(_ kind: ObjectType) -> StoredValue? {
        guard let count = length() else { return nil }
        var elements: [CollectionElement] = []
        for _ in 0..<count {
            guard let name = string() else { return nil }
            if kind == .sortedSet {
                guard let bits = reader.readUInt64() else { return nil }
                let score = Double(bitPattern: bits)
                guard !score.isNaN else { return nil }
                elements.append(CollectionElement(name, Array(score.shortestText.utf8)))
                continue
            }
            guard let value = string() else { return nil }
            var element = CollectionElement(name, value)
            if kind == .hashWithExpiries {
                guard let time = reader.readUInt64().map({ Int64(bitPattern: $0) }) else {
                    return nil
                }
                element.expiry = time < 0 ? nil : WallTime(milliseconds: time)
            }
            elements.append(element)
        }
        return collection(elements, kind == .sortedSet ? .sortedSet : .hash)
    }

    private mutating func packed(
        _ decode: ([UInt8]) -> [[UInt8]]?, _ type: ContentType
    ) -> StoredValue? {
        guard let parts = string().flatMap(decode) else { return nil }
        guard type == .hash || type == .sortedSet else {
            return collection(parts.map { CollectionElement($0) }, type)
        }
        guard parts.count % 2 == 0 else { return nil }
        return collection(
            stride(from: 0, to: parts.count, by: 2).map {
                CollectionElement(parts[$0], parts[$0 + 1])
            },
            type)
    }

    /// Decodes a quicklist, whose nodes each hold one large element or a ziplist or listpack of
    /// small ones.
    private mutating func quicklist(_ kind: ObjectType) -> StoredValue? {
        guard let count = length() else { return nil }
        var elements: [CollectionElement] = []
        for _ in 0..<count {
            var isPlain = false
            if kind == .quicklistOfListpacks {
                guard let container = length(), (1...2).contains(container) else { return nil }
                isPlain = container == 1
            }
            guard let node = string() else { return nil }
            let parts =
                isPlain
                ? [node] : kind == .quicklist ? Ziplist.elements(node) : Listpack.elements(node)
            guard let parts else { return nil }
            elements += parts.map { CollectionElement($0) }
        }
        return collection(elements, .list)
    }

    private static func integers(_ bytes: [UInt8]) -> [[UInt8]]? {
        var reader = ByteReader(bytes)
        guard let size = reader.readUInt32(), [2, 4, 8].contains(size),
            let count = reader.readUInt32(), reader.remaining == Int(size) * Int(count)
        else { return nil }
        return (0..<count).map { _ in reader.integer(bytes: Int(size)) ?? [] }
    }

    private mutating func length() -> Int? {
        guard case .count(let count)? = lengthPrefix() else { return nil }
        return count
    }

    private enum LengthPrefix {
        case count(Int)
        /// A special string encoding: 0 to 2 for integers, 3 for LZF compression.
        case specialEncoding(UInt8)
    }

    private mutating func lengthPrefix() -> LengthPrefix? {
        guard let first = reader.readUInt8() else { return nil }
        switch first >> 6 {
        case 0: return .count(Int(first & 63))
        case 1: return reader.readUInt8().map { .count(Int(first & 63) << 8 | Int($0)) }
        case 2 where first == 0x80: return reader.readUInt32().map { .count(Int($0.byteSwapped)) }
        case 2 where first == 0x81:
            return reader.readUInt64().flatMap { Int(exactly: $0.byteSwapped) }.map { .count($0) }
        case 3: return .specialEncoding(first & 63)
        default: return nil
        }
    }

    private mutating func string() -> [UInt8]? {
        switch lengthPrefix() {
        case .count(let count)?:
            return count <= maxSize ? reader.read(count: count).map { Array($0) } : nil
        case .specialEncoding(0)?: return reader.integer(bytes: 1)
        case .specialEncoding(1)?: return reader.integer(bytes: 2)
        case .specialEncoding(2)?: return reader.integer(bytes: 4)
        case .specialEncoding(3)?:
            guard let compressed = length(), let count = length(), count <= maxSize,
                let bytes = reader.read(count: compressed)
            else { return nil }
            return LZF.decompress(bytes, to: count)
        default: return nil
        }
    }
}

extension ByteReader {
    /// Reads a signed little-endian integer of `count` bytes and returns it as decimal text.
    fileprivate mutating func integer(bytes count: Int) -> [UInt8]? {
        guard let bytes = read(count: count) else { return nil }
        let bits = bytes.reversed().reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        let unused = UInt64(64 - 8 * count)
        return Array(String(Int64(bitPattern: bits << unused) >> Int64(unused)).utf8)
    }
}

/// Decodes a listpack, Redis's compact encoding for small collections, in which each entry ends
/// with its own length.
private enum Listpack {
    static func elements(_ bytes: [UInt8]) -> [[UInt8]]? {
        var reader = ByteReader(bytes)
        guard reader.readUInt32() == UInt32(clamping: bytes.count), reader.readUInt16() != nil
        else { return nil }
        var elements: [[UInt8]] = []
        while let code = reader.readUInt8() {
            guard code != 0xff else { return reader.remaining == 0 ? elements : nil }
            let before = reader.remaining + 1
            guard let element = element(code, &reader) else { return nil }
            elements.append(element)
            let size = before - reader.remaining
            let lengths = [127, 16_383, 2_097_151, 268_435_455].count { size > $0 } + 1
            guard reader.read(count: lengths) != nil else { return nil }
        }
        return nil
    }

    private static func element(_ code: UInt8, _ reader: inout ByteReader) -> [UInt8]? {
        switch code {
        case 0..<0x80: return Array(String(code).utf8)
        case 0x80..<0xc0: return reader.read(count: Int(code & 63)).map { Array($0) }
        case 0xc0..<0xe0:
            guard let low = reader.readUInt8() else { return nil }
            let number = Int(code & 31) << 8 | Int(low)
            return Array(String(number < 4096 ? number : number - 8192).utf8)
        case 0xe0..<0xf0:
            guard let low = reader.readUInt8() else { return nil }
            return reader.read(count: Int(code & 15) << 8 | Int(low)).map { Array($0) }
        case 0xf0:
            return reader.readUInt32().flatMap { reader.read(count: Int($0)) }.map { Array($0) }
        case 0xf1...0xf4: return reader.integer(bytes: [2, 3, 4, 8][Int(code - 0xf1)])
        default: return nil
        }
    }
}

/// Decodes a ziplist, the compact encoding of older Redis versions, in which each entry begins with
/// the length of the previous one.
private enum Ziplist {
    static func elements(_ bytes: [UInt8]) -> [[UInt8]]? {
        var reader = ByteReader(bytes)
        guard reader.readUInt32() == UInt32(clamping: bytes.count), reader.readUInt32() != nil,
            reader.readUInt16() != nil
        else { return nil }
        var elements: [[UInt8]] = []
        while let previousLength = reader.readUInt8() {
            guard previousLength != 0xff else { return reader.remaining == 0 ? elements : nil }
            if previousLength == 0xfe, reader.readUInt32() == nil { return nil }
            guard let code = reader.readUInt8(), let element = element(code, &reader) else {
                return nil
            }
            elements.append(element)
        }
        return nil
    }

    private static func element(_ code: UInt8, _ reader: inout ByteReader) -> [UInt8]? {
        switch code {
        case 0..<0x40: return reader.read(count: Int(code)).map { Array($0) }
        case 0x40..<0x80:
            guard let low = reader.readUInt8() else { return nil }
            return reader.read(count: Int(code & 63) << 8 | Int(low)).map { Array($0) }
        case 0x80:
            return reader.readUInt32().flatMap { reader.read(count: Int($0.byteSwapped)) }
                .map { Array($0) }
        case 0xc0: return reader.integer(bytes: 2)
        case 0xd0: return reader.integer(bytes: 4)
        case 0xe0: return reader.integer(bytes: 8)
        case 0xf0: return reader.integer(bytes: 3)
        case 0xfe: return reader.integer(bytes: 1)
        case 0xf1...0xfd: return Array(String(code & 15 - 1).utf8)
        default: return nil
        }
    }
}

/// Decompresses LZF, which RDB uses for long strings.
private enum LZF {
    static func decompress(_ bytes: ArraySlice<UInt8>, to count: Int) -> [UInt8]? {
        var reader = ByteReader(bytes)
        var text: [UInt8] = []
        while let code = reader.readUInt8() {
            if code < 32 {
                guard let run = reader.read(count: Int(code) + 1) else { return nil }
                text += run
            } else {
                var length = Int(code >> 5)
                if length == 7 {
                    guard let more = reader.readUInt8() else { return nil }
                    length += Int(more)
                }
                guard let low = reader.readUInt8() else { return nil }
                let start = text.count - (Int(code & 31) << 8 | Int(low)) - 1
                guard start >= 0 else { return nil }
                for index in start..<start + length + 2 { text.append(text[index]) }
            }
            guard text.count <= count else { return nil }
        }
        return text.count == count ? text : nil
    }
}

/// The reflected CRC-64 with the Jones polynomial, as used by Redis.
enum CRC64 {
    private static let table: [UInt64] = (0..<256).map { byte in
        (0..<8).reduce(UInt64(byte)) { crc, _ in
            crc & 1 == 1 ? crc >> 1 ^ 0x95ac_9329_ac4b_c9b5 : crc >> 1
        }
    }

    static func checksum(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reduce(0) { crc, byte in table[Int(UInt8(truncatingIfNeeded: crc) ^ byte)] ^ crc >> 8
        }
    }
}

extension AtomicCommand {
    static let dumpCommands: [CommandDefinition] = [
        .reads("dump", 2, "generic", "Returns the value of a key serialised in RDB format.") {
            (value, _, _) throws(CommandFailure) in
            guard let value else { return .null }
            guard let dump = RedisDump.encoded(value) else {
                throw CommandFailure(text: "ERR streams cannot be dumped")
            }
            return .bytes(dump)
        },
        .writes(
            "restore", -4, "generic", "Creates a key from a value serialised by DUMP."
        ) {
            (value, arguments, context) throws(CommandFailure) in
            let ttl = try arguments.integer(1)
            guard ttl >= 0 else {
                throw CommandFailure(text: "ERR Invalid TTL value, must be >= 0")
            }
            var (isReplacing, isAbsolute) = (false, false)
            var index = 3
            while index < arguments.count {
                switch try arguments.option(index) {
                case "REPLACE": isReplacing = true
                case "ABSTTL": isAbsolute = true
                // These eviction hints are validated and ignored.
                case "IDLETIME", "FREQ":
                    index += 1
                    guard try arguments.integer(index) >= 0 else { throw .syntax }
                default: throw .syntax
                }
                index += 1
            }
            guard value == nil || isReplacing else {
                throw CommandFailure(text: "BUSYKEY Target key name already exists.")
            }
            guard var restored = RedisDump.decode(try arguments[2], maxSize: context.maxValueSize)
            else {
                throw CommandFailure(
                    text: "ERR DUMP payload version or checksum are wrong, or its type is"
                        + " not supported")
            }
            if ttl > 0 {
                let time = isAbsolute ? 0 : context.now.milliseconds
                let (sum, overflow) = time.addingReportingOverflow(ttl)
                guard !overflow else {
                    throw CommandFailure(text: "ERR Invalid TTL value, must be >= 0")
                }
                restored.expiry = WallTime(milliseconds: sum)
            }
            let isExpired = restored.expiry.map { $0 <= context.now } ?? false
            value = isExpired ? nil : restored
            return .ok
        },
    ]
}
