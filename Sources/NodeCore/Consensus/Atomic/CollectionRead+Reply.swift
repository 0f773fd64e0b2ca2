import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// Reassembly of chunked collections for clients (docs/design/data-types.md).
extension CollectionPageRequest {
    /// The page size limit in bytes on a node that has spilled values to disk. Loading a spilled
    /// chunk blocks the event loop, so other clients get their turn between small pages.
    private static let maxDiskPageSize = 256 << 10

    /// Builds the reply from this node's local chunks, which are immutable and so need no quorum.
    /// Returns nil if a chunk is missing or the request does not carry the collection's root (the
    /// record that lists its chunks); the key's proposer then has to reply.
    func reply(mayReadDisk: Bool, localChunk: ([UInt8]) -> [UInt8]?) -> CommandReply? {
        guard let root else { return nil }
        guard let layout = CollectionTextLayout(root) else { return CollectionPage.invalidRoot }
        let limit = mayReadDisk ? min(maxBytes, Self.maxDiskPageSize) : maxBytes
        let range = layout.range(from: cursor, maxBytes: limit, minCount: 1)
        return layout.page(range, chunk: localChunk)?.reply
    }

    /// Builds the reply on the proposer. As with any command, chunks that are not loaded yet are
    /// noted in the `ChunkCache`; the reply is then discarded, and the round is evaluated
    /// again with those chunks.
    ///
    /// - Parameter value: The value that the round read, before any of its commands changed it.
    fileprivate func reply(
        from value: StoredValue?, version: GrepvineVersion, isPinned: ([UInt8]) -> Bool
    ) -> CommandReply {
        guard let current = value, current.contentType.isChunked else {
            return CollectionPage.staleRoot
        }
        let source = root ?? Root(current.contentType, current.bytes)
        guard let layout = CollectionTextLayout(source) else {
            return root == nil ? CollectionPage.staleRoot : CollectionPage.invalidRoot
        }
        // If the request has no root (the record that lists the chunks), the reply includes it. The
        // root then counts towards `maxBytes`, and may leave no space for chunks.
        let range =
            root == nil
            ? layout.range(from: 0, maxBytes: maxBytes - source.bytes.count, minCount: 0)
            : layout.range(from: cursor, maxBytes: maxBytes, minCount: 1)
        // The root may come from the client, so its chunk names are not trusted.
        let names = layout.chunkNames(in: range)
        let referenced = Set(RootRecord.chunkNames(in: current.bytes))
        guard names.allSatisfy({ referenced.contains($0) || isPinned($0) }),
            names.compactMap({ current.chunks?.require($0) }).count == names.count,
            var page = layout.page(range, chunk: { current.chunks?.require($0) })
        else {
            return CollectionPage.staleRoot
        }
        if root == nil {
            page.root = StoredEntry(
                value: source.bytes, contentType: source.contentType, version: version,
                expiry: current.expiry, mayBeStale: false)
        }
        return page.reply
    }
}

extension LocalReplica {
    /// Builds the proposer's reply to a page request. If it returns the current root and more pages
    /// follow, the root's chunks are pinned so that the client can read those pages.
    func reply(
        to read: CollectionPageRequest, on key: GrepvineKey, from value: StoredValue?,
        _ version: GrepvineVersion,
        _ context: NodeContext
    ) -> CommandReply {
        let reply = read.reply(from: value, version: version) {
            pinnedChunks.contains($0, of: key)
        }
        if let page = CollectionPage(reply), page.next != nil, let root = page.root {
            pinnedChunks.pin(chunksOf: root.value, in: key, now: context.now.instant)
            for member in context.topology?.members ?? [] where member.id != context.id {
                _ = context.send(ChunksPinnedMessage(key), 0, to: member.id)
            }
        }
        return reply
    }

    /// Returns the reply to a command that needs no Paxos round; nil if it needs one.
    package func localReply(
        to command: AtomicCommand, on key: GrepvineKey, _ context: NodeContext
    ) -> CommandReply? {
        // Otherwise the script would be forwarded to a proposer that may have an engine.
        if command.operation == .script, context.configuration.scriptEngine == nil {
            return .error(ScriptError.noEngine)
        }
        guard let read = CollectionPageRequest(command), context.isOwner(of: Partition(of: key))
        else { return nil }
        return read.reply(
            mayReadDisk: store.hasColdValues, localChunk: { localChunk($0, of: key, context) })
    }
}
