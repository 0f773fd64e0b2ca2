/// The values of one serialised document, as a flat table that is reused for the next document.
/// Strings stay in the input, which must outlive its graph. Values refer to each other by index, so
/// they can be shared or cyclic.
@safe struct ValueGraph: ~Copyable {
    typealias ID = Int

    enum Kind: UInt8 {
        case null, bool, integer, double
        /// The JSON text of a number.
        case number
        /// An integer, as the little-endian bytes of its magnitude.
        case positive, negative
        /// Text, or other bytes.
        case string
        /// The name of a class or function.
        case name
        /// A string in which an object has encoded itself, and which may hide members.
        case opaque
        /// Bytes that are not text, even if they happen to be valid UTF-8.
        case binary
        case array
        /// Alternating keys and values. A key may be of any kind.
        case map
        /// An object that is written as another value.
        case alias
    }

    struct Value: BitwiseCopyable {
        var kind: Kind
        /// Whether the bytes are in `text`, and not in the input.
        fileprivate var isGenerated = false
        /// For a container, the number of unused slots after its items.
        fileprivate var spareSlots: Int32 = 0
        /// The first byte or slot, the bits of a scalar, or the target of an alias.
        var start = 0
        /// The number of bytes or slots. In an alias, it is free for the reader's use.
        var count = 0

        init(kind: Kind, start: Int = 0, count: Int = 0) {
            self.kind = kind
            self.start = start
            self.count = count
        }
    }

    static let maxDepth = 128
    /// The approximate number of bytes that reading one document may allocate or visit again.
    private static let maxCost = 128 << 20
    private static let maxAliases = 16
    /// Conversion to decimal takes quadratic time, so integers are limited to 8,192 bits.
    private static let maxIntegerBytes = 1024

    private var input = unsafe UnsafeRawBufferPointer(start: nil, count: 0)
    private var values = ScratchArray<Value>()
    /// The items of all containers. No two containers have a slot in common.
    private var slots = ScratchArray<ID>()
    /// The strings and numbers that a reader has composed, such as dates.
    var text = ScratchArray<UInt8>()
    /// The items of the containers that are being read.
    var stack = ScratchArray<ID>()
    /// The targets of the format's back references, and a second table of the reader's choice.
    var targets = ScratchArray<ID>()
    var auxiliary = ScratchArray<Int>()
    private var budget = 0
    /// Whether a container has several parents. Only then can there be a cycle.
    private(set) var hasSharedContainers = false
    private var sharedBytes = 0
    private var containers = 0

    mutating func reset(for bytes: UnsafeRawBufferPointer) {
        unsafe input = bytes
        values.truncate(to: 0)
        slots.truncate(to: 0)
        text.truncate(to: 0)
        stack.truncate(to: 0)
        targets.truncate(to: 0)
        auxiliary.truncate(to: 0)
        budget = min(Self.maxCost, 4096 + 512 * bytes.count)
        hasSharedContainers = false
        sharedBytes = 0
        containers = 0
    }

    var count: Int { values.count }

    /// Whether the graph is a tree whose JSON is far below the limits on depth and size.
    var isSmallTree: Bool {
        unsafe !hasSharedContainers && containers <= Self.maxDepth
            && input.count + sharedBytes <= 32 << 10
    }

    subscript(id: ID) -> Value {
        @inline(__always) get { values[id] }
        @inline(__always) set { values[id] = newValue }
    }

    @inline(__always)
    subscript(slot slot: Int) -> ID { slots[slot] }

    /// Returns the bytes of a value for which `hasBytes` holds, until `text` changes.
    @inline(__always)
    func bytes(of value: Value) -> UnsafeRawBufferPointer {
        let all = unsafe value.isGenerated ? UnsafeRawBufferPointer(text.elements) : input
        precondition(value.hasBytes && value.range.upperBound <= all.count, "not a string")
        return unsafe UnsafeRawBufferPointer(rebasing: all[value.range])
    }

    @inline(__always)
    mutating func charge(_ cost: Int) throws(TranscodingError) {
        budget &-= cost
        guard budget >= 0 else { throw .oversized }
    }

    @inline(__always)
    mutating func add(_ value: Value) throws(TranscodingError) -> ID {
        try charge(MemoryLayout<Value>.stride)
        values.append(value)
        return values.count &- 1
    }

    @inline(__always)
    mutating func push(_ value: Value) throws(TranscodingError) { stack.append(try add(value)) }

    /// Adds a value that others may refer to before its content is known.
    @inline(__always)
    mutating func addPlaceholder() throws(TranscodingError) -> ID { try add(Value(kind: .array)) }

    /// Notes a further use of a value, and returns it.
    @inline(__always)
    mutating func share(_ id: ID) -> ID {
        let value = values[id]
        if value.isContainer || value.kind == .alias { hasSharedContainers = true }
        if value.hasBytes { sharedBytes &+= value.count }
        return id
    }

    /// Returns the target of a back reference.
    @inline(__always)
    mutating func shareTarget(_ number: Int) throws(TranscodingError) -> ID {
        share(try targets.element(at: number))
    }

    /// Returns the value that an alias stands for, or else the value itself.
    @inline(__always)
    func resolved(_ id: ID) throws(TranscodingError) -> ID {
        var id = id
        var steps = 0
        while values[id].kind == .alias {
            guard steps < Self.maxAliases else { throw .oversized }
            id = values[id].start
            steps += 1
        }
        return id
    }
}

/// Containers.
extension ValueGraph {
    /// Returns an array or map of the items that it takes off the stack, down to a height.
    @inline(__always)
    mutating func container(_ kind: Kind, above height: Int) throws(TranscodingError) -> Value {
        var container = Value(kind: kind, start: slots.count)
        containers &+= 1
        try extend(&container, above: height)
        return container
    }

    /// Moves items from the stack to the end of a container.
    @inline(__always)
    mutating func extend(_ container: inout Value, above height: Int) throws(TranscodingError) {
        let added = stack.count - height
        guard container.kind == .array || added.isMultiple(of: 2) else { throw .malformed }
        try charge(MemoryLayout<ID>.stride * added)
        if container.count == 0 || container.range.upperBound == slots.count {
            container.start = slots.count - container.count
            for index in height..<stack.count { slots.append(stack[index]) }
        } else {
            if container.spareSlots < added { try move(&container, adding: added) }
            for index in 0..<added {
                slots[container.range.upperBound + index] = stack[height + index]
            }
            container.spareSlots -= Int32(added)
        }
        container.count += added
        stack.truncate(to: height)
    }

    /// Moves a container's items to the end of the slots, with room to double.
    private mutating func move(_ container: inout Value, adding added: Int)
        throws(TranscodingError)
    {
        let spare = container.count + added
        try charge(2 * MemoryLayout<ID>.stride * container.count)
        slots.append(copyOf: container.range)
        slots.append(repeating: 0, count: spare)
        container.start = slots.count - spare - container.count
        container.spareSlots = Int32(spare)
    }

    /// Pushes the items of a container, or every `step`th of them.
    mutating func pushItems(of container: Value, step: Int = 1) throws(TranscodingError) {
        guard container.isContainer else { throw .malformed }
        try charge(MemoryLayout<ID>.stride * container.count)
        for slot in stride(from: container.start, to: container.range.upperBound, by: step) {
            stack.append(slots[slot])
        }
    }

    @inline(__always)
    func item(_ index: Int, of container: Value) throws(TranscodingError) -> ID {
        guard container.isContainer, index < container.count else { throw .malformed }
        return slots[container.start + index]
    }

    /// Looks up one of the first eight members of a map, which suffices for the known classes.
    @inline(__always)
    func member(_ name: StaticString, of map: Value) -> ID? {
        guard map.kind == .map else { return nil }
        for slot in stride(from: map.start, to: map.start + min(map.count, 16), by: 2)
        where spells(values[slots[slot]], name) { return slots[slot + 1] }
        return nil
    }

    /// Returns a value together with the attributes, names and values, that are on the stack above
    /// a height. A map gains them as members. Any other value becomes the last member of theirs.
    mutating func object(of content: Value, withAttributesAbove height: Int)
        throws(TranscodingError) -> Value
    {
        guard stack.count > height else { return content }
        let inner = try content.kind == .alias ? values[resolved(content.start)] : content
        if inner.kind == .map {
            try pushItems(of: inner)
        } else {
            try pushMember(
                inner.kind == .array ? "items" : "value", content, besideMembersAbove: height)
        }
        return try container(.map, above: height)
    }

    /// Pushes a member that the format does not name. It gets an `@` if its name is in use.
    mutating func pushMember(_ name: StaticString, _ value: Value, besideMembersAbove height: Int)
        throws(TranscodingError)
    {
        try charge(stack.count - height)
        let isInUse = stride(from: height, to: stack.count, by: 2).contains {
            spells(values[stack[$0]], name)
        }
        try push(string(isInUse ? "@\(name)" : "\(name)"))
        try push(value)
    }
}

/// Strings and numbers.
extension ValueGraph {
    /// Returns a value whose bytes are those that have been appended to `text` since `start`.
    mutating func generated(_ kind: Kind = .string, since start: Int) throws(TranscodingError)
        -> Value
    {
        try charge(text.count - start)
        var value = Value(kind: kind, start: start, count: text.count - start)
        value.isGenerated = true
        return value
    }

    mutating func string(_ string: String, as kind: Kind = .string) throws(TranscodingError)
        -> Value
    {
        let start = text.count
        text.append(text: string)
        return try generated(kind, since: start)
    }

    mutating func appendText(of value: Value) throws(TranscodingError) {
        guard value.isText else { throw .malformed }
        try charge(value.count)
        if value.isGenerated { return text.append(copyOf: value.range) }
        unsafe text.append(raw: bytes(of: value))
    }

    /// Returns a copy of the bytes of a string, and charges for it.
    mutating func copyBytes(of value: Value) throws(TranscodingError) -> [UInt8] {
        guard value.hasBytes else { throw .malformed }
        try charge(value.count)
        return unsafe Array(bytes(of: value))
    }

    @inline(__always)
    func spells(_ value: Value, _ name: StaticString) -> Bool {
        value.count == name.utf8CodeUnitCount && begins(value, with: name)
    }

    @inline(__always)
    func begins(_ value: Value, with prefix: StaticString) -> Bool {
        unsafe value.isText && bytes(of: value).begins(prefix)
    }

    /// Returns an integer of at most 32 bits, so that arithmetic with dates cannot overflow.
    func smallInteger(_ id: ID) -> Int? {
        let value = values[id]
        return value.kind == .integer && Int32(exactly: value.start) != nil ? value.start : nil
    }

    /// Returns a number that is given as text, with all its digits if JSON allows the spelling.
    mutating func number(_ digits: Value) throws(TranscodingError) -> Value {
        guard digits.isText else { throw .malformed }
        try charge(digits.count)
        let bytes = unsafe bytes(of: digits)
        guard let node = unsafe JSONNode(bytes, allowsNonFinite: false), node.isNumber,
            node.size == digits.count
        else {
            return .double(try required(Double(unsafe String(decoding: bytes, as: UTF8.self))))
        }
        var number = digits
        number.kind = .number
        return number
    }

    /// Returns a number of 32 bits, with the shortest digits that identify it.
    mutating func float(bitPattern: Int) throws(TranscodingError) -> Value {
        let number = Float(bitPattern: UInt32(truncatingIfNeeded: bitPattern))
        return try number.isFinite ? string("\(number)", as: .number) : .double(Double(number))
    }

    /// Returns the integer whose magnitude is in the little-endian bytes of a string.
    func integer(magnitude: Value, isNegative: Bool) throws(TranscodingError) -> Value {
        guard magnitude.count <= Self.maxIntegerBytes else { throw .oversized }
        var integer = magnitude
        integer.kind = isNegative ? .negative : .positive
        return integer
    }

    /// Returns a Unix time as text in UTC; nil outside the years 0 to 9999.
    mutating func timestamp(seconds: Int, nanoseconds: Int) throws(TranscodingError) -> Value? {
        let start = text.count
        guard text.appendTimestamp(seconds: seconds, nanoseconds: nanoseconds) else { return nil }
        return try generated(since: start)
    }

    mutating func uuid(_ number: UInt128) throws(TranscodingError) -> Value {
        let start = text.count
        for place in 0..<32 {
            if place.isMultiple(of: 4), (8...20).contains(place) { text.append(ascii: "-") }
            let digit = UInt8(truncatingIfNeeded: number >> (124 - 4 * place)) & 15
            text.append(digit + (digit < 10 ? 0x30 : 0x57))
        }
        return try generated(since: start)
    }
}

extension ValueGraph.Value {
    static var null: Self { Self(kind: .null) }
    static func bool(_ flag: Bool) -> Self { Self(kind: .bool, start: flag ? 1 : 0) }
    static func integer(_ number: Int) -> Self { Self(kind: .integer, start: number) }
    static func double(bitPattern: Int) -> Self { Self(kind: .double, start: bitPattern) }
    static func double(_ number: Double) -> Self {
        double(bitPattern: Int(truncatingIfNeeded: number.bitPattern))
    }
    static func alias(_ target: ValueGraph.ID) -> Self { Self(kind: .alias, start: target) }

    /// Returns a part of the input.
    @inline(__always)
    static func string(_ range: Range<Int>, as kind: ValueGraph.Kind = .string) -> Self {
        Self(kind: kind, start: range.lowerBound, count: range.upperBound &- range.lowerBound)
    }

    @inline(__always) var isContainer: Bool { kind == .array || kind == .map }
    @inline(__always) var isText: Bool { kind == .string || kind == .name }
    @inline(__always) var hasBytes: Bool {
        (ValueGraph.Kind.number.rawValue...ValueGraph.Kind.binary.rawValue).contains(kind.rawValue)
    }

    /// The bytes of a string, or the slots of a container.
    @inline(__always) var range: Range<Int> { start..<start + count }

    /// Returns a string without its first bytes.
    func dropFirst(_ dropped: Int) -> Self {
        var rest = self
        rest.start = start + min(dropped, count)
        rest.count = count - min(dropped, count)
        return rest
    }
}
