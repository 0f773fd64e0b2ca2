import GrepvineDistCore

/// Access to the chunks of a collection of any type.
extension StoredValue {
    /// Returns the text of all list elements. If chunks are not loaded, records them in
    /// `missingChunks` and returns nil.
    mutating func reassembledText(_ list: ChunkedList) -> [UInt8]? {
        let missing = list.names.filter { availableChunks[$0] == nil }
        guard missing.isEmpty else {
            missingChunks = missing
            return nil
        }
        return list.text(with: availableChunks)
    }

    /// Returns a chunked collection as one unchunked value. If chunks are not loaded, records them
    /// in `missingChunks` and returns nil. A nil result without missing chunks means that the value
    /// is corrupt.
    mutating func reassembled() -> StoredValue? {
        var fullText: [UInt8]?
        if let list = ChunkedList(of: self) {
            fullText = self.reassembledText(list)
        } else if let table = ChunkedTable(of: self) {
            var loadedChunks = LoadedChunks(availableChunks)
            fullText = table.reassembledText(&loadedChunks)
            missingChunks = loadedChunks.missing
        } else if contentType == .chunkedStream {
            do throws(CommandFailure) {
                fullText = try StreamValue(self).reassembled().text
            } catch {
                missingChunks = error.missingChunks
            }
        }
        guard missingChunks.isEmpty, let fullText else { return nil }
        return StoredValue(fullText, contentType.unchunked, expiry: expiry)
    }

    /// The size of all elements in bytes, including those in chunks.
    package var totalSize: Int {
        switch contentType {
        case .chunkedList: ChunkedList(of: self)?.bytes ?? bytes.count
        case .chunkedStream:
            ((try? StreamValue(self))?.chunkIndexes ?? []).reduce(bytes.count) { $0 + $1.bytes }
        default: ChunkedTable(of: self)?.byName.bytes ?? bytes.count
        }
    }

    /// The names of the value's stored chunks.
    var chunkNames: [[UInt8]] {
        if case .table(let table)? = parsed { return table.names }
        if case .stream(let stream)? = parsed { return stream.chunkIndexes.flatMap(\.names) }
        return contentType.isChunked ? ChunkedList.names(in: bytes) : []
    }
}

extension ChunkedTable {
    /// Applies the staged changes and stores the table in `value`. With only one chunk left it
    /// becomes an unchunked collection, and with none it becomes nil. If that chunk is not loaded,
    /// `value` is unchanged.
    mutating func commit(to value: inout StoredValue?, _ loadedChunks: inout LoadedChunks) {
        guard (type == .sortedSet ? byScore.stagedCount : byName.stagedCount) < 2 else {
            // Drop the second reference to the indexes to avoid a copy on write.
            value?.bytes = []
            commit()
            value?.replace(with: .table(self))
            return
        }
        commit()
        let text = reassembledText(&loadedChunks)
        guard loadedChunks.missing.isEmpty else { return }
        let chunks = value?.availableChunks ?? AvailableChunks()
        value = text.isEmpty ? nil : StoredValue(text, type, expiry: value?.expiry)
        value?.availableChunks = chunks
    }
}
