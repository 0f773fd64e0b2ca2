import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// A client's set, delete or change of expiry, from its first attempt to its response.
package struct ClientWrite {
    package let request: RequestID
    package let key: GrepvineKey
    package let level: GrepvineConsistency
    package let deadline: Instant
    /// The version of an earlier attempt that may have been applied, if the client retries one
    /// (rule W4).
    package let version: GrepvineVersion?
    /// Whether this is a delete whose client must learn if the key had a value.
    package var reportsExistence = false
    /// Whether the key had a value, for such a delete that is a plain write.
    var existed = true
    private var lostAttempts = 0

    package init(
        _ request: RequestID, _ key: GrepvineKey, _ level: GrepvineConsistency,
        retrying version: GrepvineVersion? = nil,
        until deadline: Instant
    ) {
        self.request = request
        self.key = key
        self.level = level
        self.deadline = deadline
        self.version = version
    }

    /// Handles the outcome of a plain write. All but a successful one have a coordinator.
    func finish(
        _ write: PendingWrite, _ record: RecordView, with outcome: WriteCoordinator.Outcome,
        _ context: NodeContext
    ) {
        switch outcome {
        case .written(let version, let acks):
            let receipt = GrepvineWriteReceipt(
                version: version, acks: acks, owners: write.quorum.owners, existed: existed)
            return context.acknowledgeWrite(to: .request(request, receipt))
        case .conflict(let newer, let isDefinite):
            guard isDefinite || level == .one, version == nil,
                context.clock.observe(newer.clock, at: context.now.wall)
            else { break }
            return repeatLost(write, record.record, to: newer, context)
        case .failed: break
        }
        context.metrics.count(write: outcome)
        context.reply(
            .failure(failure(outcome, of: write.quorum.coordinator, context)), to: request)
    }

    /// Repeats a plain write that has lost (rule W2). It could lose forever, so it ends up in a
    /// round. That is not the first choice, because a round makes further plain writes lose.
    private func repeatLost(
        _ write: PendingWrite, _ record: Record, to newer: GrepvineVersion, _ context: NodeContext
    ) {
        context.metrics.timestampRetries += 1
        invariant(
            version == nil && context.clock.latest >= newer.clock, rule: "W2",
            "the next attempt of a write may lose to \(newer) again")
        let mutation = Mutation(
            record.kind == .tombstone ? .delete : .set(record.value[...], record.contentType),
            write.ttl.map(GrepvineExpiration.after) ?? record.expiry.map(GrepvineExpiration.at)
                ?? .never,
            level: level)
        var next = self
        next.lostAttempts += 1
        if !write.quorum.coordinator.isCertainlyAbsent {
            context.replies.recordLostAttempt(of: request)
        }
        let staysPlain =
            lostAttempts < (newer.isReadModifyWrite ? 1 : 3)
            && !context.needsRound(mutation, for: self)
            || context.unavailability(of: write.hash.partition, at: .quorum) != nil
        context.emit(
            staysPlain ? .mutate(mutation, next) : .execute(QueuedCommand(mutation, for: next), key)
        )
    }

    private func failure(
        _ outcome: WriteCoordinator.Outcome, of write: WriteCoordinator, _ context: NodeContext
    ) -> GrepvineError {
        /// Whether a replica may have stored an earlier attempt.
        var mayHaveStored: Bool { version != nil || context.replies.hasLostAttempt(request) }
        var failure: GrepvineError
        switch outcome {
        case .written: invariantFailure("a write that has succeeded has no failure")
        // The replicas' histories also cover the attempt that the client is retrying.
        case .conflict(let newer, isDefinite: true)
        where version != nil || write.isCertainlyAbsent && !mayHaveStored:
            let cause = "version \(write.version) is older than the stored version \(newer)"
            failure = GrepvineError(.conflict, cause: cause, outcome: .notApplied)
        case .conflict(let newer, _):
            let cause =
                (version == nil ? "" : "retry rejected: ")
                + "the key has the newer version \(newer)"
            failure = GrepvineError(
                .conflict, cause: cause, outcome: .unknown, version: write.version)
        case .failed(let quorumFailure) where quorumFailure.code == .badRequest && version != nil:
            let cause = "retry rejected: the value, type or expiry differs from the first attempt"
            failure = GrepvineError(.badRequest, cause: cause, outcome: .unknown, version: version)
        case .failed(let quorumFailure):
            failure = context.failure(for: quorumFailure)
            if mayHaveStored { failure = failure.indefinite }
        }
        invariant(
            !failure.isDefinite || version != nil || write.holders.isEmpty && !mayHaveStored,
            rule: "W4", "\(write.version) may be stored, but its client is told: \(failure.message)"
        )
        return failure
    }

    /// Handles the response of the round in which the write ran.
    func finish(with response: Response, _ context: NodeContext) {
        guard case .atomic(.integer(let bits), let version) = response else {
            if case .failure = response { context.metrics.writeFailures += 1 }
            return context.reply(response, to: request)
        }
        let effect = Mutation.Effect(rawValue: bits)
        let owners = context.topology?.establishedCount(of: Partition(of: key)) ?? 1
        if level == .localQuorum { context.waitForZone(of: key, beforeReplyingTo: request) }
        let receipt = GrepvineWriteReceipt(
            version: effect.contains(.written) ? version : .zero,
            acks: level == .all ? owners : GrepvineConsistency.quorum.required(of: owners),
            owners: owners, existed: effect.contains(.existed))
        guard effect.contains(.written) else {
            return context.reply(.written(receipt), to: request)
        }
        context.acknowledgeWrite(to: .request(request, receipt))
    }
}

/// The way in which a client learns that its write has succeeded.
enum WriteAcknowledgement {
    /// The front end that has passed the write on replies itself, within the same call.
    case caller
    /// A Redis connection or an ingest takes the reply from `ConnectionReplies`.
    case connection(RequestID, GrepvineVersion)
    case request(RequestID, GrepvineWriteReceipt)
}

extension NodeContext {
    /// Acknowledges a set, delete or change of expiry that this node has coordinated. Every one
    /// passes through here, whatever its interface, level or size.
    @inline(__always)
    func acknowledgeWrite(to client: WriteAcknowledgement) {
        metrics.writes += 1
        switch client {
        case .caller: break
        case .connection(let id, let version): replies.add(.ok, to: id, wrote: version)
        case .request(let id, let receipt): reply(.written(receipt), to: id)
        }
    }
}
