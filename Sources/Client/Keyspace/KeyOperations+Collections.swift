import GrepvineDistCore

/// Reads of large collections that are stored in chunks. A read of the key returns only the root
/// record that lists the chunks, which the client cannot parse; a node turns it into pages of
/// elements (docs/design/data-types.md).
extension KeyOperations {
    private static let maxAttempts = 5

    /// If `entry` is the root record (list of chunks) of a large collection, fetches and returns
    /// the complete collection. Returns any other entry unchanged.
    @inline(__always)
    func reassembled(
        _ entry: StoredEntry?, of key: GrepvineKey, _ level: GrepvineConsistency?
    ) async throws -> StoredEntry? {
        guard entry?.contentType.isChunked == true else { return entry }
        return try await readCollection(entry, of: key, level)
    }

    private func readCollection(
        _ entry: StoredEntry?, of key: GrepvineKey, _ level: GrepvineConsistency?
    ) async throws -> StoredEntry? {
        var entry = entry
        for _ in 0..<Self.maxAttempts {
            guard let root = entry, root.contentType.isChunked else { return entry }
            if let complete = try await readPages(of: key, root: root) { return complete }
            // A concurrent write replaced a chunk. Have the node read the current list of chunks
            // itself, so that no write comes between that read and its read of the chunks.
            if let complete = try await readPages(of: key, root: nil) { return complete }
            entry = try await client.send(
                .entry(
                    of: key, level ?? client.configuration.readConsistency, atLeast: root.version),
                of: .owner(Partition(of: key)), timeout: timeout)
        }
        guard entry?.contentType.isChunked == true else { return entry }
        throw GrepvineError.notApplied(
            .conflict,
            "a chunk of collection \(key) was missing or replaced in each of"
                + " \(Self.maxAttempts) attempts to read it")
    }

    /// Fetches and joins all pages of a chunked collection. `root` is the record that lists its
    /// chunks, or nil for the current one. Returns nil if a chunk is missing.
    private func readPages(of key: GrepvineKey, root: StoredEntry?) async throws -> StoredEntry? {
        var root = root
        var bytes: [UInt8] = []
        var cursor = 0
        while true {
            let read = CollectionPageRequest(
                root: root.map { CollectionPageRequest.Root($0.contentType, $0.value) },
                cursor: cursor,
                maxBytes: client.configuration.maxFrame / 2)
            let (reply, _) = try await client.send(
                .outcome(of: read.command, on: key), of: .owner(Partition(of: key)),
                timeout: timeout)
            if reply == CollectionPage.staleRoot { return nil }
            if reply == CollectionPage.invalidRoot {
                throw GrepvineError.notApplied(
                    .badResponse, "the chunk index of collection \(key) is corrupt")
            }
            if case .error(let text, _) = reply {
                throw GrepvineError.notApplied(
                    .badResponse, "the node cannot reassemble collection \(key): \(text)")
            }
            guard let page = CollectionPage(reply), var entry = root ?? page.root else {
                throw GrepvineError.unexpectedResponse
            }
            bytes += page.bytes
            guard let next = page.next else {
                entry.value = bytes
                entry.contentType = entry.contentType.unchunked
                // In an unchunked record, this expiry would belong only to the last field.
                if entry.contentType == .hash, let hash = ExpiringHash(bytes),
                    hash.lastFieldExpiry == entry.expiry
                {
                    entry.value = hash.text(keyExpiry: entry.expiry)
                }
                return entry
            }
            guard next > cursor || root == nil, next >= 0 else {
                throw GrepvineError.unexpectedResponse
            }
            root = entry
            cursor = next
        }
    }
}
