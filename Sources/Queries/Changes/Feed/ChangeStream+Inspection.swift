import GrepvineDistCore
package import GrepvineReplication

/// A round of requests to the owners of keys whose states a reader may already have.
package struct FeedInspection {
    /// The request to one owner.
    struct Query {
        let owner: NodeID
        /// The reader's progress at the owner when the request was sent.
        let progress: FeedCursor.Source?
        /// The candidates that the request names, as indexes into `candidates`.
        var indexes: [Int] = []
    }

    let id: UInt64
    let deadline: Instant
    let candidates: [FeedCandidate]
    /// The replies about each candidate.
    var replies: [[InspectionRule.Reply]]
    var outstanding: [Query] = []

    mutating func stopWaiting(for owner: NodeID) { outstanding.removeAll { $0.owner == owner } }

    package mutating func receive(_ reply: JournalInspectReply, _ envelope: MessageEnvelope) {
        guard envelope.request == id,
            let query = outstanding.first(where: { $0.owner == envelope.sender }),
            query.indexes.count == reply.items.count
        else { return }
        stopWaiting(for: query.owner)
        for (index, item) in zip(query.indexes, reply.items) {
            replies[index].append(InspectionRule.Reply(item: item, source: query.progress))
        }
    }
}

/// The inspection of candidates that are too old for the stream's own table to decide (rule F3).
extension ChangeStream {
    func beginInspection(in topology: Topology, _ context: inout NodeContext) {
        let candidates = window.filter { $0.stage == .inspecting }
        guard !candidates.isEmpty else { return }
        var round = FeedInspection(
            id: slot.nextID(&context), deadline: context.now.instant + context.timeouts.retry,
            candidates: Array(candidates), replies: Array(repeating: [], count: candidates.count))
        let partitions = candidates.map { Partition(of: $0.key) }
        for source in sources
        where !source.hasMissedInspection && source.availability(context) != .unavailable {
            var query = FeedInspection.Query(owner: source.node, progress: source.progress)
            query.indexes = partitions.indices.filter { index in
                round.candidates[index].source != source.node
                    && topology.isOwner(source.node, of: partitions[index])
            }
            let message = JournalInspectMessage(
                position: source.progress?.position, firstOffset: source.progress?.firstOffset ?? 0,
                priorClock: source.progress?.priorClock ?? HybridTimestamp(rawValue: 0),
                keys: query.indexes.map { round.candidates[$0].key })
            if !query.indexes.isEmpty, context.send(message, round.id, to: source.node) {
                round.outstanding.append(query)
            }
        }
        context.metrics.feed.inspections += UInt64(candidates.count)
        inspection = round
    }

    /// Decides the inspected candidates once all owners have replied or the timeout has passed.
    func finishInspection(in topology: Topology, _ context: inout NodeContext) {
        guard let round = inspection,
            round.outstanding.allSatisfy({ round.deadline <= context.linkTime(of: $0.owner) })
        else { return }
        inspection = nil
        for query in round.outstanding {
            if let index = index(of: query.owner) { sources[index].hasMissedInspection = true }
        }
        guard !postpone(round, in: topology, &context) else { return }
        let rule = InspectionRule(countsExpiry: countsExpiry, now: context.now.wall)
        for (candidate, replies) in zip(round.candidates, round.replies) {
            switch rule.verdict(on: candidate.state, replies, intersection: startIntersection) {
            case .deliver: prepare(candidate, context)
            case .superseded(let state) where query.grep == nil:
                candidate.state = state
                prepare(candidate, context)
            // In a followed grep, the owner that has the later version matches it.
            case .drop, .superseded: candidate.stage = .dropped
            }
            if candidate.stage != .dropped { noteSilentOwners(of: candidate, replies, topology) }
        }
    }

    /// Clears `isFromStart` for the owners that have not replied, if they could hide a later state
    /// from before the reader's start. A reader that gets the candidate needs that state too (F3).
    func noteSilentOwners(
        of candidate: FeedCandidate, _ replies: [InspectionRule.Reply], _ topology: Topology
    ) {
        let partition = Partition(of: candidate.key)
        let silent = sources.indices.filter { index in
            let node = sources[index].node
            return node != candidate.source && topology.isOwner(node, of: partition)
                && !replies.contains { $0.source?.node == node }
        }
        guard silent.count >= startIntersection else { return }
        for index in silent { sources[index].forgetStart() }
    }

    /// Rewinds the sources of the candidates about which too few owners have replied, if this node
    /// is cut off from the majority. The reader may have received later versions from the majority.
    /// Returns false if the round can be decided.
    private func postpone(
        _ round: FeedInspection, in topology: Topology, _ context: inout NodeContext
    ) -> Bool {
        let responsive = sources.count { source in
            source.availability(context) == .readable && !source.hasMissedInspection
        }
        guard responsive <= topology.members.count / 2 else { return false }
        var nodes: Set<NodeID> = []
        for (candidate, replies) in zip(round.candidates, round.replies)
        where replies.count + 1 < topology.quorumIntersection(of: Partition(of: candidate.key)) {
            if let source = candidate.source { nodes.insert(source) }
        }
        for node in nodes.sorted() { rewind(node, &context) }
        return !nodes.isEmpty
    }
}
