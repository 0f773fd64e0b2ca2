import GrepvineDataTypes
import GrepvineDistCore

/// The chunk reads and writes of one attempt of a transaction (docs/design/data-types.md). Chunks
/// are immutable, so a transaction locks only their collection. New chunks are stored before the
/// transaction commits, and dropped ones are deleted afterwards.
struct TransactionChunkState {
    /// The keys of the chunks that a quorum does not have, and whether each was evicted.
    var unavailable: [Key: Bool] = [:]
    /// The names of the chunks that the transaction's writes drop, by collection key.
    var dropped: [Key: [[UInt8]]] = [:]
    /// The keys of the new chunks, once their writes have begun.
    var added: [Key] = []
}

extension RunningTransaction {
    /// Takes the chunks among `keys` from the local replica. Returns the keys that still have to be
    /// read.
    mutating func loadLocalChunks(
        among keys: [Key], _ context: inout NodeContext, _ replica: inout LocalReplica
    ) -> [Key] {
        var remaining: [Key] = []
        for key in keys {
            if InternalKey.contains(key.bytes), let chunk = replica.localValue(of: key, &context) {
                values[key] = chunk
                bytesRead += chunk.bytes.count
            } else {
                remaining.append(key)
            }
        }
        return remaining
    }

    /// Returns the values to execute the transaction on: those read, without the collections of
    /// which a chunk was evicted.
    ///
    /// - Throws: `conflict` if a chunk is missing, because a writer may have replaced it after its
    ///   collection was read; `dataLoss` if an earlier attempt missed a chunk of the same version.
    mutating func completeValues() throws(Failure) -> [Key: StoredValue?] {
        var complete = values
        let unavailable = chunks.unavailable.sorted { $0.key < $1.key }
        for (chunk, wasEvicted) in unavailable.filter(\.value) + unavailable.filter({ !$0.value }) {
            guard let (key, name) = InternalKey.parseChunk(chunk.bytes),
                let root = complete[key] ?? nil, ChunkedList.names(in: root.bytes).contains(name)
            else { continue }
            if wasEvicted {
                complete[key] = .some(nil)
                continue
            }
            guard versionWithMissingChunks != versions[key] else {
                throw Failure.chunkLost(of: key)
            }
            versionWithMissingChunks = versions[key]
            throw Failure(.conflict, "a chunk was replaced during the read; nothing was written")
        }
        return complete
    }

    /// Notes the chunks that `records` drop from the values that were read.
    mutating func findDroppedChunks() {
        for record in records {
            let names = record.chunksDropped(from: values[record.key] ?? nil)
            if !names.isEmpty { chunks.dropped[record.key] = names }
        }
    }
}

extension TransactionCoordinator {
    /// Removes the new chunks from the transaction's records and starts writing them. Returns false
    /// if there are none.
    mutating func writeChunks(of id: UInt64, _ context: inout NodeContext) -> Bool {
        let chunks = transactions[id]?.records.filter(\.contentType.isChunk) ?? []
        guard !chunks.isEmpty else { return false }
        transactions[id]?.records.removeAll(where: \.contentType.isChunk)
        transactions[id]?.chunks.added = chunks.map(\.key)
        transactions[id]?.unwritten = chunks[...]
        writeStep(.storingChunks, of: id, &context)
        return true
    }

    /// Deletes the chunks that an attempt has made obsolete: those it dropped if it committed, and
    /// those it added if it wrote nothing.
    mutating func deleteObsoleteChunks(
        of id: UInt64, isCommitted: Bool, _ context: inout NodeContext,
        _ replica: borrowing LocalReplica
    ) {
        guard let chunks = transactions[id]?.chunks else { return }
        transactions[id]?.chunks = TransactionChunkState()
        guard isCommitted else {
            for (key, name) in chunks.added.compactMap({ InternalKey.parseChunk($0.bytes) }) {
                replica.deleteChunks([name], of: key, &context)
            }
            return
        }
        for (key, names) in chunks.dropped.sorted(by: { $0.key < $1.key }) {
            replica.deleteChunks(names, of: key, &context)
        }
    }
}
