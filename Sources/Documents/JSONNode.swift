/// A value within a JSON text whose syntax has been checked. The node reads the text in place, so
/// the text must outlive it. Two nodes are equal if they are at the same address.
@safe package struct JSONNode: Hashable {
    let start: UnsafeRawPointer
    /// The length of the value's text in bytes.
    package let size: Int
    /// For a string, whether it has an escape sequence.
    package let hasEscape: Bool
    /// The number of strings that were decoded to reach the text. Children inherit it.
    package var stringDepth: UInt8 = 0

    /// The maximum nesting depth of containers.
    static let maxDepth = 256

    package var bytes: UnsafeRawBufferPointer {
        unsafe UnsafeRawBufferPointer(start: start, count: size)
    }

    private var first: Unicode.Scalar { unsafe Unicode.Scalar(start.load(as: UInt8.self)) }

    package var isString: Bool { first == "\"" }
    package var isArray: Bool { first == "[" }
    package var isContainer: Bool { first == "{" || isArray }
    var isNumber: Bool { first == "-" || ("0"..."9").contains(first) }
    /// Whether the value is a number without a fraction or an exponent.
    var isInteger: Bool { unsafe isNumber && bytes.dropFirst().allSatisfy { $0 &- 0x30 < 10 } }

    package static func == (left: Self, right: Self) -> Bool { unsafe left.start == right.start }

    package func hash(into hasher: inout Hasher) { unsafe hasher.combine(start) }

    /// Returns the position of the value, or nil if it lies outside `text`.
    package func range(in text: UnsafeRawBufferPointer) -> Range<Int>? {
        let offset = unsafe Int(bitPattern: start) - Int(bitPattern: text.baseAddress)
        return (0..<text.count).contains(offset) ? offset..<offset + size : nil
    }

    /// Returns the value at a range of this one's text. The caller knows that one lies there.
    package func part(_ range: Range<Int>) -> JSONNode {
        precondition(range.lowerBound >= 0 && range.upperBound <= size, "outside the text")
        return unsafe JSONNode(
            start: start + range.lowerBound, size: range.count, hasEscape: false,
            stringDepth: stringDepth)
    }

    /// The value, or nil for a container and for `NaN`, which equals nothing.
    package var scalar: JSONScalar? {
        switch first {
        case "{", "[", "N": nil
        case "n": .null
        case "t", "f": .bool(first == "t")
        case "\"": .text(text)
        default: .number(unsafe JSONNumber(bytes))
        }
    }

    /// Calls `body` with each element of an array, or with each member of an object and its name.
    package func forEachChild(_ body: (_ name: JSONNode?, _ value: JSONNode) -> Void) {
        forEachChild(body) { $0.skipValue(maxDepth: Self.maxDepth) }
    }

    /// - Parameter skip: Moves past the value at the cursor, and returns whether there is one.
    @inline(__always)
    func forEachChild(
        _ body: (_ name: JSONNode?, _ value: JSONNode) -> Void,
        skip: (inout JSONCursor) -> Bool
    ) {
        var cursor = unsafe JSONCursor(bytes, allowsNonFinite: true)
        guard cursor.skip("[") || cursor.skip("{") else { return }
        repeat {
            guard let item = cursor.readNode(stringDepth, skip) else { return }
            if cursor.skip(":"), let value = cursor.readNode(stringDepth, skip) {
                body(item, value)
            } else {
                body(nil, item)
            }
        } while cursor.skip(",")
    }

    /// Calls `body` with each string at any depth, except member names.
    package func forEachString(_ body: (JSONNode) -> Void) {
        var cursor = unsafe JSONCursor(bytes)
        while case let byte = cursor.peek(), byte != 0 {
            if byte != UInt8(ascii: "\"") {
                _ = cursor.skip(Unicode.Scalar(byte))
            } else if let string = cursor.readNode(stringDepth), !cursor.skip(":") {
                body(string)
            }
        }
    }

    /// Returns whether the node is a string with the given unescaped content.
    package func spells(_ content: [UInt8]) -> Bool {
        unsafe isString
            && JSONCursor(bytes).compareString(at: 1..<size - 1, with: content.span) == 0
    }

    /// A copy of the bytes that `withText` provides.
    package var text: [UInt8] {
        var buffer = [UInt8]()
        var text = [UInt8]()
        unsafe withText(buffer: &buffer) { text = unsafe Array($0) }
        return text
    }

    /// Calls `body` with a string's unescaped content, or with any other value without whitespace.
    /// Only containers and strings with escapes are copied, into `buffer`.
    package func withText(buffer: inout [UInt8], _ body: (UnsafeRawBufferPointer) -> Void) {
        let text =
            unsafe isString ? UnsafeRawBufferPointer(start: start + 1, count: size - 2) : bytes
        guard isString ? hasEscape : isContainer else { return unsafe body(text) }
        var cursor = unsafe JSONCursor(text)
        buffer.removeAll(keepingCapacity: true)
        if isString {
            cursor.appendString(at: 0..<text.count, to: &buffer)
        } else {
            cursor.appendTokens(to: &buffer)
        }
        unsafe buffer.withUnsafeBytes(body)
    }
}

extension JSONNode {
    /// Creates the root of a text. Returns nil unless the text is a single valid JSON value.
    ///
    /// - Parameter allowsNonFinite: Whether `NaN`, `Infinity` and `-Infinity` are valid.
    package init?(_ text: UnsafeRawBufferPointer, allowsNonFinite: Bool = true) {
        var cursor = unsafe JSONCursor(text, allowsNonFinite: allowsNonFinite)
        guard let root = cursor.readNode(), cursor.finish() else { return nil }
        self = root
    }
}

extension JSONCursor {
    fileprivate mutating func readNode(_ stringDepth: UInt8 = 0) -> JSONNode? {
        readNode(stringDepth) { $0.skipValue(maxDepth: JSONNode.maxDepth) }
    }

    @inline(__always)
    fileprivate mutating func readNode(_ stringDepth: UInt8, _ skip: (inout JSONCursor) -> Bool)
        -> JSONNode?
    {
        _ = peek()
        let start = index
        guard skip(&self) else { return nil }
        var node = node(from: start)
        node.stringDepth = stringDepth
        return node
    }
}
