import GrepvineDataTypes
import GrepvineDistCore
import GrepvineSearch
import GrepvineStorage

/// The reads of the chunks that a Paxos round lacks (docs/design/data-types.md).
final class RoundChunkReads {
    /// The outcome of phase 1: the collection's main record, which lists its chunks.
    let root: ReadCoordinator.Outcome
    var names: Set<[UInt8]>
    /// Whether a quorum does not have one of the chunks.
    var isIncomplete = false

    init(_ names: [[UInt8]], root: ReadCoordinator.Outcome) {
        self.names = Set(names)
        self.root = root
    }
}

/// The writes of a Paxos round's new chunks, which come before that of their main record.
final class RoundChunkWrites {
    let root: Record
    let admission: WriteAdmission
    /// The chunks whose writes have not started. One starts whenever another finishes.
    var unsent: [(chunk: Record, base: GrepvineKey)]
    /// Number of writes in flight.
    var outstanding = 0
    var failure: GrepvineError?

    init(_ chunks: [(chunk: Record, base: GrepvineKey)], root: Record, _ admission: WriteAdmission)
    {
        unsent = chunks
        self.root = root
        self.admission = admission
    }

    /// Starts the next write, and returns its size in bytes; nil if none is left.
    func sendNext(_ context: NodeContext) -> Int? {
        guard let (chunk, base) = unsent.popLast() else { return nil }
        outstanding += 1
        context.write(chunk, for: .chunk(chunk.key, root.version), admission: admission, base: base)
        return chunk.key.bytes.count + chunk.value.count
    }
}

extension AtomicCommand {
    /// Applies one command of a round, which reads the chunks that it needs from the local store.
    func apply(
        to value: inout StoredValue?, of key: GrepvineKey, _ context: Context,
        _ store: borrowing RecordStore
    ) -> CommandReply {
        guard let chunks = value?.chunks else { return apply(to: &value, context) }
        return chunks.reading { name in
            // A spilled chunk is left to `loadChunks`, which verifies it.
            guard let chunk = store.find(InternalKey.chunk(name, of: key)), !chunk.isTombstone,
                !chunk.isStub, chunk.contentType.isChunk
            else { return nil }
            return store.original(of: chunk).map { Array($0.value) }
        } during: {
            apply(to: &value, context)
        }
    }
}

extension NodeContext {
    /// The context in which commands run now.
    func commandContext(version: GrepvineVersion? = nil) -> AtomicCommand.Context {
        var context = AtomicCommand.Context(
            now: now.wall, maxValueSize: clusterMaxValueSize, version: version,
            maxReplySize: limits.maxReplySize, rules: prefixRules, pathType: JSONQuery.self)
        context.chunkSize = limits.chunkSize
        return context
    }
}

extension Record {
    init(_ chunk: ChunkedWrite.NewChunk, _ ballot: GrepvineVersion) {
        self.init(
            key: chunk.key, version: ballot, contentType: chunk.contentType, value: chunk.text)
    }

    /// Returns the names of the chunks that `old` lists and that this record, which replaces it,
    /// does not.
    func chunksDropped(from old: StoredValue?) -> [[UInt8]] {
        guard let old, old.contentType.isChunked else { return [] }
        return contentType.isChunked
            ? RootRecord.chunkNames(in: old.bytes, missingFrom: value)
            : RootRecord.chunkNames(in: old.bytes)
    }
}

extension ChunkedWrite.NewChunk {
    /// The key of the record against which the chunk is sent as a delta. A chunk of unknown origin
    /// replaces a dropped one, or has elements of the main record.
    func base(in collection: GrepvineKey, dropping dropped: [[UInt8]]) -> GrepvineKey {
        (origin ?? dropped.first).map { InternalKey.chunk($0, of: collection) } ?? collection
    }
}

extension WriteCoordinator.Outcome {
    /// Whether the write of a new chunk has or may have reached a quorum.
    var mayHaveStored: Bool {
        switch self {
        case .written: true
        case .conflict(_, let isDefinite): !isDefinite
        case .failed(let failure): !failure.isDefinite
        }
    }

    /// The failure of the commands that produced a write; nil if it succeeded. It has no version,
    /// because a client cannot retry its own command under the version of a whole round.
    func failure(_ context: NodeContext) -> GrepvineError? {
        switch self {
        case .written: return nil
        case .conflict(let newer, let isDefinite):
            let cause = "conflict with a concurrent write (version \(newer))"
            return GrepvineError(
                .conflict, cause: cause, outcome: isDefinite ? .notApplied : .unknown)
        case .failed(let quorumFailure):
            let failure = context.failure(for: quorumFailure)
            return failure.isDefinite
                ? failure : GrepvineError(failure.code, cause: failure.cause, outcome: .unknown)
        }
    }
}

extension LocalReplica {
    /// This replica's copy of a chunk. A chunk is never written twice, so any copy is current.
    func localChunk(_ name: [UInt8], of key: GrepvineKey, _ context: NodeContext) -> [UInt8]? {
        // The name may come from a client. With a slash, it could name a chunk of another key.
        guard !name.contains(UInt8(ascii: "/")) else { return nil }
        let stored = loadRecord(InternalKey.chunk(name, of: key), Partition(of: key), context)
        guard let stored, stored.kind == .value, stored.contentType.isChunk else { return nil }
        return stored.value
    }

    /// Deletes chunks that their collection no longer references, except those that are pinned.
    func deleteChunks(_ names: [[UInt8]], of collection: GrepvineKey, _ context: NodeContext) {
        for name in names where !pinnedChunks.mustKeep(name, of: collection) {
            let chunk = InternalKey.chunk(name, of: collection)
            let ballot = context.clock.nextBallot(at: context.now.wall)
            context.write(Record(chunk, nil, ballot), for: .cleanup, admission: .removal)
        }
    }
}

extension GrepvineError {
    static func chunkLost(of collection: GrepvineKey) -> GrepvineError {
        GrepvineError.notApplied(
            .dataLoss,
            "a chunk of the collection '\(collection)' is missing on its replicas (delete the key"
                + " or restore it from a backup); nothing was written")
    }
}
