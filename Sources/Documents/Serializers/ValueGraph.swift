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
