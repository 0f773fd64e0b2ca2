/// Computes how much of a document ripgrep has searched when it detects a NUL byte. ripgrep reads
/// 64 KiB at a time, checks the new bytes for NUL, and then searches the complete lines in its
/// buffer. The cutoff is therefore the end of the last complete line before the read that contains
/// the NUL.
struct BinaryDetectionCutoff {
    /// The offset up to which lines were searched.
    private(set) var searchedEnd = 0

    private static let capacity = 64 << 10

    /// Simulates ripgrep's reads up to the NUL byte at `offset`.
    ///
    /// - Parameters:
    ///   - context: The number of context lines that stay in the buffer across reads.
    ///   - visited: The end offsets of hit and context lines, ascending. These lines do not stay in
    ///     the buffer.
    init(of offset: Int, in bytes: UnsafeRawBufferPointer, context: Int = 0, visited: [Int] = []) {
        var capacity = Self.capacity
        // The simulated buffer holds the document's bytes `bufferStart..<bufferEnd`.
        var bufferStart = 0
        var bufferEnd = 0
        while true {
            if bufferEnd - bufferStart == capacity { capacity *= 2 }
            // ripgrep first reads three bytes to check for a byte order mark.
            let free = bufferEnd == 0 ? 3 : capacity - (bufferEnd - bufferStart)
            let end = min(bytes.count, bufferEnd + free)
            guard end <= offset else { return }
            let lineEnd = unsafe bytes.lineStart(of: end, from: bufferEnd)
            let hasLine = lineEnd > bufferEnd
            bufferEnd = end
            guard hasLine else { continue }
            searchedEnd = lineEnd
            guard context > 0 else {
                bufferStart = lineEnd
                continue
            }
            var contextStart = lineEnd
            for _ in 0...min(context, lineEnd - bufferStart) where contextStart > bufferStart {
                contextStart = unsafe bytes.lineStart(of: contextStart - 1, from: bufferStart)
            }
            bufferStart = max(contextStart, visited.last { $0 <= lineEnd } ?? 0)
        }
    }
}
