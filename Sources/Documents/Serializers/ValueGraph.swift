/// The values of one serialised document. Values refer to each other by index, so they can be
/// shared or cyclic, and releasing them needs no recursion.
struct ValueGraph {
    typealias ID = Int

    enum Kind {
        /// A number, `true`, `false` or `null`, with its JSON text in `bytes`.
        case literal
        /// Text or binary data, in `bytes`.
        case string
        case array
        /// Alternating keys and values, in `items`. A key may be of any kind.
        case map
        /// An object that is written as its only item.
        case alias
    }

    struct Value {
        var kind: Kind
        var bytes: ArraySlice<UInt8> = []
        var items: [ID] = []
    }

    static let maxDepth = 128
    /// The approximate number of bytes that reading one document may allocate or visit again.
    private static let maxCost = 128 << 20
    /// Class names, dates and the like are shorter, so inspecting a value takes constant time.
    private static let maxNameBytes = 256

    private var values: [Value] = []
    private var budget: Int

    init(inputSize: Int) { budget = min(Self.maxCost, 4096 + 512 * inputSize) }

    var count: Int { values.count }

    subscript(id: ID) -> Value { values[id] }

    mutating func charge(_ cost: Int) throws(TranscodingError) {
        budget -= cost
        guard budget >= 0 else { throw .oversized }
    }

    mutating func add(_ value: Value) throws(TranscodingError) -> ID {
        values.append(.null)
        try replace(values.count - 1, with: value)
        return values.count - 1
    }

    mutating func replace(_ id: ID, with value: Value) throws(TranscodingError) {
        let itemBytes = MemoryLayout<ID>.stride * value.items.count
        try charge(MemoryLayout<Value>.stride + value.bytes.count + itemBytes)
        values[id] = value
    }

    mutating func append(_ item: ID, to id: ID) throws(TranscodingError) {
        try charge(MemoryLayout<ID>.stride)
        values[id].items.append(item)
    }

    /// Returns the text of a short string or literal.
    func text(_ id: ID) -> String? {
        let value = values[id]
        guard value.kind == .string || value.kind == .literal,
            value.bytes.count <= Self.maxNameBytes
        else { return nil }
        return String(decoding: value.bytes, as: UTF8.self)
    }

    /// Returns an integer of at most 32 bits, so that arithmetic with dates cannot overflow.
    func smallInteger(_ id: ID) -> Int? { text(id).flatMap { Int32($0) }.map { Int($0) } }

    /// Looks up one of the first eight members of a map, which suffices for the known classes.
    func member(_ name: String, of id: ID) -> ID? {
        guard values[id].kind == .map else { return nil }
        let items = values[id].items
        return stride(from: 1, to: min(items.count, 16), by: 2)
            .first { values[items[$0 - 1]].bytes.elementsEqual(name.utf8) }.map { items[$0] }
    }
}

/// The JSON forms that all serialisers share.
extension ValueGraph.Value {
    static let null = literal("null")
    /// Conversion to decimal takes quadratic time, so integers are limited to 8,192 bits.
    private static let maxIntegerBytes = 1024

    static func literal(_ json: String) -> Self {
        Self(kind: .literal, bytes: ArraySlice(json.utf8))
    }
    static func bool(_ flag: Bool) -> Self { literal(flag ? "true" : "false") }
    static func integer(_ number: some BinaryInteger) -> Self { literal(String(number)) }
    static func string(_ bytes: ArraySlice<UInt8>) -> Self { Self(kind: .string, bytes: bytes) }
    static func text(_ text: String) -> Self { string(ArraySlice(text.utf8)) }
    static func array(_ items: [ValueGraph.ID]) -> Self { Self(kind: .array, items: items) }
    static func map(_ items: [ValueGraph.ID]) -> Self { Self(kind: .map, items: items) }
    static func alias(_ target: ValueGraph.ID) -> Self { Self(kind: .alias, items: [target]) }

    static func float(_ number: some FloatingPoint & LosslessStringConvertible) -> Self {
        if number.isFinite { return literal(number.description) }
        return text(number.isNaN ? "NaN" : number < 0 ? "-Infinity" : "Infinity")
    }

    /// Returns a number that is given as text, with all its digits if JSON allows the spelling.
    static func number(_ text: String) throws(TranscodingError) -> Self {
        if JSONNumber(validating: Array(text.utf8)) != nil { return literal(text) }
        return float(try required(Double(text)))
    }

    /// Returns the integer with a little-endian `magnitude`.
    static func integer(magnitude: ArraySlice<UInt8>, isNegative: Bool) throws(TranscodingError)
        -> Self
    {
        guard magnitude.count <= maxIntegerBytes else { throw .oversized }
        // Groups of 16 decimal digits, the least significant first.
        let base = 10_000_000_000_000_000
        var groups = [0]
        for byte in magnitude.reversed() {
            var carry = Int(byte)
            for index in groups.indices {
                (carry, groups[index]) = (groups[index] << 8 + carry).quotientAndRemainder(
                    dividingBy: base)
            }
            if carry > 0 { groups.append(carry) }
        }
        let head = (isNegative ? "-" : "") + String(groups.removeLast())
        return literal(head + groups.reversed().map { ISO8601.digits($0, 16) }.joined())
    }
}

/// PHP's data model, shared by `serialize` and igbinary. `items` alternates keys and values.
extension ValueGraph {
    /// Returns an array if the keys count up from 0, and otherwise a map, as `json_encode` does.
    func phpArray(_ items: [ID]) -> Value {
        let positions = 0..<items.count / 2
        let isList = positions.allSatisfy { self[items[2 * $0]].bytes.elementsEqual("\($0)".utf8) }
        return isList ? .array(positions.map { items[2 * $0 + 1] }) : .map(items)
    }

    /// Returns an object's properties, without the prefix `\0*\0` or `\0Class\0` of their names.
    mutating func phpObject(_ items: [ID], className: ArraySlice<UInt8>) throws(TranscodingError)
        -> Value
    {
        // Symfony's `ValueWrapper` has a name of one byte. The first member is the cached value.
        if className == [0xa9], !items.isEmpty { return .alias(items[1]) }
        var items = items
        for index in stride(from: 0, to: items.count, by: 2) {
            let name = self[items[index]].bytes
            guard name.first == 0, let end = name.lastIndex(of: 0) else { continue }
            items[index] = try add(.string(name[(end + 1)...]))
        }
        return .map(items)
    }

    /// Returns the cached value if `root` is Symfony's array of one member, keyed by the expiry.
    func removingSymfonyWrapper(from root: ID) -> ID {
        let items = self[root].items
        guard self[root].kind == .map, items.count == 2 else { return root }
        let key = self[items[0]].bytes
        return key.count == 10 && key.first == 0x9d && key.last == 0x5f ? items[1] : root
    }
}

/// The three ways in which Marshal writes an object, with the classes that have a simpler form.
extension ValueGraph {
    private static let julianDayOfEpoch = 2_440_588

    /// Returns an object or struct, given its alternating names and values.
    mutating func rubyObject(_ className: String, variables: [ID]) throws(TranscodingError) -> Value
    {
        var items = variables
        for index in stride(from: 0, to: items.count, by: 2) {
            let name = self[items[index]].bytes
            if name.first == UInt8(ascii: "@") { items[index] = try add(.string(name.dropFirst())) }
        }
        switch className {
        case "ActiveSupport::Cache::Entry":
            let entry = try add(.map(items))
            // A compressed entry is only a header. The caller finds the document in its stream.
            guard member("compressed", of: entry).flatMap(text) != "true" else { throw .malformed }
            return .alias(member("value", of: entry) ?? entry)
        case "Set" where items.count == 2:
            let pairs = self[items[1]].items
            return .array(stride(from: 0, to: pairs.count, by: 2).map { pairs[$0] })
        default: return .map(items)
        }
    }

    /// Returns an object, given the result of its `marshal_dump`.
    func rubyObject(_ className: String, state: ID) -> Value {
        let items = self[state].items
        switch className {
        case "ActiveSupport::TimeWithZone": return .alias(items.first ?? state)
        case "Date", "DateTime":
            // The period, and the Julian day, seconds and nanoseconds in UTC.
            let fields = items.prefix(4).compactMap(smallInteger)
            guard fields.count == 4, fields[0] == 0,
                let text = ISO8601.timestamp(
                    seconds: (fields[1] - Self.julianDayOfEpoch) * 86_400 + fields[2],
                    microseconds: UInt64(clamping: fields[3] / 1000))
            else { return .alias(state) }
            return .text(className == "Date" ? String(text.prefix(10)) : text)
        default: return .alias(state)
        }
    }

    /// Returns an object, given the result of its `_dump`.
    static func rubyObject(_ className: String, dump: ArraySlice<UInt8>) throws(TranscodingError)
        -> Value
    {
        var input = SerializedInput(dump)
        switch className {
        case "BigDecimal":
            _ = try input.bytes(until: ":")
            let text = String(decoding: input.rest, as: UTF8.self)
            // Ruby writes 19.99 as 0.1999e2. A double preserves 15 digits, and prints them plainly.
            guard text.utf8.count <= 19, let number = Double(text), number.isNormal else {
                return try .number(text)
            }
            return .float(number)
        case "Time" where dump.count == 8:
            // Two words of bit fields, in UTC.
            let (high, low) = try (input.littleEndian(4), input.littleEndian(4))
            let date = ISO8601.date(
                1900 + (high >> 14 & 0xffff), 1 + (high >> 10 & 15), high >> 5 & 31)
            let time = ISO8601.time(
                high & 31, low >> 26, low >> 20 & 63, microseconds: low & 0xfffff)
            return .text("\(date)T\(time)Z")
        default: return .string(dump)
        }
    }
}
