import GrepvineDistCore

/// Encodes and decodes the payloads of DUMP and RESTORE in Redis's RDB format, so that values can
/// be moved to and from Redis or Valkey. Decoding accepts untrusted input: it returns a value or
/// throws, and rejects any result larger than `maxSize`.
///
/// The format was derived from the files that Redis and Valkey write.
package struct RedisDump {
    /// The RDB type codes. All of them can be decoded, but compact encodings such as ziplist and
    /// listpack are never written.
    enum ObjectType: UInt8 {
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
        case stream = 15
        case hashOfListpack = 16
        case sortedSetOfListpack = 17
        case quicklistOfListpacks = 18
        /// A stream of Redis 7.0, which adds counters and the highest deleted ID.
        case streamWithCounters = 19
        case setOfListpack = 20
        /// A stream of Redis 7.2 or Valkey, which adds each consumer's time of activity.
        case streamWithActiveTimes = 21
        /// Valkey's hash with field expiry.
        case hashWithExpiries = 22
        /// Redis's hash with field expiry. Times are relative to the earliest one.
        case hashWithRelativeExpiries = 24
        /// Redis's small hash with field expiry: a listpack of field, value and time.
        case hashOfListpackWithExpiries = 25
        /// A stream of Redis 8.6, which adds the state of `XADD IDMP`.
        case streamWithProducers = 26
        /// A stream of Redis 8.8, which adds the pending entries that XNACK has released.
        case streamWithReleasedEntries = 27
    }

    /// The reason why a payload was rejected.
    package enum DecodingError: Error, Equatable {
        case wrongChecksum
        case unsupportedType(UInt8)
        case malformed
        case tooLarge(limit: Int)

        /// The error reply of RESTORE. Migration tools recognise Redis's wording of the first and
        /// third.
        var text: String {
            switch self {
            case .wrongChecksum: "ERR DUMP payload version or checksum are wrong"
            case .unsupportedType(let code):
                "ERR DUMP payload has RDB type \(code), which is not supported"
            case .malformed: "ERR Bad data format"
            case .tooLarge(let limit):
                "ERR the value in the DUMP payload has more than \(limit) bytes, the limit for"
                    + " RESTORE; nothing was written"
            }
        }
    }

    /// The RDB version written into DUMP payloads. It has every encoding that is written here, and
    /// all later versions read them.
    private static let version: UInt16 = 9

    private var reader: ByteReader
    private let maxSize: Int
    /// The total size of the strings decompressed so far, in bytes.
    private var decompressedSize = 0
    private var isTooLarge = false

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

    /// Writes a length in the shortest of the 6-bit, 14-bit and 32-bit encodings.
    private static func write(count: Int, to bytes: inout ByteWriter) {
        switch count {
        case ..<(1 << 6): bytes.write(UInt8(count))
        case ..<(1 << 14): bytes.write(UInt16(0x4000 | count).byteSwapped)
        default:
            bytes.write(UInt8(0x80))
            bytes.write(UInt32(count).byteSwapped)
        }
    }

    private static func write(_ text: [UInt8], to bytes: inout ByteWriter) {
        write(count: text.count, to: &bytes)
        bytes.write(raw: text)
    }

    /// Decodes a DUMP payload into a value of at most `maxSize` bytes.
    package static func decode(
        _ bytes: [UInt8], maxSize: Int
    ) throws(DecodingError) -> StoredValue {
        var trailer = ByteReader(bytes.suffix(8))
        guard bytes.count > 10, trailer.readUInt64() == CRC64.checksum(bytes.dropLast(8)) else {
            throw .wrongChecksum
        }
        guard let kind = ObjectType(rawValue: bytes[0]) else { throw .unsupportedType(bytes[0]) }
        var dump = RedisDump(reader: ByteReader(bytes[1..<bytes.count - 10]), maxSize: maxSize)
        guard let value = dump.value(kind), dump.reader.remaining == 0 else {
            throw dump.isTooLarge ? .tooLarge(limit: maxSize) : .malformed
        }
        guard value.bytes.count <= maxSize else { throw .tooLarge(limit: maxSize) }
        return value
    }

    private mutating func value(_ kind: ObjectType) -> StoredValue? {
        switch kind {
        case .string: return string().map { StoredValue($0) }
        case .list, .set:
            return elements(kind == .list ? .list : .set) {
                $0.string().map { CollectionElement($0) }
            }
        case .hash, .hashWithExpiries: return elements(.hash) { $0.field(hasExpiry: kind != .hash) }
        case .sortedSet: return elements(.sortedSet) { $0.scoredMember() }
        case .hashWithRelativeExpiries: return hashWithRelativeExpiries()
        case .hashOfListpackWithExpiries: return packedHashWithExpiries()
        case .intset: return packed(Self.integers, .set)
        case .setOfListpack: return packed(Listpack.elements, .set)
        case .listOfZiplist: return packed(Ziplist.elements, .list)
        case .hashOfZiplist: return packed(Ziplist.elements, .hash)
        case .hashOfListpack: return packed(Listpack.elements, .hash)
        case .sortedSetOfZiplist: return packed(Ziplist.elements, .sortedSet)
        case .sortedSetOfListpack: return packed(Listpack.elements, .sortedSet)
        case .quicklist, .quicklistOfListpacks: return quicklist(kind)
        case .stream, .streamWithCounters, .streamWithActiveTimes, .streamWithProducers,
            .streamWithReleasedEntries:
            return stream(kind).map { StoredValue($0.text, .stream) }
        }
    }

    /// Returns whether a result of `size` bytes is within the limit. If not, decoding must end.
    private mutating func allows(size: Int) -> Bool {
        isTooLarge = size > maxSize
        return !isTooLarge
    }

    private func collection(_ elements: [CollectionElement], _ type: GrepvineContentType)
        -> StoredValue?
    {
        guard type == .sortedSet else { return StoredValue(elements: elements, type) }
        var members: [ScoredMember] = []
        for element in elements {
            guard let score = AtomicCommand.parseDouble(element.value ?? []) else { return nil }
            members.append(ScoredMember(member: element.name, score: score))
        }
        guard Set(members.map(\.member)).count == members.count else { return nil }
        return StoredValue(members: members)
    }

    /// Decodes a count, and then that many elements with `read`.
    private mutating func elements(
        _ type: GrepvineContentType, _ read: (inout Self) -> CollectionElement?
    ) -> StoredValue? {
        guard let count = length() else { return nil }
        var elements: [CollectionElement] = []
        for _ in 0..<count {
            guard let element = read(&self) else { return nil }
            elements.append(element)
        }
        return collection(elements, type)
    }

    private mutating func scoredMember() -> CollectionElement? {
        guard let name = string(), let bits = reader.readUInt64() else { return nil }
        let score = Double(bitPattern: bits)
        return score.isNaN ? nil : CollectionElement(name, Array(score.shortestText.utf8))
    }

    private mutating func field(hasExpiry: Bool) -> CollectionElement? {
        guard let name = string(), let value = string() else { return nil }
        guard hasExpiry else { return CollectionElement(name, value) }
        guard let time = reader.readUInt64().map({ Int64(bitPattern: $0) }) else { return nil }
        let expiry = time < 0 ? nil : GrepvineTime(milliseconds: time)
        return CollectionElement(name, value, expiry: expiry)
    }

    /// Decodes the earliest expiry and then the fields. Each begins with its expiry's offset from
    /// the earliest plus 1, or with 0 if it has no expiry.
    private mutating func hashWithRelativeExpiries() -> StoredValue? {
        guard let earliest = reader.readUInt64().flatMap({ Int64(exactly: $0) }) else { return nil }
        return elements(.hash) { dump in
            guard let offset = dump.length(), var field = dump.field(hasExpiry: false) else {
                return nil
            }
            let (time, overflow) = earliest.addingReportingOverflow(Int64(offset) - 1)
            field.expiry = offset == 0 ? nil : GrepvineTime(milliseconds: time)
            return overflow ? nil : field
        }
    }

    /// Decodes the earliest expiry, which is not needed, and then a listpack in which a field
    /// without an expiry has the time 0.
    private mutating func packedHashWithExpiries() -> StoredValue? {
        guard reader.readUInt64() != nil, let parts = string().flatMap(Listpack.elements),
            parts.count % 3 == 0
        else { return nil }
        var fields: [CollectionElement] = []
        for index in stride(from: 0, to: parts.count, by: 3) {
            guard let time = Int64(decimal: parts[index + 2]), time >= 0 else { return nil }
            let expiry = time == 0 ? nil : GrepvineTime(milliseconds: time)
            fields.append(CollectionElement(parts[index], parts[index + 1], expiry: expiry))
        }
        return collection(fields, .hash)
    }

    private mutating func packed(
        _ decode: ([UInt8]) -> [[UInt8]]?, _ type: GrepvineContentType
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
        var text: [UInt8] = []
        for _ in 0..<count {
            guard let container = kind == .quicklist ? 2 : length(), (1...2).contains(container),
                let node = string()
            else { return nil }
            let unpack = kind == .quicklist ? Ziplist.elements : Listpack.elements
            let isPlain = container == 1
            guard let parts = isPlain ? [node] : unpack(node) else { return nil }
            text += CollectionTextCodec.encode(parts.map { CollectionElement($0) })
            guard allows(size: text.count) else { return nil }
        }
        return text.isEmpty ? nil : StoredValue(text, .list)
    }

    private static func integers(_ bytes: [UInt8]) -> [[UInt8]]? {
        var reader = ByteReader(bytes)
        guard let size = reader.readUInt32(), [2, 4, 8].contains(size),
            let count = reader.readUInt32(), reader.remaining == Int(size) * Int(count)
        else { return nil }
        return (0..<count).map { _ in reader.integer(bytes: Int(size)) ?? [] }
    }

    mutating func length() -> Int? { number().flatMap { Int(exactly: $0) } }

    /// Reads a number that is encoded like a length, but may use all 64 bits.
    mutating func number() -> UInt64? { reader.readUInt8().flatMap { number(startingWith: $0) } }

    private mutating func number(startingWith first: UInt8) -> UInt64? {
        switch first {
        case 0..<0x40: UInt64(first)
        case 0x40..<0x80: reader.readUInt8().map { UInt64(first & 63) << 8 | UInt64($0) }
        case 0x80: reader.readUInt32().map { UInt64($0.byteSwapped) }
        case 0x81: reader.readUInt64()?.byteSwapped
        default: nil
        }
    }

    /// Reads a string, which is stored with its length, as an integer, or compressed with LZF.
    mutating func string() -> [UInt8]? {
        guard let first = reader.readUInt8() else { return nil }
        switch first {
        case 0xc0...0xc2: return reader.integer(bytes: 1 << Int(first - 0xc0))
        case 0xc3:
            guard let compressed = length(), let count = length(), compressed <= reader.remaining,
                let bytes = reader.read(count: compressed)
            else { return nil }
            // A listpack can take up to twice as many bytes as the text of its elements.
            isTooLarge = count / 2 > maxSize - decompressedSize / 2
            guard !isTooLarge else { return nil }
            decompressedSize += count
            return LZF.decompress(bytes, to: count)
        default:
            guard let count = number(startingWith: first) else { return nil }
            return reader.read(count: Int(clamping: count)).map { Array($0) }
        }
    }
}

/// Decoding of streams. Each RDB type of a stream adds fields to the one before it. Fields that
/// `StreamValue` has no use for are read and dropped.
extension RedisDump {
    mutating func stream(_ kind: ObjectType) -> StreamValue? {
        guard var stream = try? StreamValue(nil), let nodes = length() else { return nil }
        for _ in 0..<nodes {
            guard appendNode(to: &stream) else { return nil }
        }
        guard let count = length(), count == stream.count, let lastID = id() else { return nil }
        stream.lastID = max(stream.lastID, lastID)
        if kind.includes(.streamWithCounters) {
            // The first ID is implied by the entries.
            guard id() != nil, let deleted = id(), let added = number() else { return nil }
            stream.setAddedCount(Int64(clamping: added))
            stream.maxDeletedID = deleted
        }
        guard let groups = length() else { return nil }
        var names = Set<[UInt8]>()
        var size = stream.lines.count
        for _ in 0..<groups {
            guard let group = group(kind, size: &size), names.insert(group.name).inserted else {
                return nil
            }
            stream.groups.append(group)
        }
        return !kind.includes(.streamWithProducers) || skipProducers() ? stream : nil
    }

    /// Appends the entries of one node of the radix tree: a base ID and a listpack.
    private mutating func appendNode(to stream: inout StreamValue) -> Bool {
        guard let key = string(), key.count == 16 else { return false }
        var keyReader = ByteReader(key)
        guard let base = keyReader.readStreamID(), let parts = string().flatMap(Listpack.elements),
            var node = StreamNode(parts[...], base: base)
        else { return false }
        while !node.isAtEnd {
            guard let item = node.next() else { return false }
            guard !item.isDeleted else { continue }
            guard item.id > stream.lastID else { return false }
            stream.add(StreamValue.Entry(id: item.id, fields: item.fields))
            // Entries share their field names, so a node can expand many times.
            guard allows(size: stream.lines.count) else { return false }
        }
        return true
    }

    /// Decodes a consumer group, and adds the size of its pending entries to `size`.
    private mutating func group(_ kind: ObjectType, size: inout Int) -> ConsumerGroup? {
        guard let name = string(), let lastDeliveredID = id() else { return nil }
        // The number of entries read is computed on demand here.
        if kind.includes(.streamWithCounters), number() == nil { return nil }
        guard let deliveries = deliveries(), let consumers = consumers(kind) else { return nil }
        var group = ConsumerGroup(name: name, lastDeliveredID: lastDeliveredID)
        var owners: [StreamID: [UInt8]] = [:]
        for (name, seenTime, ids) in consumers {
            for id in ids where owners.updateValue(name, forKey: id) != nil { return nil }
            let range = ids.min().map { $0...(ids.max() ?? $0) }
            guard group.consumers[name] == nil else { return nil }
            group.consumers[name] =
                .init(name: name, seenTime: seenTime, pendingCount: ids.count, pendingRange: range)
        }
        group.consumers.mergeIfLarge()
        guard owners.count == deliveries.count else { return nil }
        for (id, time, count) in deliveries {
            guard let owner = owners[id] else { return nil }
            let start: Int = group.pending.lines.count
            PendingEntry(id, to: owner, at: time, count: count).write(to: &group.pending.lines)
            size += group.pending.lines.count - start
            guard allows(size: size) else { return nil }
        }
        return group
    }

    /// Decodes a group's pending entries, which must be in ascending order.
    private mutating func deliveries() -> [(id: StreamID, time: Int64, count: Int64)]? {
        guard let count = length() else { return nil }
        var deliveries: [(id: StreamID, time: Int64, count: Int64)] = []
        for _ in 0..<count {
            guard let id = reader.readStreamID(), deliveries.last.map({ $0.id < id }) ?? true,
                let time = time(), let count = number()
            else { return nil }
            deliveries.append((id, time, Int64(clamping: count)))
        }
        return deliveries
    }

    private typealias Consumer = (name: [UInt8], seenTime: Int64, pending: [StreamID])

    /// Decodes a group's consumers. Entries that XNACK has released have no owner. They go to the
    /// consumer with the empty name, under which Redis's XPENDING lists them too.
    private mutating func consumers(_ kind: ObjectType) -> [Consumer]? {
        guard let count = length() else { return nil }
        var consumers = [Consumer]()
        var names = Set<[UInt8]>()
        for _ in 0..<count {
            guard let name = string(), names.insert(name).inserted, let seenTime = time(),
                !kind.includes(.streamWithActiveTimes) || time() != nil, let pending = ids()
            else { return nil }
            consumers.append((name, seenTime, pending))
        }
        guard kind.includes(.streamWithReleasedEntries) else { return consumers }
        guard let released = ids() else { return nil }
        if let index = consumers.firstIndex(where: { $0.name.isEmpty }) {
            consumers[index].pending += released
        } else if !released.isEmpty {
            consumers.append(([], 0, released))
        }
        return consumers
    }

    /// Skips the state of `XADD IDMP`: two limits, each producer's recent IDs and two counters.
    private mutating func skipProducers() -> Bool {
        guard number() != nil, number() != nil, let producers = length() else { return false }
        for _ in 0..<producers {
            guard string() != nil, let count = length() else { return false }
            for _ in 0..<count where string() == nil || id() == nil { return false }
        }
        return number() != nil && number() != nil
    }

    /// Reads an ID that is encoded as two lengths.
    private mutating func id() -> StreamID? {
        guard let time = number(), let sequence = number() else { return nil }
        return StreamID(time: time, sequence: sequence)
    }

    private mutating func ids() -> [StreamID]? {
        guard let count = length(), count <= reader.remaining / 16 else { return nil }
        return (0..<count).compactMap { _ in reader.readStreamID() }
    }

    private mutating func time() -> Int64? {
        reader.readUInt64().map { StreamValue.clamped(Int64(bitPattern: $0)) }
    }
}

extension RedisDump.ObjectType {
    /// Whether this type of stream has the fields that `other` introduced.
    fileprivate func includes(_ other: Self) -> Bool { rawValue >= other.rawValue }
}

extension ByteReader {
    /// Reads an ID of 16 bytes in big-endian order.
    fileprivate mutating func readStreamID() -> StreamID? {
        guard let time = readUInt64(), let sequence = readUInt64() else { return nil }
        return StreamID(time: time.byteSwapped, sequence: sequence.byteSwapped)
    }
}

/// The listpack of one node of a stream. It begins with the numbers of live and deleted entries,
/// the field names that entries may share, and a zero. Each entry has flags, its distance from the
/// base ID, its fields or only their values, and the number of its elements.
private struct StreamNode {
    typealias Item = (id: StreamID, isDeleted: Bool, fields: [[UInt8]])

    private static let deletedFlag: Int64 = 1
    private static let sharedNamesFlag: Int64 = 2

    private var parts: ArraySlice<[UInt8]>
    private let base: StreamID
    private var sharedNames: ArraySlice<[UInt8]> = []

    init?(_ parts: ArraySlice<[UInt8]>, base: StreamID) {
        self.parts = parts
        self.base = base
        guard integer() != nil, integer() != nil, let count = integer(), let names = take(count),
            integer() == 0
        else { return nil }
        sharedNames = names
    }

    var isAtEnd: Bool { parts.isEmpty }

    /// Returns the next entry, or nil if it is malformed.
    mutating func next() -> Item? {
        guard let flags = integer(), let time = integer(), let sequence = integer() else {
            return nil
        }
        // The distances are signed and wrap around.
        let id = StreamID(
            time: base.time &+ UInt64(bitPattern: time),
            sequence: base.sequence &+ UInt64(bitPattern: sequence))
        var item: Item = (id, flags & Self.deletedFlag != 0, [])
        if flags & Self.sharedNamesFlag != 0 {
            guard let values = take(Int64(sharedNames.count)) else { return nil }
            item.fields = zip(sharedNames, values).flatMap { [$0, $1] }
        } else {
            guard let count = integer(), (0...Int64(parts.count)).contains(count),
                let fields = take(2 * count)
            else { return nil }
            item.fields = Array(fields)
        }
        return integer() == nil ? nil : item
    }

    private mutating func integer() -> Int64? { parts.popFirst().flatMap { Int64(decimal: $0) } }

    /// Removes and returns the next `count` elements, which must be at least one.
    private mutating func take(_ count: Int64) -> ArraySlice<[UInt8]>? {
        guard count > 0, count <= parts.count else { return nil }
        defer { parts = parts.dropFirst(Int(count)) }
        return parts.prefix(Int(count))
    }
}
