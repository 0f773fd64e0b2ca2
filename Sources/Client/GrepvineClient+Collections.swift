import GrepvineDistCore

/// Reads of large collections that are stored in chunks. A read of the key returns only the root
/// record that lists the chunks, which the client cannot parse; a node turns it into pages of
/// elements (docs/design/data-types.md).
extension GrepvineClient {
    private static let maxAttempts = 5

    /// If `entry` is the root record (list of chunks) of a large collection, fetches and returns
    /// the complete collection. Returns any other entry unchanged.
    @inline(__always)
    func reassembled(
        _ entry: GrepvineEntry?, of key: GrepvineKey, _ level: GrepvineConsistency?,
        _ timeout: Duration?
    ) async throws -> GrepvineEntry? {
        guard entry?.contentType.isChunked == true else { return entry }
        return try await readCollection(entry, of: key, level, timeout)
    }

    private func readCollection(
        _ entry: GrepvineEntry?, of key: GrepvineKey, _ level: GrepvineConsistency?,
        _ timeout: Duration?
    ) async throws -> GrepvineEntry? {
        var entry = entry
        for _ in 0..<Self.maxAttempts {
            guard let root = entry, root.contentType.isChunked else { return entry }
            if let complete = try await readPages(of: key, root: root, timeout) { return complete }
            // A concurrent write replaced a chunk. Have the node read the current list of chunks
            // itself, so that no write comes between that read and its read of the chunks.
            if let complete = try await readPages(of: key, root: nil, timeout) { return complete }
            entry = try await send(
                .entry(of: key, level ?? configuration.readConsistency, atLeast: root.version),
                of: .owner(Partition(of: key)), timeout: timeout)
        }
        guard entry?.contentType.isChunked == true else { return entry }
        throw GrepvineFailure(
            .conflict,
            "a chunk of collection \(key) was missing or replaced in each of"
                + " \(Self.maxAttempts) attempts to read it")
    }

    /// Fetches and joins all pages of a chunked collection. `root` is the record that lists its
    /// chunks, or nil for the current one. Returns nil if a chunk is missing.
    private func readPages(
        of key: GrepvineKey, root: GrepvineEntry?, _ timeout: Duration?
    ) async throws -> GrepvineEntry? {
        var root = root
        var bytes: [UInt8] = []
        var cursor = 0
        while true {
            let read = CollectionPageRequest(
                root: root.map { CollectionPageRequest.Root($0.contentType, $0.value) },
                cursor: cursor,
                maxBytes: configuration.maxFrame / 2)
            let (reply, _) = try await send(
                .outcome(of: read.command, on: key), of: .owner(Partition(of: key)),
                timeout: timeout)
            if reply == CollectionPage.staleRoot { return nil }
            if reply == CollectionPage.invalidRoot {
                throw GrepvineFailure(
                    .badResponse, "the chunk index of collection \(key) is corrupt")
            }
            if case .error(let text, _) = reply {
                throw GrepvineFailure(
                    .badResponse, "the node cannot reassemble collection \(key): \(text)")
            }
            guard let page = CollectionPage(reply), var entry = root ?? page.root else {
                throw GrepvineFailure.unexpectedResponse
            }
            bytes += page.bytes
            guard let next = page.next else {
                (entry.value, entry.contentType) = (bytes, entry.contentType.unchunked)
                // In an unchunked record, this expiry would belong only to the last field.
                if entry.contentType == .hash, let hash = ExpiringHash(bytes),
                    hash.lastFieldExpiry == entry.expiry
                {
                    entry.value = hash.text(keyExpiry: entry.expiry)
                }
                return entry
            }
            guard next > cursor || root == nil, next >= 0 else {
                throw GrepvineFailure.unexpectedResponse
            }
            (root, cursor) = (entry, next)
        }
    }
}
