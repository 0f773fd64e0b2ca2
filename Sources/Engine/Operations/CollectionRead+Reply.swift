import GrepvineDataTypes
import GrepvineDistCore

/// Reassembly of chunked collections for clients (docs/decisions/0057).
extension CollectionRead {
    /// The reply from this node's own chunks. They are immutable, so no quorum is needed.
    /// Nil if a chunk is not here or the request has no root: the proposer then has to reply.
    func reply(localChunk: ([UInt8]) -> [UInt8]?) -> OperationReply? {
        guard let root else { return nil }
        guard let layout = CollectionLayout(root) else { return CollectionPage.invalidRoot }
        let range = layout.range(from: cursor, maxBytes: maxBytes, minCount: 1)
        return layout.page(range, chunk: localChunk)?.reply
    }

    /// The proposer's reply. As with any command, chunks that are not loaded yet are listed in
    /// `value.wanted`; the reply is then void, and the round is repeated with them.
    ///
    /// - Parameter value: what the round has read, before any of its commands changed it.
    func reply(from value: inout StoredValue?, version: Version) -> OperationReply {
        guard let current = value, current.contentType.hasPieces else {
            return CollectionPage.staleRoot
        }
        let source = root ?? Root(current.contentType, current.bytes)
        guard let layout = CollectionLayout(source) else {
            return root == nil ? CollectionPage.staleRoot : CollectionPage.invalidRoot
        }
        // A root that is returned takes its share of the frame, and may leave none for chunks.
        let range =
            root == nil
            ? layout.range(from: 0, maxBytes: maxBytes - source.bytes.count, minCount: 0)
            : layout.range(from: cursor, maxBytes: maxBytes, minCount: 1)
        let unloaded = layout.chunkNames(in: range).filter { current.texts[$0] == nil }
        guard unloaded.isEmpty else {
            value?.wanted = unloaded
            return .null
        }
        guard var page = layout.page(range, chunk: { current.texts[$0] }) else {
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
