import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage

/// Requests for system records, which run as atomic commands (docs/design/jobs.md).
extension AtomicCommandCoordinator {
    /// The bytes of the memory limit for each record that a node may hold; none can be evicted.
    private static let memoryPerSystemRecord = 2048

    /// The limit on expiring system records. They are spread evenly, so this node's count stands
    /// for that of the owners.
    private func systemRecordLimit(_ context: borrowing NodeContext) -> Int {
        (context.limits.maxMemory ?? .max) / Self.memoryPerSystemRecord
    }

    /// Starts a step of get-or-compute, on the key or on its lease record (docs/design/client.md).
    /// "Not found" results leave room for idempotency keys, and those leave room for leases.
    package mutating func start(
        compute command: AtomicCommand, on key: Key, _ id: RequestID, until end: Instant,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        var command = command
        let (count, limit) = (replica.store.expiringInternalKeys, systemRecordLimit(context))
        switch ComputeCommand(command.arguments) {
        case .acquire where count >= 2 * limit:
            let cause = "this node holds its limit of \(2 * limit) system records (max-memory)"
            return context.reply(
                .failure(Failure(.overloaded, cause: cause, outcome: .notApplied)), to: id)
        case .release(let holder, _?) where count >= limit / 2:
            command = AtomicCommand(.release(holder: holder, nil))
        default: break
        }
        let isLease = command.name == ComputeCommand.leaseName
        execute(
            QueuedCommand(command, for: isLease ? .computeLease(id) : .client(id), until: end),
            on: isLease ? InternalKey.computeLease(of: key) : key,
            &context, &replica)
    }

    package mutating func start(
        _ request: SystemRecordRequest, _ id: RequestID, deadline: Duration?,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if let failure = failure(of: request, context, replica) {
            return context.reply(.failure(failure), to: id)
        }
        guard context.requireClusterTime(id) else { return }
        let timeout = min(deadline ?? context.timeouts.operation, context.timeouts.operation)
        let queued = QueuedCommand(
            AtomicCommand(request), for: .systemRecord(request, id),
            until: context.now.instant + timeout)
        execute(queued, on: request.key, &context, &replica)
    }

    private func failure(
        of request: SystemRecordRequest, _ context: borrowing NodeContext,
        _ replica: borrowing LocalReplica
    ) -> Failure? {
        let limit = systemRecordLimit(context)
        if case .write(_, _?, nil, _, false) = request, replica.store.expiringInternalKeys >= limit
        {
            let cause = "this node holds its limit of \(limit) idempotency keys (ingest-key-window)"
            return Failure(.overloaded, cause: cause, outcome: .notApplied)
        }
        guard request.key.bytes.count > Key.maxLength else { return nil }
        return Failure(.tooLarge, cause: "the record's name is too long", outcome: .notApplied)
    }
}

extension SystemRecordRequest {
    /// Converts the response to the atomic command into the response to the request.
    func response(from response: Response, _ context: borrowing NodeContext) -> Response {
        guard case .atomic(let reply, let version) = response else { return response }
        switch (self, reply) {
        case (.read, .null): return .entry(nil)
        case (.read, .array(let parts)) where parts.count == 2:
            guard case .bytes(let value) = parts[0], case .integer(let expiry) = parts[1] else {
                break
            }
            return .entry(
                Entry(
                    value: value, contentType: .system, version: version,
                    expiry: expiry == 0 ? nil : WallTime(milliseconds: expiry), mayBeStale: false))
        case (.write, .null):
            let cause = "the record \(name) was changed concurrently"
            return .failure(Failure(.conflict, cause: cause, outcome: .notApplied))
        case (.write, .ok):
            let owners = context.topology?.establishedOwners(of: Partition(of: key)).count ?? 1
            return .written(
                WriteReceipt(
                    version: version, acks: Consistency.quorum.required(of: owners), owners: owners)
            )
        case (.write, .error(let text, _)):
            return .failure(Failure(.tooLarge, cause: text, outcome: .notApplied))
        default: break
        }
        return .failure(Failure(.badRequest, "unexpected reply for the record \(name)"))
    }
}
