import GrepvineDistCore

/// Record of a run: a hash that must be equal for all runs of a seed and, optionally, a readable
/// log. The hash covers the time of each event, every datagram and frame, and every request and
/// reply of a client, with the text of its error.
struct Trace {
    private(set) var hash: UInt64 = 0x9e37_79b9_7f4a_7c15
    private(set) var lines: [String] = []
    let keepsLines: Bool

    mutating func fold(_ word: UInt64) {
        hash = FastHash.fold(hash ^ word, 0xd6e8_feb8_6659_fd93) &+ word
    }

    mutating func fold(_ bytes: [UInt8]) {
        fold(FastHash.hash(bytes.span.bytes, secret: UInt64(bytes.count)))
    }

    /// Appends a timestamped line. `text` is evaluated only if lines are kept.
    mutating func log(_ time: Int64, _ text: () -> String) {
        guard keepsLines else { return }
        lines.append("\((time / 1000).fixedPoint(decimals: 6)) \(text())")
    }
}
