import GrepvineDistCore

extension TraceContext {
    /// Parses a `traceparent` header (W3C Trace Context §3.2). Returns nil if the header is invalid
    /// or its sampled flag is clear: a frame has no room for flags, so it carries only sampled
    /// traces.
    package init?(sampledTraceParent header: String) {
        let fields = header.utf8.split(
            separator: UInt8(ascii: "-"), maxSplits: 4, omittingEmptySubsequences: false)
        guard fields.prefix(4).map(\.count) == [2, 32, 16, 2],
            let version = Self.number(fields[0]), let high = Self.number(fields[1].prefix(16)),
            let low = Self.number(fields[1].suffix(16)), let span = Self.number(fields[2]),
            let flags = Self.number(fields[3]),
            // Only later versions may append fields.
            version != 0xFF, version > 0 || fields.count == 4,
            high | low != 0, span != 0, flags & 1 == 1
        else { return nil }
        self.init(traceHigh: high, traceLow: low, span: span)
    }

    /// Parses at most 16 hexadecimal digits.
    private static func number(_ digits: some Sequence<UInt8>) -> UInt64? {
        var number: UInt64 = 0
        for digit in digits {
            guard let value = hexDigit(digit) else { return nil }
            number = number << 4 | UInt64(value)
        }
        return number
    }
}
