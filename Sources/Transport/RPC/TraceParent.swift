import GrepvineDistCore

/// The contents of a `traceparent` header (W3C Trace Context §3.2).
package struct TraceParent: Hashable, Sendable {
    package let context: TraceContext
    /// Whether the sender may be recording the trace.
    package let isSampled: Bool

    /// Parses a header. Returns nil if it is invalid.
    package init?(_ header: String) {
        let fields = header.utf8.split(
            separator: UInt8(ascii: "-"), maxSplits: 4, omittingEmptySubsequences: false)
        guard fields.prefix(4).map(\.count) == [2, 32, 16, 2],
            let version = Self.number(fields[0]), let high = Self.number(fields[1].prefix(16)),
            let low = Self.number(fields[1].suffix(16)), let span = Self.number(fields[2]),
            let flags = Self.number(fields[3]),
            // Only later versions may append fields.
            version != 0xFF, version > 0 || fields.count == 4,
            let context = TraceContext(traceHigh: high, traceLow: low, span: span).ifValid
        else { return nil }
        self.context = context
        isSampled = flags & 1 == 1
    }

    /// Parses at most 16 lowercase hexadecimal digits.
    private static func number(_ digits: some Sequence<UInt8>) -> UInt64? {
        var number: UInt64 = 0
        for digit in digits {
            guard let value = hexDigit(digit), value < 10 || digit >= UInt8(ascii: "a") else {
                return nil
            }
            number = number << 4 | UInt64(value)
        }
        return number
    }
}

extension TraceContext {
    /// Parses a `traceparent` header. Returns nil if the header is invalid or its sampled flag is
    /// clear: a frame has no room for flags, so it carries only sampled traces.
    package init?(sampledTraceParent header: String) {
        guard let parent = TraceParent(header), parent.isSampled else { return nil }
        self = parent.context
    }

    /// This context; nil if its trace ID or span ID is zero.
    package var ifValid: TraceContext? { span != 0 && traceHigh | traceLow != 0 ? self : nil }
}
