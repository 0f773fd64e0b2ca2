/// A RESP framing error in a client's command, described with Redis's error text where Redis has
/// one. The server must close the connection after replying, because the start of the next command
/// is unknown.
package enum RESPProtocolError: Error, Hashable, Sendable {
    case invalidMultibulkLength
    case invalidBulkLength
    case expectedBulk(got: UInt8)
    case missingTerminator
    case inlineTooLong
    case unbalancedQuotes
}

extension RESPProtocolError: CustomStringConvertible {
    /// The text that follows `-ERR ` in the reply.
    package var description: String {
        switch self {
        case .invalidMultibulkLength: "Protocol error: invalid multibulk length"
        case .invalidBulkLength: "Protocol error: invalid bulk length"
        case .expectedBulk(let byte):
            "Protocol error: expected '$', got '\(Character(UnicodeScalar(printable(byte))))'"
        case .missingTerminator: "Protocol error: expected CRLF after bulk"
        case .inlineTooLong: "Protocol error: too big inline request"
        case .unbalancedQuotes: "Protocol error: unbalanced quotes in request"
        }
    }

    private func printable(_ byte: UInt8) -> UInt8 {
        (0x20..<0x7f).contains(byte) ? byte : UInt8(ascii: "?")
    }
}
