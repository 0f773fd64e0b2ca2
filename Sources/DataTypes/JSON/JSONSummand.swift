import GrepvineDistCore

/// A JSON number as JSON.NUMINCRBY adds it. The sum of two integers is exact or an error.
enum JSONSummand {
    /// Nil if the integer needs more than 128 bits.
    case integer(Int128?)
    case double(Double)

    /// Returns nil if a valid JSON value is not a number.
    init?(_ value: ArraySlice<UInt8>) {
        func isDigitOrSign(_ byte: UInt8) -> Bool { "-0123456789".utf8.contains(byte) }
        guard value.prefix(1).allSatisfy(isDigitOrSign) else { return nil }
        let text = String(decoding: value, as: UTF8.self)
        self =
            value.allSatisfy(isDigitOrSign)
            ? .integer(Int128(text)) : .double(Double(text) ?? .nan)
    }

    /// Returns the sum as JSON and as a RESP3 reply.
    func adding(_ other: Self) throws(CommandFailure) -> (text: String, reply: CommandReply) {
        guard case .integer(let left?) = self, case .integer(let right?) = other else {
            let sum = try rounded + other.rounded
            guard sum.isFinite else { throw .error("ERR result is not a number") }
            return (sum.description.filter { $0 != "+" }, .double(sum))
        }
        let (sum, overflows) = left.addingReportingOverflow(right)
        // A 64-bit counter must stay one, or its readers could no longer decode it.
        guard !overflows, Int64(exactly: sum) != nil || Int64(exactly: left) == nil else {
            throw Self.overflow
        }
        return ("\(sum)", Int64(exactly: sum).map { .integer($0) } ?? .double(Double(sum)))
    }

    private var rounded: Double {
        get throws(CommandFailure) {
            switch self {
            case .integer(nil): throw Self.overflow
            case .integer(let number?): return Double(number)
            case .double(let number): return number
            }
        }
    }

    private static let overflow = CommandFailure.error("ERR numeric overflow")
}
