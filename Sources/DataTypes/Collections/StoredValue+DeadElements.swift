package import GrepvineDistCore

/// Expired hash fields and trimmed stream entries, which stay in live records but are never read.
extension StoredValue {
    /// Returns a command that removes the fields of a hash, or of one chunk of a hash, that have
    /// expired at `time`; nil if there are none. The command never changes a live field.
    package func removalOfFields(expiredAt time: GrepvineTime) -> AtomicCommand? {
        guard let field = expiringFields.first(where: { $0.expiry <= time }) else { return nil }
        // The condition never holds, and the name selects the chunk.
        let words = ["hpexpireat", "0", "GT", "FIELDS", "1"]
        return AtomicCommand(words.map { Array($0.utf8) } + [field.name])
    }

    /// The name of the chunk that holds a stream's trimmed entries; nil if there is none.
    package var trimmedChunk: [UInt8]? {
        guard let stream = try? StreamValue(self), stream.trimmedInFirstChunk > 0 else {
            return nil
        }
        return stream.chunkIndex.names.first
    }
}

extension AtomicCommand {
    /// A command that rewrites a stream's `trimmedChunk`.
    package static let removalOfTrimmedEntries = AtomicCommand(trimmedEntryRemoval.name)

    static let trimmedEntryRemoval = CommandDefinition.hidden(" compact", traits: .removes) {
        (value, _, _) throws(CommandFailure) in
        var stream = try StreamValue(value)
        guard stream.trimmedInFirstChunk > 0 else { return .ok }
        // The lowest ID selects the first chunk.
        try stream.prepare([.lowest])
        stream.dropTrimmedEntries()
        stream.store(in: &value)
        return .ok
    }
}
