import GrepvineDistCore

/// The RESP protocol version of a connection, negotiated with `HELLO`.
package enum RESPVersion: UInt8, Hashable, Sendable {
    case two = 2
    case three = 3
}

/// Serialises RESP replies directly into an output buffer. On RESP2 connections, RESP3 types are
/// downgraded as Redis does.
extension IOBuffer {
    package mutating func appendOK() { append("+OK\r\n") }

    package mutating func appendPong() { append("+PONG\r\n") }

    /// Appends a simple string, replacing CR and LF with spaces.
    package mutating func appendSimpleString(_ text: String) {
        appendTypedLine(UInt8(ascii: "+"), text)
    }

    /// Appends an error reply, replacing CR and LF with spaces. `text` must start with an error
    /// code such as `ERR`.
    package mutating func appendError(_ text: String) { appendTypedLine(UInt8(ascii: "-"), text) }

    package mutating func appendInteger(_ number: Int64) {
        appendTypeHeader(UInt8(ascii: ":"), number)
    }

    package mutating func appendInteger(_ number: Int) { appendInteger(Int64(number)) }

    package mutating func appendBulk(_ bytes: UnsafeRawBufferPointer) {
        let start = writer(reserving: bytes.count + 24)
        start[0] = UInt8(ascii: "$")
        var length = 1 + writeDecimal(Int64(bytes.count), at: start + 1)
        length += writeLineEnd(at: start + length)
        if let source = bytes.baseAddress {
            UnsafeMutableRawPointer(start + length)
                .copyMemory(from: source, byteCount: bytes.count)
        }
        length += bytes.count
        commit(length + writeLineEnd(at: start + length))
    }

    package mutating func appendBulk(_ bytes: [UInt8]) {
        bytes.withUnsafeBytes { appendBulk($0) }
    }

    package mutating func appendBulk(_ text: String) {
        var text = text
        text.withUTF8 { appendBulk(UnsafeRawBufferPointer($0)) }
    }

    package mutating func appendNull(_ version: RESPVersion) {
        append(version == .two ? "$-1\r\n" : "_\r\n")
    }

    /// Appends the null reply of a command that normally returns an array.
    package mutating func appendNullArray(_ version: RESPVersion) {
        append(version == .two ? "*-1\r\n" : "_\r\n")
    }

    /// Appends an array header. The caller must append `count` elements next.
    package mutating func appendArrayHeader(_ count: Int) {
        appendTypeHeader(UInt8(ascii: "*"), Int64(count))
    }

    /// Appends a map header. The caller must append `count` key-value pairs next.
    package mutating func appendMapHeader(_ count: Int, _ version: RESPVersion) {
        if version == .two { return appendArrayHeader(count * 2) }
        appendTypeHeader(UInt8(ascii: "%"), Int64(count))
    }

    package mutating func appendSetHeader(_ count: Int, _ version: RESPVersion) {
        appendTypeHeader(version == .two ? UInt8(ascii: "*") : UInt8(ascii: "~"), Int64(count))
    }

    /// Appends the header of an out-of-band push message, which is an ordinary array in RESP2.
    package mutating func appendPushHeader(_ count: Int, _ version: RESPVersion) {
        appendTypeHeader(version == .two ? UInt8(ascii: "*") : UInt8(ascii: ">"), Int64(count))
    }

    package mutating func appendBoolean(_ value: Bool, _ version: RESPVersion) {
        switch version {
        case .two: appendInteger(value ? 1 : 0)
        case .three: append(value ? "#t\r\n" : "#f\r\n")
        }
    }

    package mutating func appendDouble(_ value: Double, _ version: RESPVersion) {
        let text = value.shortestText
        switch version {
        case .two: appendBulk(text)
        case .three: appendTypedLine(UInt8(ascii: ","), text)
        }
    }

    /// Appends a double of RESP3, given its `shortestText`.
    package mutating func appendDouble(digits: UnsafeRawBufferPointer) {
        append(UInt8(ascii: ","))
        append(digits)
        append("\r\n")
    }

    /// Appends human-readable text, such as `INFO` output, as a verbatim string that clients
    /// display without escaping. RESP2 uses a bulk string.
    package mutating func appendVerbatim(_ text: String, _ version: RESPVersion) {
        if version == .two { return appendBulk(text) }
        appendTypeHeader(UInt8(ascii: "="), Int64(text.utf8.count + 4))
        append("txt:")
        append(text: text)
        append("\r\n")
    }

    /// Appends a command as a client sends it: an array of bulk strings.
    package mutating func appendCommand(_ arguments: [[UInt8]]) {
        appendArrayHeader(arguments.count)
        for argument in arguments { appendBulk(argument) }
    }

    private mutating func appendTypeHeader(_ type: UInt8, _ number: Int64) {
        let start = writer(reserving: 24)
        start[0] = type
        let length = 1 + writeDecimal(number, at: start + 1)
        commit(length + writeLineEnd(at: start + length))
    }

    private mutating func appendTypedLine(_ type: UInt8, _ text: String) {
        append(type)
        let mark = count
        append(text: text)
        let written = readable
        for index in mark..<count where written[index] == 0x0d || written[index] == 0x0a {
            written[index] = UInt8(ascii: " ")
        }
        append("\r\n")
    }
}

private func writeLineEnd(at start: UnsafeMutablePointer<UInt8>) -> Int {
    start[0] = UInt8(ascii: "\r")
    start[1] = UInt8(ascii: "\n")
    return 2
}
