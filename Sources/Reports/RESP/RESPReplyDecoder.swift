/// The result of trying to decode one RESP reply.
package enum RESPReplyDecodeResult: Hashable, Sendable {
    case needMore
    /// A complete reply. The caller consumes `length` bytes.
    case reply(RESPValue, length: Int)
    case invalid(RESPReplyError)
}

/// Decodes RESP replies on the client side. A reply is built only after all of its bytes have
/// arrived, so a declared length alone never causes an allocation. RESP3 attributes are skipped.
package struct RESPReplyDecoder: Sendable {
    /// The maximum nesting depth of arrays, maps and sets.
    package static let maxDepth = 128

    private var scanner: RESPReplyScanner

    package init(limit: Int = 512 << 20) { scanner = RESPReplyScanner(limit: limit) }

    /// Decodes the reply at the start of `bytes`. After `needMore`, call again with the same bytes
    /// plus the new input.
    package mutating func next(_ bytes: UnsafeRawBufferPointer) -> RESPReplyDecodeResult {
        do {
            guard let length = try scanner.scan(bytes) else { return .needMore }
            var offset = 0
            return .reply(try Self.value(in: bytes, at: &offset, depth: 0), length: length)
        } catch {
            return .invalid(error)
        }
    }

    /// Builds a value of a reply that the scanner has accepted, and moves `offset` past it.
    private static func value(in bytes: UnsafeRawBufferPointer, at offset: inout Int, depth: Int)
        throws(RESPReplyError) -> RESPValue
    {
        guard depth <= maxDepth else { throw .tooDeep(limit: maxDepth) }
        let start = offset
        guard let header = try RESPHeader(in: bytes, at: start) else { throw .invalidValue }
        offset = header.next
        guard let length = header.length else {
            return try simple(
                header.type, String(decoding: bytes[start + 1..<offset - 2], as: UTF8.self))
        }
        guard length >= 0 else {
            guard header.isString || header.type == "*" else { throw .invalidLength }
            return .null
        }
        if header.isString { return try string(header.type, Array(bytes[header.end..<offset - 2])) }
        var elements: [RESPValue] = []
        for _ in 0..<header.valueCount {
            elements.append(try value(in: bytes, at: &offset, depth: depth + 1))
        }
        switch header.type {
        case "*": return .array(elements)
        case "~": return .set(elements)
        case ">": return .push(elements)
        case "%":
            return .map((0..<length).map { RESPValue.Pair(elements[2 * $0], elements[2 * $0 + 1]) })
        default: return try value(in: bytes, at: &offset, depth: depth + 1)
        }
    }

    private static func simple(_ type: Unicode.Scalar, _ text: String) throws(RESPReplyError)
        -> RESPValue
    {
        switch type {
        case "+": return .simple(text)
        case "-": return .error(text)
        case "(": return .bigNumber(text)
        case "_": return .null
        case "#" where text == "t" || text == "f": return .boolean(text == "t")
        case ":": if let number = Int64(text) { return .integer(number) }
        case ",": if let number = Double(text) { return .double(number) }
        default: break
        }
        throw .invalidValue
    }

    private static func string(_ type: Unicode.Scalar, _ body: [UInt8]) throws(RESPReplyError)
        -> RESPValue
    {
        if type == "$" { return .bulk(body) }
        if type == "!" { return .error(String(decoding: body, as: UTF8.self)) }
        guard body.count >= 4, body[3] == UInt8(ascii: ":") else { throw .invalidValue }
        return .verbatim(
            format: String(decoding: body[..<3], as: UTF8.self), text: Array(body[4...]))
    }
}
