package import GrepvineDistCore
package import GrepvineNodeCore

/// A stream's request to another component of its node. The result returns under `id`.
package enum FeedAction {
    case read(GrepvineKey, atLeast: GrepvineVersion, id: UInt64)
    case grep(Request, id: UInt64)
    case cancelGrep(stream: UInt64?, id: UInt64)
}

/// A stream's index in the coordinator's table. It forms the low bits of the stream's ID and of the
/// IDs of its requests, so that a reply finds its stream without a second table.
struct FeedSlot {
    private static let bits: UInt64 = 12
    static let count = 1 << Int(bits)

    let index: Int

    init(index: Int) { self.index = index }

    init(of id: UInt64) { index = Int(id & UInt64(Self.count - 1)) }

    func nextID(_ context: NodeContext) -> UInt64 {
        context.nextID() << Self.bits | UInt64(index)
    }
}

/// Coordinates the streams of changes that this node's clients read (rules F1–F5).
///
/// Requests and replies only change a stream's state and schedule it. `step` does the work, so
/// that a long history is read without recursion and without holding up the node.
package struct FeedCoordinator {
    private var slots: [ChangeStream?] = []
    private var scheduled: [ChangeStream] = []
    /// The requests of streams that have been closed.
    private var actions: [FeedAction] = []
    /// The reads in flight that other streams may join, and the IDs that each of these answers.
    private var reads: [UInt64: SharedPayloads.RecordID] = [:]
    private var readers: [SharedPayloads.RecordID: [UInt64]] = [:]
    package private(set) var count = 0
    /// Whether `step` has anything to do.
    package private(set) var hasWork = false

    package init() {}

    package mutating func open(_ query: ChangeQuery, _ request: RequestID, _ context: NodeContext) {
        do throws(GrepvineError) {
            var charge = QueryCharge(user: context.budget.user(of: request.session))
            let query = try query.validated(at: context.now.wall, compiledBytes: &charge.bytes)
            let cursor = try cursor(of: query, context)
            try checkLimits(query.restriction, context)
            let index = slots.firstIndex { $0 == nil } ?? slots.count
            if index == slots.count { slots.append(nil) }
            let id = FeedSlot(index: index).nextID(context)
            let stream = ChangeStream(query, from: cursor, id: id, request, context)
            stream.charge = charge
            slots[index] = stream
            count += 1
            schedule(stream)
        } catch {
            context.reply(.failure(error), to: request)
        }
    }

    package mutating func next(_ id: UInt64, _ request: RequestID, _ context: NodeContext) {
        guard let stream = stream(id, of: request.session) else {
            let text =
                "stream of changes \(id) has ended or was not opened on this connection;"
                + " a stream that is not read ends after a timeout, or when memory is short"
            return context.reply(.failure(.notApplied(.unknownStream, text)), to: request)
        }
        stream.beginPoll(request, context)
        schedule(stream)
    }

    package mutating func cancel(_ id: UInt64, _ request: RequestID, _ context: NodeContext) {
        if let stream = stream(id, of: request.session) { close(stream, context) }
        let batch = ChangeBatch(
            stream: id, events: [], cursor: nil, isCaughtUp: false, missingPartitions: 0)
        context.reply(.changes(batch), to: request)
    }

    package func keepOpen(_ id: UInt64, of session: UInt64) {
        stream(id, of: session)?.isStreamed = true
    }

    package mutating func sessionClosed(
        _ session: UInt64, _ context: NodeContext, _ replica: LocalReplica
    ) {
        for case let stream? in slots where stream.session == session { close(stream, context) }
    }

    /// Returns the stream that may have issued a request, and schedules it. The stream itself
    /// ignores the replies to requests that it does not know.
    package mutating func recipient(of id: UInt64) -> ChangeStream? {
        let index = FeedSlot(of: id).index
        guard index < slots.count, let stream = slots[index] else { return nil }
        schedule(stream)
        return stream
    }

    /// Returns true if a stream's read must be performed, because no other stream holds the version
    /// or is reading it.
    package mutating func beginRead(
        _ key: GrepvineKey, atLeast version: GrepvineVersion, id: UInt64, _ context: NodeContext
    ) -> Bool {
        if let record = context.budget.shared.record(key, version, at: context.now.wall) {
            finishRead(id, .value(record), context)
            return false
        }
        guard count > 1 else { return true }
        let record = SharedPayloads.RecordID(key, version)
        let isFirst = readers[record] == nil
        readers[record, default: []].append(id)
        if isFirst { reads[id] = record }
        return isFirst
    }

    package mutating func finishRead(
        _ id: UInt64, _ outcome: ReadCoordinator.Outcome, _ context: NodeContext
    ) {
        let record = reads.removeValue(forKey: id)
        let ids = record.flatMap { readers.removeValue(forKey: $0) } ?? [id]
        for id in ids { recipient(of: id)?.finishRead(id, outcome, context) }
    }

    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        for case let stream? in slots {
            stream.handleDisconnect(from: peer)
            schedule(stream)
        }
    }

    package func nextWake(_ context: NodeContext) -> Instant {
        hasWork || context.replies.components.hasReplies(for: .feed)
            ? context.now.instant : .distantFuture
    }

    /// Closes the streams that are not read, and lets the others check their deadlines and members.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        for case let stream? in slots {
            stream.releaseSentBatch(context)
            stream.delivered.resize(toFit: context.budget.limit / 2 / count)
            let isEvicted = stream.starvesOthers(context)
            if isEvicted {
                context.metrics.evictedClients += 1
                let user = context.budget.user(of: stream.session)
                let bytes = context.budget.bytes(of: stream.holder)
                context.log(
                    .warning, "feed-evicted", ["user": .text(user), "bytes": .count(bytes)])
            }
            if isEvicted || stream.isIdle(context) {
                close(stream, context)
            } else {
                schedule(stream)
            }
        }
    }

    /// Runs the scheduled streams, and returns their requests to other components.
    package mutating func step(_ context: NodeContext, _ replica: LocalReplica) -> [FeedAction] {
        let streams = scheduled
        scheduled = []
        for stream in streams where self.stream(stream.id, of: stream.session) != nil {
            stream.isScheduled = false
            stream.fairShare = context.budget.limit / count
            if stream.step(context, replica) {
                actions += exchange(&stream.actions, with: [])
            } else {
                close(stream, context)
            }
        }
        defer {
            actions = []
            hasWork = false
        }
        return actions
    }

    private mutating func schedule(_ stream: ChangeStream) {
        guard !stream.isScheduled else { return }
        stream.isScheduled = true
        hasWork = true
        scheduled.append(stream)
    }

    package func stream(_ id: UInt64) -> ChangeStream? {
        let index = FeedSlot(of: id).index
        return index < slots.count && slots[index]?.id == id ? slots[index] : nil
    }

    private func stream(_ id: UInt64, of session: UInt64) -> ChangeStream? {
        stream(id).flatMap { $0.session == session ? $0 : nil }
    }

    private mutating func close(_ stream: ChangeStream, _ context: NodeContext) {
        stream.actions = []
        stream.close(context)
        actions += exchange(&stream.actions, with: [])
        slots[stream.slot.index] = nil
        hasWork = true
        count -= 1
    }

    /// Returns the query's cursor, if it has one. Throws if this node cannot serve a stream yet.
    private func cursor(of query: ChangeQuery, _ context: NodeContext) throws(GrepvineError)
        -> FeedCursor?
    {
        guard let topology = context.topology, context.time.isKnown || context.isSoleOwner else {
            throw .notApplied(.notReady, "this node has not yet learned the cluster time")
        }
        guard case .cursor(let text) = query.start else { return nil }
        let cursor = try FeedCursor(text, cluster: topology.clusterID)
        guard cursor.epoch <= topology.epoch else {
            throw .notApplied(
                .notReady,
                "the cursor was issued in epoch \(cursor.epoch), and this node is still in epoch"
                    + " \(topology.epoch)")
        }
        return cursor
    }

    private func checkLimits(_ restriction: GrepRestriction?, _ context: NodeContext)
        throws(GrepvineError)
    {
        try restriction?.checkConcurrency(
            of: "streams of changes", among: slots.map { $0?.query.restriction })
        let limit = min(context.limits.maxChangeStreams, FeedSlot.count)
        guard count >= limit else { return }
        context.metrics.overloaded += 1
        throw .notApplied(
            .overloaded, "too many streams of changes on this node, the limit is \(limit)")
    }
}
