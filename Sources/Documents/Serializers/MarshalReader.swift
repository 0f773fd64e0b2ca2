/// Reads version 4.8 of Ruby's Marshal format (`doc/marshal.rdoc` in Ruby's sources). The auxiliary
/// table has the symbols.
struct MarshalReader: ValueGraphReader, ~Copyable {
    private typealias ID = ValueGraph.ID
    private typealias Value = ValueGraph.Value

    private static let julianDayOfEpoch = 2_440_588

    var graph = ValueGraph()
    private var input: SerializedInput

    init(_ bytes: UnsafeRawBufferPointer) { input = unsafe SerializedInput(bytes, at: 2) }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        let root = try readValue(depth: 0)
        try input.finish()
        return root
    }

    private mutating func readValue(depth: Int) throws(TranscodingError) -> ID {
        guard depth <= ValueGraph.maxDepth else { throw .oversized }
        var type = try input.code()
        // Instance variables, such as a string's encoding, follow the value.
        let hasVariables = type == "I"
        if hasVariables { type = try input.code() }
        // A module that extends the value, or a subclass of its built-in class.
        while type == "e" || type == "C" {
            _ = try readSymbol(depth: depth)
            type = try input.code()
        }
        if type == ";" { return try graph.share(readLinkedSymbol()) }
        if type == "@" { return try graph.shareTarget(readInteger()) }
        let id = try graph.addPlaceholder()
        switch type {
        case ":": graph.auxiliary.append(id)
        case "0", "T", "F", "i", "u": break
        default: graph.targets.append(id)
        }
        graph[id] = try readContent(type, depth: depth + 1)
        if hasVariables { try readVariables(of: id, depth: depth + 1) }
        // The result of `_dump` is numbered after its instance variables.
        if type == "u" { graph.targets.append(id) }
        return id
    }

    @inline(__always)
    private mutating func readContent(_ type: Unicode.Scalar, depth: Int) throws(TranscodingError)
        -> Value
    {
        switch type {
        case "\"", ":", "c", "m", "M": return try readBytes()
        case "0": return .null
        case "T", "F": return .bool(type == "T")
        case "i": return try .integer(readInteger())
        case "l":
            let isNegative = try input.code() == "-"
            let magnitude = Value.string(try input.bytes(2 * readInteger()))
            return try graph.integer(magnitude: magnitude, isNegative: isNegative)
        case "f":
            let digits = try readBytes()
            return try .double(required(Double(text(of: digits))))
        case "/":  // A regular expression, and one byte of options.
            let source = try readBytes()
            _ = try input.byte()
            return source
        case "[": return try graph.container(.array, above: pushItems(readInteger(), depth: depth))
        case "{", "}":
            let height = try pushItems(2 * readInteger(), depth: depth)
            if type == "}" { _ = try readValue(depth: depth) }  // The default value of a hash.
            return try graph.container(.map, above: height)
        case "o", "S": return try readObject(readSymbol(depth: depth), depth: depth)
        case "U", "d":
            let name = try readSymbol(depth: depth)
            return try object(name, state: readValue(depth: depth))
        case "u":
            let name = try readSymbol(depth: depth)
            return try object(name, dump: readBytes())
        default: throw .malformed
        }
    }

    /// Returns the height of the stack below the items.
    private mutating func pushItems(_ count: Int, depth: Int) throws(TranscodingError) -> Int {
        guard count >= 0, count <= input.remaining else { throw .malformed }
        let height = graph.stack.count
        for _ in 0..<count {
            let item = try readValue(depth: depth)
            graph.stack.append(item)
        }
        return height
    }

    /// Adds the instance variables of a built-in value to it. Names without `@` are Ruby's own, and
    /// `@html_safe` marks every fragment of a Rails view.
    @inline(__always)
    private mutating func readVariables(of id: ID, depth: Int) throws(TranscodingError) {
        let count = try readInteger()
        let height = graph.stack.count
        for _ in 0..<max(0, count) {
            let name = try readSymbol(depth: depth)
            let value = try readValue(depth: depth)
            guard name.count > 1, unsafe graph.bytes(of: name)[0] == UInt8(ascii: "@"),
                !graph.spells(name, "@html_safe"), !graph.spells(name, "@html_unsafe")
            else { continue }
            try graph.push(name.dropFirst(1))
            graph.stack.append(value)
        }
        guard graph.stack.count > height else { return }
        graph[id] = try graph.object(of: graph[id], withAttributesAbove: height)
    }

    /// Reads the instance variables of an object, or the members of a struct.
    private mutating func readObject(_ className: Value, depth: Int) throws(TranscodingError)
        -> Value
    {
        let height = try pushItems(2 * readInteger(), depth: depth)
        for index in stride(from: height, to: graph.stack.count, by: 2) {
            let name = graph[graph.stack[index]]
            guard name.isText, unsafe graph.bytes(of: name).first == UInt8(ascii: "@") else {
                continue
            }
            graph.stack[index] = try graph.add(name.dropFirst(1))
        }
        let object = try graph.container(.map, above: height)
        if graph.spells(className, "ActiveSupport::Cache::Entry") {
            // A compressed entry is only a header. The caller finds the document in its stream.
            if let flag = graph.member("compressed", of: object), graph[flag].kind == .bool,
                graph[flag].start == 1
            {
                throw .malformed
            }
            return graph.member("value", of: object).map(Value.alias) ?? object
        }
        guard graph.spells(className, "Set"), object.count == 2 else { return object }
        try graph.pushItems(of: graph[graph.item(1, of: object)], step: 2)
        return try graph.container(.array, above: height)
    }

    /// Returns an object, given the result of its `marshal_dump`.
    private mutating func object(_ className: Value, state: ID) throws(TranscodingError) -> Value {
        let items = graph[state]
        if graph.spells(className, "ActiveSupport::TimeWithZone") {
            return .alias((try? graph.item(0, of: items)) ?? state)
        }
        let isDate = graph.spells(className, "Date")
        guard isDate || graph.spells(className, "DateTime"), items.kind == .array, items.count >= 4,
            // The period, and the Julian day, seconds and nanoseconds in UTC.
            graph.smallInteger(graph[slot: items.start]) == 0,
            let day = graph.smallInteger(graph[slot: items.start + 1]),
            let seconds = graph.smallInteger(graph[slot: items.start + 2]),
            let nanoseconds = graph.smallInteger(graph[slot: items.start + 3]),
            var text = try graph.timestamp(
                seconds: (day - Self.julianDayOfEpoch) * 86_400 + seconds, nanoseconds: nanoseconds)
        else { return .alias(state) }
        if isDate { text.count = 10 }
        return text
    }

    /// Returns an object, given the result of its `_dump`.
    private mutating func object(_ className: Value, dump: Value) throws(TranscodingError) -> Value
    {
        var fields = unsafe SerializedInput(graph.bytes(of: dump))
        if graph.spells(className, "BigDecimal") {
            let digits = dump.dropFirst(try fields.bytes(until: ":").count + 1)
            // Ruby writes 19.99 as 0.1999e2. A double preserves 15 digits, and prints them plainly.
            guard digits.count <= 19, let number = Double(text(of: digits)), number.isNormal else {
                return try graph.number(digits)
            }
            return .double(number)
        }
        guard graph.spells(className, "Time"), dump.count == 8 else {
            return .string(dump.range, as: .opaque)
        }
        // Two words of bit fields, in UTC.
        let high = try fields.littleEndian(4)
        let low = try fields.littleEndian(4)
        let start = graph.text.count
        graph.text.appendDate(1900 + (high >> 14 & 0xffff), 1 + (high >> 10 & 15), high >> 5 & 31)
        graph.text.append(ascii: "T")
        graph.text.appendTime(
            high & 31, low >> 26, low >> 20 & 63, nanoseconds: (low & 0xfffff) * 1000)
        graph.text.append(ascii: "Z")
        return try graph.generated(since: start)
    }

    private func text(of string: Value) -> String {
        unsafe String(decoding: graph.bytes(of: string), as: UTF8.self)
    }

    @inline(__always)
    private mutating func readSymbol(depth: Int) throws(TranscodingError) -> Value {
        let isLink = input.next == UInt8(ascii: ";")
        if isLink { _ = try input.byte() }
        let id = try isLink ? readLinkedSymbol() : readValue(depth: depth + 1)
        guard graph[id].isText else { throw .malformed }
        return graph[isLink ? graph.share(id) : id]
    }

    @inline(__always)
    private mutating func readLinkedSymbol() throws(TranscodingError) -> ID {
        let number = try readInteger()
        return try graph.auxiliary.element(at: number)
    }

    @inline(__always)
    private mutating func readBytes() throws(TranscodingError) -> Value {
        try .string(input.bytes(readInteger()))
    }

    /// Reads a signed byte that is either a small number offset by 5, or the size of a larger one.
    @inline(__always)
    private mutating func readInteger() throws(TranscodingError) -> Int {
        let first = Int(Int8(bitPattern: try input.byte()))
        guard abs(first) <= 4 else { return first - 5 * first.signum() }
        let number = try input.littleEndian(abs(first))
        return first < 0 ? number - 1 << (8 * -first) : number
    }
}
