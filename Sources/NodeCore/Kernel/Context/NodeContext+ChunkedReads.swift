import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineSearch

extension NodeContext {
    /// Answers a client's read with the entry that it has found.
    ///
    /// A front end cannot evaluate a command on the root of a chunked collection, which a read finds
    /// just after the collection was split. The node therefore evaluates it, or repeats the read as
    /// an atomic command. The read keeps its turn meanwhile, so that it does not see the writes that
    /// were pipelined after it.
    package func reply(with entry: StoredEntry?, of key: GrepvineKey, to reader: ClientRead.Reader)
    {
        guard let root = entry, root.contentType.isChunked, let command = reader.command else {
            return reply(.entry(entry), to: reader.id)
        }
        var value: StoredValue? = StoredValue(root)
        let chunks = ChunkCache()
        value?.chunks = chunks
        let environment = AtomicCommand.Context(
            now: now.wall, microseconds: now.instant.nanoseconds / 1000 % 1000, maxValueSize: .max,
            maxReplySize: limits.maxReplySize, pathType: JSONQuery.self)
        let result = command.apply(to: &value, environment)
        guard chunks.isComplete else { return emit(.chunksNeeded(command, key, reader.id)) }
        reply(.atomic(result, .zero), to: reader.id)
    }
}
