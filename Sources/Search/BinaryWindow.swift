/// Computes how much of a document ripgrep has searched when it detects a NUL byte. ripgrep reads
/// 64 KiB at a time, checks the new bytes for NUL, and then searches the complete lines in its
/// buffer. The cutoff is therefore the end of the last complete line before the read that contains
/// the NUL.
struct BinaryWindow {
    /// The offset up to which lines were searched.
    private(set) var start = 0

    private static let capacity = 64 << 10

    /// Simulates ripgrep's reads up to the NUL byte at `offset`.
    ///
    /// - Parameters:
    ///   - context: The number of context lines that stay in the buffer across reads.
    ///   - visited: The end offsets of hit and context lines, ascending. These lines do not stay in
    ///     the buffer.
    init(
        of offset: Int, in bytes: UnsafeRawBufferPointer, context: Int = 0, visited: [Int] = []
    ) {
        var capacity = Self.capacity
        // The simulated buffer holds the document's bytes `bufferStart..<bufferEnd`.
        var kept = 0
        var filled = 0
        while true {
            if filled - kept == capacity { capacity *= 2 }
            // ripgrep first reads three bytes to check for a byte order mark.
            let free = filled == 0 ? 3 : capacity - (filled - kept)
            let end = min(bytes.count, filled + free)
            guard end <= offset else { return }
            let lineEnd = unsafe bytes.lineStart(of: end, from: filled)
            let hasLine = lineEnd > filled
            filled = end
            guard hasLine else { continue }
            start = lineEnd
            guard context > 0 else {
                kept = lineEnd
                continue
            }
            var contextStart = lineEnd
            for _ in 0...context where contextStart > kept {
                contextStart = unsafe bytes.lineStart(of: contextStart - 1, from: kept)
            }
            kept = max(contextStart, visited.last { $0 <= lineEnd } ?? 0)
        }
    }

    static func firstNUL(in bytes: UnsafeRawBufferPointer) -> Int? {
        let index = unsafe bytes.first(of: 0, from: 0, to: bytes.count)
        return index < bytes.count ? index : nil
    }
}
