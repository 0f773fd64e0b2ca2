import GrepvineDistCore

/// Reports the outcomes of writes.
extension WritePath {
    /// Reports the outcome of a write to the client or component that requested it.
    mutating func finish(
        _ write: PendingWrite, with outcome: WriteCoordinator.Outcome, _ context: inout NodeContext
    ) {
        if case .failed(let failure) = outcome { write.span?.end(failure.code) }
        write.span?.end()
        switch write.purpose {
        case .client(let request, let existed):
            context.metrics.count(write: outcome)
            context.reply(response(to: outcome, write, existed: existed, context), to: request)
        case .retry(let request, let existed):
            context.metrics.count(write: outcome)
            context.reply(retryResponse(outcome, write, existed: existed, context), to: request)
        case .readRepair, .atomic, .chunk, .transaction, .transactionRecovery:
            context.events.append(.writeFinished(write.purpose, write.partition, outcome))
        case .cleanup: break
        }
    }

    /// Builds the response to a client's retry under an earlier version. A failure is indefinite,
    /// because the first attempt may have been applied, unless the replicas know that they never
    /// held that version. A newer stored version means that the first attempt can no longer be
    /// applied.
    private func retryResponse(
        _ outcome: WriteCoordinator.Outcome, _ write: PendingWrite, existed: Bool,
        _ context: borrowing NodeContext
    ) -> Response {
        let version = write.coordinator.version
        func rejected(_ code: Failure.Code, _ reason: String) -> Response {
            .failure(
                Failure(
                    code, cause: "retry rejected: \(reason)", outcome: .unknown, version: version))
        }
        switch outcome {
        case .conflict(let newer, isDefinite: true):
            let cause = "version \(version) is older than the stored version \(newer)"
            return .failure(Failure(.conflict, cause: cause, outcome: .notApplied))
        case .conflict(let newer, isDefinite: false):
            return rejected(.conflict, "the key has the newer version \(newer)")
        case .failed(let quorumFailure) where quorumFailure.code == .badRequest:
            return rejected(.badRequest, "the value, type or expiry differs from the first attempt")
        case .failed(let quorumFailure) where quorumFailure.code == .conflict:
            return rejected(.conflict, "the version is older than the purge horizon")
        case .failed, .written:
            return response(to: outcome, write, existed: existed, context).indefinite
        }
    }

    private func response(
        to outcome: WriteCoordinator.Outcome, _ write: PendingWrite, existed: Bool,
        _ context: borrowing NodeContext
    ) -> Response {
        switch outcome {
        case .written(let version, let acks):
            .written(
                WriteReceipt(
                    version: version, acks: acks, owners: write.coordinator.owners.count,
                    existed: existed))
        case .conflict(let newer, let isDefinite):
            .failure(
                Failure(
                    .conflict, cause: "conflict with a concurrent write (version \(newer))",
                    outcome: isDefinite ? .notApplied : .unknown))
        case .failed(let quorumFailure):
            .failure(quorumFailure.failure(naming: { context.name(of: $0) }))
        }
    }
}

extension Response {
    /// This response with any failure marked as indefinite: something may have been written.
    var indefinite: Response {
        guard case .failure(let failure) = self else { return self }
        return .failure(failure.indefinite)
    }
}
