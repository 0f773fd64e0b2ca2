import GrepvineDataTypes
import GrepvineDistCore

/// Reassembly of chunked collections for clients (design decision 0057).
extension CollectionRead {
    /// Builds the reply from this node's local chunks, which are immutable and so need no quorum.
    /// Returns nil if a chunk is missing or the request does not carry the collection's root (the
    /// record that lists its chunks); the key's proposer then has to reply.
    func reply(localChunk: ([UInt8]) -> [UInt8]?) -> CommandReply? {
        guard let root else { return nil }
        guard let layout = CollectionLayout(root) else { return CollectionPage.invalidRoot }
        let range = layout.range(from: cursor, maxBytes: maxBytes, minCount: 1)
        return layout.page(range, chunk: localChunk)?.reply
    }

    /// Builds the reply on the proposer. As with any command, chunks that are not loaded yet are
    /// listed in `value.missingChunks`; the reply is then discarded, and the round is evaluated
    /// again with those chunks.
    ///
    /// - Parameter value: The value that the round read, before any of its commands changed it.
    func reply(from value: inout StoredValue?, version: Version) -> CommandReply {
        guard let current = value, current.contentType.isChunked else {
            return CollectionPage.staleRoot
        }
        let source = root ?? Root(current.contentType, current.bytes)
        guard let layout = CollectionLayout(source) else {
            return root == nil ? CollectionPage.staleRoot : CollectionPage.invalidRoot
        }
        // If the request has no root (the record that lists the chunks), the reply includes it. The
        // root then counts towards `maxBytes`, and may leave no space for chunks.
        let range =
            root == nil
            ? layout.range(from: 0, maxBytes: maxBytes - source.bytes.count, minCount: 0)
            : layout.range(from: cursor, maxBytes: maxBytes, minCount: 1)
        let unloaded = layout.chunkNames(in: range).filter { current.loadedChunks[$0] == nil }
        guard unloaded.isEmpty else {
            value?.missingChunks = unloaded
            return .null
        }
        guard var page = layout.page(range, chunk: { current.loadedChunks[$0] }) else {
            return CollectionPage.staleRoot
        }
        if root == nil {
            page.root = Entry(
                value: source.bytes, contentType: source.contentType, version: version,
                expiry: current.expiry, mayBeStale: false)
        }
        return page.reply
    }
}
