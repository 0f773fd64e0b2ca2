package import GrepvineDistCore

/// Expired hash fields, trimmed stream entries and the lines that a `ChunkPatch` removes, which
/// stay in live records but are never read.
extension StoredValue {
    /// Returns a command that removes the fields of a hash, or of one chunk of a hash, that have
    /// expired at `time`; nil if there are none. The command never changes a live field.
    package func removalOfFields(expiredAt time: GrepvineTime) -> AtomicCommand? {
        guard let field = expiringFields.first(where: { $0.expiry <= time }) else { return nil }
        return .removalOfExpiredFields(near: [field.name])
    }

    /// Returns the names of the chunks of a root record that must be rewritten to remove its dead
    /// elements. Those of a hash may then still have expired fields.
    package func chunksToRewrite(at time: GrepvineTime) -> [[UInt8]] {
        switch parsedForm(.inspection) {
        case .table(let table): table.chunksWithDeadElements(at: time)
        case .stream(let stream) where stream.trimmedInFirstChunk > 0:
            Array(stream.chunkIndex.names.prefix(1))
        default: []
        }
    }
}

extension AtomicCommand {
    /// Returns a command that rewrites one of a collection's `chunksToRewrite`.
    package static func rewrite(ofChunk name: [UInt8]) -> AtomicCommand {
        AtomicCommand(.rewriteChunk, operands: [name])
    }

    static let chunkRewrite = CommandDefinition.operation(.rewriteChunk, traits: .removes) {
        (value, arguments, context) throws(CommandFailure) in
        if let type = value?.contentType, type.isChunkedTable {
            var table = try TableValue(value, type.unchunked, context)
            try table.rewriteChunk(Array(try arguments[1]))
            table.store(in: &value)
            return .ok
        }
        var stream = try StreamValue(value)
        guard stream.trimmedInFirstChunk > 0 else { return .ok }
        // The lowest ID selects the first chunk.
        _ = try stream.loadedRuns(of: [.lowest])
        stream.dropTrimmedEntries()
        stream.store(in: &value)
        return .ok
    }
}
