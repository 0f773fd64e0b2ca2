import GrepvineDistCore

/// The limit on the inputs of one multi-key command, which cannot be interrupted.
extension TransactionContext {
    /// The bytes of text that take about as long to process as one element of a collection.
    static let bytesPerInput = 256

    /// Declares the keys whose entire values the command will process, and counts their elements
    /// before any chunk is loaded. Each existing key counts as at least `minCount`.
    mutating func prepare(inputs keys: [[UInt8]], minCount: Int = 1) throws(CommandFailure) {
        try prepare(keys.map { Key($0) })
        for key in keys {
            guard let value = try stored(key) else { continue }
            // Bitmaps are combined with vector instructions.
            let unit = value.contentType.isCollection ? 64 : 1024
            try countInputs(max(minCount, value.elementCount, value.totalSize / unit))
        }
    }

    mutating func countInputs(_ count: Int) throws(CommandFailure) {
        inputCount += count
        guard inputCount > maxInputCount else { return }
        throw CommandFailure(
            text: "ERR the inputs count as at least \(inputCount) elements, the limit is"
                + " \(maxInputCount) (script-time-limit, client-memory); nothing was written")
    }
}
