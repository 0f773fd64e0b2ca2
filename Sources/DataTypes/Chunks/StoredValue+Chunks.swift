import GrepvineDistCore

/// Access to the chunks of a collection of any type.
extension StoredValue {
    /// Returns a chunked collection as one unchunked value, and any other value unchanged.
    func reassembled(_ context: AtomicCommand.Context) throws(CommandFailure) -> StoredValue {
        guard contentType.isChunked else { return self }
        let size = totalSize
        guard size <= context.maxLoadSize else {
            throw .loadLimit(size, limit: context.maxLoadSize)
        }
        let text =
            switch contentType.unchunked {
            case .list: try ListValue(self, context).text()
            case .stream: try StreamValue(self).reassembled().text
            default: try TableValue(self, contentType.unchunked, context).text()
            }
        return StoredValue(text, contentType.unchunked, expiry: expiry)
    }

    /// The size of all elements in bytes, including those in chunks.
    package var totalSize: Int {
        contentType.isChunked || contentType == .stream ? ValueSize(of: self).bytes : sizeBound
    }

    /// The amount of data in the value and its chunks, for comparing two versions of it. A stream
    /// entry counts extra, because removing one leaves metadata that can be longer than the entry.
    package var dataSize: Int {
        guard contentType.unchunked == .stream else { return totalSize }
        let size = ValueSize(of: self)
        return size.bytes + 128 * size.elements
    }
}
