import GrepvineDistCore

/// Reads Python's pickle, protocols 0 to 5. Comments name the opcodes as `pickletools` does.
///
/// The targets of back references are the memo. The auxiliary table has the outer marks.
struct PickleReader: ValueGraphReader, ~Copyable {
    private typealias ID = ValueGraph.ID
    private typealias Value = ValueGraph.Value

    var graph = ValueGraph()
    private var input: SerializedInput
    /// The height of the stack at the last open MARK. No other opcode pops below it.
    private var mark = 0
    private var objects = PythonObjects()

    init(_ bytes: UnsafeRawBufferPointer) { input = unsafe SerializedInput(bytes) }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        let hasProtocol = input.next == 0x80
        while case let opcode = try input.byte(), opcode != UInt8(ascii: ".") {
            try graph.charge(MemoryLayout<ID>.stride)
            try applyCommon(opcode)
        }
        try input.finish()
        // Python memoises containers, which distinguishes an old pickle from text such as "(l.".
        guard graph.stack.count == 1, graph.auxiliary.isEmpty, hasProtocol || !graph.targets.isEmpty
        else { throw .malformed }
        try objects.finish(in: &graph)
        return graph.stack[0]
    }

    /// Applies the opcodes that make up most of a pickle, and passes on the others.
    @inline(__always)
    private mutating func applyCommon(_ opcode: UInt8) throws(TranscodingError) {
        switch opcode {
        case 0x94: graph.targets.append(try top())  // MEMOIZE
        case 0x8c:  // SHORT_BINUNICODE, which MEMOIZE nearly always follows
            try graph.push(.string(input.bytes(Int(input.byte()))))
            guard input.next == 0x94 else { return }
            _ = try input.byte()
            graph.targets.append(graph.count - 1)
        case 0x68: graph.stack.append(try graph.shareTarget(Int(input.byte())))  // BINGET
        case 0x4b: try graph.push(.integer(Int(input.byte())))  // BININT1
        case 0x88, 0x89: try graph.push(.bool(opcode == 0x88))
        default: try apply(Unicode.Scalar(opcode))
        }
    }

    private mutating func apply(_ opcode: Unicode.Scalar) throws(TranscodingError) {
        switch opcode {
        case "\u{80}": guard (2...5).contains(try input.byte()) else { throw .malformed }  // PROTO
        case "\u{95}": _ = try input.bytes(8)  // FRAME
        case "Q", "\u{98}": _ = try top()  // BINPERSID, READONLY_BUFFER
        case "(":
            graph.auxiliary.append(mark)
            mark = graph.stack.count
        case "0": graph.stack.truncate(to: try mark == graph.stack.count ? popMark() : below(1))
        case "1": graph.stack.truncate(to: try popMark())
        case "2": graph.stack.append(graph.share(try top()))
        case "p": try memoize(at: input.decimal(until: "\n"))
        case "q": try memoize(at: input.littleEndian(1))
        case "r": try memoize(at: input.littleEndian(4))
        case "g": graph.stack.append(try graph.shareTarget(input.decimal(until: "\n")))
        case "j": graph.stack.append(try graph.shareTarget(input.littleEndian(4)))
        case "a": try extend(.array, above: below(1))
        case "e", "\u{90}": try extend(.array, above: popMark())
        case "s": try extend(.map, above: below(2))
        case "u": try extend(.map, above: popMark())
        case "R", "\u{81}":  // REDUCE, NEWOBJ
            let arguments = try pop()
            let callee = try pop()
            try pushObject(callee, arguments)
        case "\u{92}":  // NEWOBJ_EX
            let keywords = try pop()
            let arguments = try pop()
            let callee = try pop()
            let height = graph.stack.count
            try graph.pushItems(of: graph[arguments])
            graph.stack.append(keywords)
            try pushObject(callee, graph.add(graph.container(.array, above: height)))
        case "i":  // INST
            let callee = try graph.add(readGlobal())
            try pushObject(callee, graph.add(graph.container(.array, above: popMark())))
        case "o":  // OBJ
            _ = try below(1)
            let arguments = try graph.add(graph.container(.array, above: popMark() + 1))
            try pushObject(pop(), arguments)
        case "b":  // BUILD
            let state = try pop()
            let object = try top()
            try objects.setState(state, of: object, in: &graph)
        default: try graph.push(readValue(opcode))
        }
    }

    @inline(__always)
    private mutating func readValue(_ opcode: Unicode.Scalar) throws(TranscodingError) -> Value {
        switch opcode {
        case "N": return .null
        case "I", "L", "F": return try readNumberLine()  // INT, LONG, FLOAT
        case "M": return try .integer(input.littleEndian(2))
        case "J": return try .integer(Int(Int32(truncatingIfNeeded: input.littleEndian(4))))
        case "\u{8a}": return try integer(twosComplement: readBytes(lengthSize: 1))
        case "\u{8b}": return try integer(twosComplement: readBytes(lengthSize: 4))
        case "G": return try .double(bitPattern: input.bigEndian(8))
        case "U", "C": return try readBytes(lengthSize: 1)
        case "T", "B", "X": return try readBytes(lengthSize: 4)
        case "\u{8d}", "\u{8e}", "\u{96}": return try readBytes(lengthSize: 8)
        case "S": return try readQuotedLine()
        case "V": return try readUnicodeLine()
        case "P": return try .string(input.bytes(until: "\n"))  // PERSID
        case "]", ")", "\u{8f}":  // EMPTY_LIST, EMPTY_TUPLE, EMPTY_SET
            return try graph.container(.array, above: graph.stack.count)
        case "l", "t", "\u{91}":  // LIST, TUPLE, FROZENSET
            return try graph.container(.array, above: popMark())
        case "\u{85}", "\u{86}", "\u{87}":  // TUPLE1 to TUPLE3
            return try graph.container(.array, above: below(Int(opcode.value) - 0x84))
        case "}": return try graph.container(.map, above: graph.stack.count)
        case "d": return try graph.container(.map, above: popMark())
        case "c": return try readGlobal()
        case "\u{93}":  // STACK_GLOBAL
            let name = try pop()
            let module = try pop()
            return try graph.qualifiedName(graph[module], graph[name])
        default: throw .malformed
        }
    }

    /// Returns the height of the stack without its top `count` items.
    @inline(__always)
    private func below(_ count: Int) throws(TranscodingError) -> Int {
        guard graph.stack.count &- count >= mark else { throw .malformed }
        return graph.stack.count &- count
    }

    @inline(__always)
    private func top() throws(TranscodingError) -> ID {
        try graph.stack.element(at: graph.stack.count &- 1)
    }

    @inline(__always)
    private mutating func pop() throws(TranscodingError) -> ID {
        let height = try below(1)
        defer { graph.stack.truncate(to: height) }
        return graph.stack[height]
    }

    /// Removes the last mark, and returns the height of the stack at it.
    @inline(__always)
    private mutating func popMark() throws(TranscodingError) -> Int {
        let outer = try graph.auxiliary.element(at: graph.auxiliary.count - 1)
        graph.auxiliary.truncate(to: graph.auxiliary.count - 1)
        return exchange(&mark, with: outer)
    }

    /// Python numbers the memo's entries consecutively, from 0 or (in Python 2) from 1.
    private mutating func memoize(at index: Int) throws(TranscodingError) {
        let id = try top()
        if graph.targets.isEmpty, index == 1 { graph.targets.append(id) }
        guard index == graph.targets.count else { throw .malformed }
        graph.targets.append(id)
    }

    private mutating func pushObject(_ callee: ID, _ arguments: ID) throws(TranscodingError) {
        let object = try objects.call(callee, with: arguments, in: &graph)
        graph.stack.append(object)
    }

    /// Adds the items above a height to the container below them.
    private mutating func extend(_ kind: ValueGraph.Kind, above height: Int)
        throws(TranscodingError)
    {
        let id = try graph.stack.element(at: height - 1)
        if graph[id].kind == .alias { try objects.makeCollection(id, of: kind, in: &graph) }
        var container = graph[id]
        guard container.kind == kind else { throw .malformed }
        try graph.extend(&container, above: height)
        graph[id] = container
    }

    @inline(__always)
    private mutating func readBytes(lengthSize: Int) throws(TranscodingError) -> Value {
        try .string(input.bytes(input.littleEndian(lengthSize)))
    }

    private mutating func readGlobal() throws(TranscodingError) -> Value {
        let module = try input.bytes(until: "\n")
        let name = try input.bytes(until: "\n")
        return try graph.qualifiedName(.string(module), .string(name))
    }

    private mutating func readNumberLine() throws(TranscodingError) -> Value {
        var digits = Value.string(try input.bytes(until: "\n"))
        if graph.spells(digits, "00") || graph.spells(digits, "01") {
            return .bool(graph.spells(digits, "01"))
        }
        if unsafe graph.bytes(of: digits).last == UInt8(ascii: "L") { digits.count -= 1 }
        let text = unsafe String(decoding: graph.bytes(of: digits), as: UTF8.self)
        if let integer = Int(text) { return .integer(integer) }
        return try graph.number(digits)
    }

    /// Reads a string literal of Python 2.
    private mutating func readQuotedLine() throws(TranscodingError) -> Value {
        let content = Value.string(try input.bytes(until: "\n").dropFirst().dropLast())
        var line = unsafe SerializedInput(graph.bytes(of: content))
        let start = graph.text.count
        while var code = try? line.code() {
            if code == "\\" {
                switch try line.code() {
                case "n": code = "\n"
                case "r": code = "\r"
                case "t": code = "\t"
                case "x": code = try Self.readScalar(digits: 2, from: &line)
                case let other: code = other
                }
            }
            graph.text.append(UInt8(code.value))
        }
        return try graph.generated(since: start)
    }

    /// Reads `raw-unicode-escape`, which is Latin-1 with `\u` and `\U`.
    private mutating func readUnicodeLine() throws(TranscodingError) -> Value {
        let content = Value.string(try input.bytes(until: "\n"))
        var line = unsafe SerializedInput(graph.bytes(of: content))
        let start = graph.text.count
        while var code = try? line.code() {
            if code == "\\" {
                code = try Self.readScalar(digits: line.code() == "u" ? 4 : 8, from: &line)
            }
            UTF8.encode(code) { graph.text.append($0) }
        }
        return try graph.generated(since: start)
    }

    private static func readScalar(digits: Int, from line: inout SerializedInput)
        throws(TranscodingError) -> Unicode.Scalar
    {
        var value: UInt32 = 0
        for _ in 0..<digits { value = try value << 4 | UInt32(required(hexDigit(line.byte()))) }
        return Unicode.Scalar(value) ?? "\u{fffd}"
    }

    private mutating func integer(twosComplement bytes: Value) throws(TranscodingError) -> Value {
        let source = unsafe graph.bytes(of: bytes)
        guard unsafe source.last ?? 0 >= 0x80 else {
            return try graph.integer(magnitude: bytes, isNegative: false)
        }
        let start = graph.text.count
        var carry = 1
        for index in 0..<bytes.count {
            carry += unsafe Int(~source[index])
            graph.text.append(UInt8(truncatingIfNeeded: carry))
            carry >>= 8
        }
        let magnitude = try graph.generated(since: start)
        return try graph.integer(magnitude: magnitude, isNegative: true)
    }
}

extension ValueGraph {
    /// Returns `owner.name`.
    mutating func qualifiedName(_ owner: Value, _ name: Value) throws(TranscodingError) -> Value {
        let start = text.count
        try appendText(of: owner)
        text.append(ascii: ".")
        try appendText(of: name)
        return try generated(.name, since: start)
    }
}
