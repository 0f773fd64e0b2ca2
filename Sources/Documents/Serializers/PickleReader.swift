import GrepvineDistCore

/// Reads Python's pickle, protocols 0 to 5. Comments name the opcodes as `pickletools` does.
struct PickleReader: ValueGraphReader {
    private typealias ID = ValueGraph.ID

    private(set) var graph: ValueGraph
    private var input: SerializedInput
    private var stack: [ID] = []
    /// The height of the stack at each open MARK. No opcode pops below the last one.
    private var marks: [Int] = []
    private var memo: [ID] = []
    private var objects = PythonObjects()

    init(_ bytes: ArraySlice<UInt8>) {
        (input, graph) = (SerializedInput(bytes), ValueGraph(inputSize: bytes.count))
    }

    mutating func readDocument() throws(TranscodingError) -> ValueGraph.ID {
        let hasProtocol = input.rest.first == 0x80
        while case let opcode = try input.code(), opcode != "." {
            try graph.charge(MemoryLayout<ID>.stride)
            if let value = try readValue(opcode) {
                stack.append(try graph.add(value))
            } else {
                try apply(opcode)
            }
        }
        try input.finish()
        // Python memoises containers, which distinguishes an old pickle from text such as "(l.".
        guard stack.count == 1, marks.isEmpty, hasProtocol || !memo.isEmpty else {
            throw .malformed
        }
        return stack[0]
    }

    /// Returns the value that an opcode pushes, or nil if the opcode is of another kind.
    private mutating func readValue(_ opcode: Unicode.Scalar) throws(TranscodingError) -> ValueGraph
        .Value?
    {
        switch opcode {
        case "N": return .null
        case "\u{88}", "\u{89}": return .bool(opcode == "\u{88}")
        case "I", "L", "F":  // INT, LONG, FLOAT
            let text = try input.text(until: "\n")
            if text == "00" || text == "01" { return .bool(text == "01") }
            return try .number(text.hasSuffix("L") ? String(text.dropLast()) : text)
        case "K": return try .integer(input.byte())
        case "M": return try .integer(input.littleEndian(2))
        case "J": return try .integer(Int32(truncatingIfNeeded: input.littleEndian(4)))
        case "\u{8a}": return try Self.integer(twosComplement: readBytes(lengthSize: 1))
        case "\u{8b}": return try Self.integer(twosComplement: readBytes(lengthSize: 4))
        case "G": return try .float(Double(bitPattern: input.bigEndian(8)))
        case "U", "C", "\u{8c}": return try .string(readBytes(lengthSize: 1))
        case "T", "B", "X": return try .string(readBytes(lengthSize: 4))
        case "\u{8d}", "\u{8e}", "\u{96}": return try .string(readBytes(lengthSize: 8))
        case "S": return try .string(readQuotedLine())
        case "V": return try .string(readUnicodeLine())
        case "P": return try .string(input.bytes(until: "\n"))  // PERSID
        case "]", ")", "\u{8f}": return .array([])  // EMPTY_LIST, EMPTY_TUPLE, EMPTY_SET
        case "l", "t", "\u{91}": return try .array(popToMark())  // LIST, TUPLE, FROZENSET
        case "\u{85}"..."\u{87}": return try .array(pop(Int(opcode.value) - 0x84))  // TUPLE1 to 3
        case "}": return .map([])
        case "d": return try .map(popToMark())
        case "c": return try .text(readGlobal())
        case "\u{93}":  // STACK_GLOBAL
            let names = try pop(2)
            return try .text(required(graph.text(names[0])) + "." + required(graph.text(names[1])))
        default: return nil
        }
    }

    private mutating func apply(_ opcode: Unicode.Scalar) throws(TranscodingError) {
        switch opcode {
        case "\u{80}": guard (2...5).contains(try input.byte()) else { throw .malformed }  // PROTO
        case "\u{95}": _ = try input.bytes(8)  // FRAME
        case "Q", "\u{98}": _ = try top()  // BINPERSID, READONLY_BUFFER
        case "(": marks.append(stack.count)
        case "0": _ = try marks.last == stack.count ? popToMark() : pop(1)
        case "1": _ = try popToMark()
        case "2": stack.append(try top())
        case "p": try memoize(at: required(UInt64(input.text(until: "\n"))))
        case "q": try memoize(at: input.littleEndian(1))
        case "r": try memoize(at: input.littleEndian(4))
        case "\u{94}": memo.append(try top())
        case "g": try stack.append(memo.element(at: required(Int(input.text(until: "\n")))))
        case "h": try stack.append(memo.element(at: input.littleEndian(1)))
        case "j": try stack.append(memo.element(at: input.littleEndian(4)))
        case "a": try extend(.array, with: pop(1))
        case "e", "\u{90}": try extend(.array, with: popToMark())
        case "s": try extend(.map, with: pop(2))
        case "u": try extend(.map, with: popToMark())
        case "R", "\u{81}", "\u{92}":  // REDUCE, NEWOBJ, NEWOBJ_EX
            let call = try pop(opcode == "\u{92}" ? 3 : 2)
            try pushObject(graph.text(call[0]), graph[call[1]].items + call[2...])
        case "i": try pushObject(readGlobal(), popToMark())  // INST
        case "o":  // OBJ
            let call = try popToMark()
            try pushObject(graph.text(required(call.first)), Array(call[1...]))
        case "b":  // BUILD
            let state = try pop(1)[0]
            try objects.setState(state, of: top(), in: &graph)
        default: throw .malformed
        }
    }

    private func top() throws(TranscodingError) -> ID { try required(stack.last) }

    private mutating func pop(_ count: Int) throws(TranscodingError) -> [ID] {
        guard stack.count - count >= marks.last ?? 0 else { throw .malformed }
        let items = stack.suffix(count).map { $0 }
        stack.removeLast(count)
        return items
    }

    private mutating func popToMark() throws(TranscodingError) -> [ID] {
        try pop(stack.count - required(marks.popLast()))
    }

    /// Python numbers the memo's entries consecutively, from 0 or (in Python 2) from 1.
    private mutating func memoize(at index: UInt64) throws(TranscodingError) {
        if memo.isEmpty, index == 1 { memo.append(try top()) }
        guard index == memo.count else { throw .malformed }
        memo.append(try top())
    }

    private mutating func pushObject(_ name: String?, _ arguments: [ID]) throws(TranscodingError) {
        stack.append(try objects.add(name, arguments, to: &graph))
    }

    /// Adds items to the top of the stack. An object that receives items becomes a collection.
    private mutating func extend(_ kind: ValueGraph.Kind, with items: [ID]) throws(TranscodingError)
    {
        let target = try top()
        if graph[target].kind == .alias { try graph.replace(target, with: .init(kind: kind)) }
        guard graph[target].kind == kind else { throw .malformed }
        for item in items { try graph.append(item, to: target) }
    }

    private mutating func readBytes(lengthSize: Int) throws(TranscodingError) -> ArraySlice<UInt8> {
        try input.bytes(input.littleEndian(lengthSize))
    }

    private mutating func readGlobal() throws(TranscodingError) -> String {
        try input.text(until: "\n") + "." + input.text(until: "\n")
    }

    /// Reads a string literal of Python 2.
    private mutating func readQuotedLine() throws(TranscodingError) -> ArraySlice<UInt8> {
        var line = SerializedInput(try input.bytes(until: "\n").dropFirst().dropLast())
        var bytes: ArraySlice<UInt8> = []
        while var code = try? line.code() {
            if code == "\\" {
                switch try line.code() {
                case "n": code = "\n"
                case "r": code = "\r"
                case "t": code = "\t"
                case "x": code = try Self.scalar(hexadecimal: line.bytes(2))
                case let other: code = other
                }
            }
            bytes.append(UInt8(code.value))
        }
        return bytes
    }

    /// Reads `raw-unicode-escape`, which is Latin-1 with `\u` and `\U`.
    private mutating func readUnicodeLine() throws(TranscodingError) -> ArraySlice<UInt8> {
        var line = SerializedInput(try input.bytes(until: "\n"))
        var bytes: ArraySlice<UInt8> = []
        while var code = try? line.code() {
            if code == "\\" {
                code = try Self.scalar(hexadecimal: line.bytes(line.code() == "u" ? 4 : 8))
            }
            UTF8.encode(code) { bytes.append($0) }
        }
        return bytes
    }

    private static func scalar(hexadecimal digits: ArraySlice<UInt8>) throws(TranscodingError)
        -> Unicode.Scalar
    {
        var value: UInt32 = 0
        for digit in digits { value = try value << 4 | UInt32(required(hexDigit(digit))) }
        return Unicode.Scalar(value) ?? "\u{fffd}"
    }

    private static func integer(twosComplement bytes: ArraySlice<UInt8>) throws(TranscodingError)
        -> ValueGraph.Value
    {
        guard bytes.last ?? 0 >= 0x80 else {
            return try .integer(magnitude: bytes, isNegative: false)
        }
        var magnitude = bytes.map { ~$0 }
        for index in magnitude.indices {
            magnitude[index] &+= 1
            if magnitude[index] != 0 { break }
        }
        return try .integer(magnitude: magnitude[...], isNegative: true)
    }
}
