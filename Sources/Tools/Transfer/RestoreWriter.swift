package import Grepvine
package import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineJSON

/// Writes the values of a backup to a cluster. A small value is an ordinary write; a large
/// collection is a `CollectionUpload`, which the node splits into chunks.
package struct RestoreWriter {
    /// The size in bytes up to which a collection is written as one record, like a string.
    static let maxPlainSize = 64 << 10
    /// The part size of each attempt to upload a collection. Smaller parts get through a slow link
    /// within the node's time limit for one command.
    private static let partSizes = [8 << 20, 2 << 20, 512 << 10, 128 << 10]

    package let client: GrepvineClient
    package let level: GrepvineConsistency?

    package init(client: GrepvineClient, level: GrepvineConsistency?) {
        self.client = client
        self.level = level
    }

    /// Writes a value, and returns the reason if that fails.
    package func failure(writing value: StoredValue, to key: GrepvineKey) async -> GrepvineError? {
        guard !value.contentType.isInternal else {
            return GrepvineError.notApplied(
                .badRequest, "the backup has it as a chunk or another internal record")
        }
        do throws(GrepvineError) {
            let isCollection = value.contentType.isCollection
            if !isCollection || value.bytes.count <= Self.maxPlainSize {
                do throws(GrepvineError) {
                    try await set(key, to: value)
                    return nil
                } catch  where isCollection && error.code == .tooLarge {
                    // The limit on a value's size applies only to the elements of an upload.
                }
            }
            try await upload(value, to: key)
            return nil
        } catch {
            return error
        }
    }

    /// Writes a value and retries transient failures. Returns the reason if the cluster rejects
    /// this key or value, and throws a failure that other keys would meet too.
    func rejection(
        writing value: StoredValue, to key: GrepvineKey, _ retries: RetryPolicy
    ) async throws(GrepvineError) -> GrepvineError? {
        do throws(GrepvineError) {
            try await retries.run { () throws(GrepvineError) in
                if let failure = await failure(writing: value, to: key) { throw failure }
            }
            return nil
        } catch  where [.tooLarge, .permissionDenied, .badRequest].contains(error.code) {
            return error
        }
    }

    private func set(_ key: GrepvineKey, to value: StoredValue) async throws(GrepvineError) {
        let (bytes, expiry) = value.recordContents
        try await client.setWithRetries(
            key, bytes, value.contentType, expiration: expiry.map(GrepvineExpiration.at) ?? .never,
            at: level)
    }

    /// Uploads a collection, from the beginning after each failure. If it gives up, it deletes the
    /// parts that it has written.
    private func upload(_ value: StoredValue, to key: GrepvineKey) async throws(GrepvineError) {
        var isPartial = false
        var earlier: GrepvineError?
        for partSize in Self.partSizes {
            let upload = CollectionUpload(value, to: key, partSize: partSize)
            do throws(GrepvineError) {
                var checkpoint: Int64 = 0
                for part in 0..<upload.partCount {
                    checkpoint = try await send(
                        upload.command(forPart: part, after: checkpoint), on: key)
                    isPartial = true
                }
                return
            } catch {
                // The first part has replaced the key's old value.
                let failure = isPartial ? error.indefinite : error.following(earlier)
                earlier = failure
                if error.isRetryable, partSize != Self.partSizes.last { continue }
                // If this fails too, the partial collection expires.
                if isPartial { _ = try? await client.allKeys.delete(key) }
                throw failure
            }
        }
    }

    /// Sends one part and returns its checkpoint. Only a part that was certainly not applied is
    /// sent again.
    private func send(_ part: AtomicCommand, on key: GrepvineKey) async throws(GrepvineError)
        -> Int64
    {
        func isTransient(_ failure: GrepvineError) -> Bool {
            failure.isRetryable && failure.isDefinite && failure.code != .timedOut
        }
        let reply = try await RetryPolicy.run(attempts: 5, while: isTransient) {
            try await KeyOperations(client).execute(part, on: key).reply
        }
        if case .integer(let checkpoint) = reply { return checkpoint }
        throw GrepvineError.notApplied(
            .conflict, "the collection was changed while it was being restored")
    }
}

extension GrepvineClient {
    /// Throws if any owner has a key of the listing for which `isSelected` holds, or if some
    /// partitions cannot be searched.
    package func requireNoKeys(
        in listing: GrepQuery, where isSelected: ((GrepvineKey) -> Bool)? = nil
    ) async throws {
        var query = listing
        query.options.searchesAllOwners = true
        if isSelected == nil { query.limit = 1 }
        for try await event in grep(query) {
            if case .summary(let summary) = event, !summary.reasons.isSubset(of: [.stale]) {
                let partitions = summary.missing.count.counted("partition was", "partitions were")
                throw CommandError(
                    "cannot tell whether the cluster is empty: \(partitions) not searched;"
                        + " nothing was written; try again, or use --overwrite")
            }
            guard case .hit(let hit) = event, isSelected?(hit.key) ?? true else { continue }
            let key = JSONWriter.quoted(hit.key.description)
            throw CommandError(
                "the cluster is not empty (found key \(key)); nothing was written; use"
                    + " --overwrite to replace existing keys")
        }
    }
}
