/// A read that a client coordinates: the Swift client or a simulated one. It asks the owners in
/// the order of their list, and leaves read repair to a node.
package struct DirectRead {
    /// The action that the client must take next.
    package enum Step: Equatable {
        case wait
        case send([ReadCoordinator.ReplicaRequest])
        case finish(StoredEntry?)
        /// A node must coordinate the read.
        case fallBack
    }

    /// The number of owners that are contacted at first. The first of them is asked for the value.
    package let initialRequests: Int
    private let key: GrepvineKey
    private let owners: [NodeID]
    private var quorum: QuorumRead
    /// The coordinator, once the read needs one. The array keeps that large value out of line.
    private var coordinator: [ReadCoordinator] = []
    /// The value, while it waits for the other owners to confirm its version.
    private var record: Record?

    package init(
        _ key: GrepvineKey, owners: [NodeID], level: GrepvineConsistency, atLeast: GrepvineVersion
    ) {
        self.key = key
        self.owners = owners
        initialRequests = level.repliesNeeded(of: owners.count)
        if atLeast == .zero, owners.count <= QuorumRead.maxCountedOwners {
            quorum = QuorumRead(ownerCount: owners.count, level: level)
            for index in 0..<initialRequests { quorum.ask(index, forValue: index == 0) }
        } else {
            var coordinator = ReadCoordinator(owners: owners, level: level, atLeast: atLeast)
            _ = coordinator.start()
            self.coordinator = [coordinator]
            quorum = .unused(at: level)
        }
    }

    package var canHedge: Bool { coordinator.first?.canHedge ?? quorum.canHedge }

    /// Handles the reply of the owner at `index`.
    package mutating func receive(_ reply: ReplicaReadReply, at index: Int) -> Step {
        switch quorum.count(reply.status, hasValue: reply.record != nil, at: index) {
        case .incomplete:
            if record == nil { record = reply.record }
            return .wait
        case .agreed: return step(for: quorum.status.outcome(with: record ?? reply.record))
        case .disputed:
            // A recovering owner may return a value whose tombstone was purged, and the other
            // owners' batched replies would not reveal that (rule T4).
            guard !reply.isRecovering || !reply.isStoredRecord || quorum.level != .one else {
                return .fallBack
            }
            let owner = owners[index]
            return decide { $0.receive(reply, from: owner) }
        }
    }

    /// Records that the owner at `index` cannot reply.
    package mutating func disconnect(at index: Int) -> Step {
        let owner = owners[index]
        return decide { $0.receiveFailure(.unreachable, from: owner) }
    }

    /// Returns a request to one more owner, or nil if all were asked (rule R3).
    package mutating func hedge() -> ReadCoordinator.ReplicaRequest? {
        createCoordinator()
        return coordinator[0].hedge()
    }

    private mutating func createCoordinator() {
        guard coordinator.isEmpty else { return }
        coordinator = [quorum.handOver(owners: owners, preferred: owners, value: record)]
    }

    @inline(never)
    private mutating func decide(_ event: (inout ReadCoordinator) -> ReadCoordinator.Step) -> Step {
        createCoordinator()
        switch event(&coordinator[0]) {
        case .wait: return .wait
        case .send(let requests): return .send(requests)
        case .readRepair, .reconcile: return .fallBack
        case .finish(let outcome): return step(for: outcome)
        }
    }

    private func step(for outcome: ReadCoordinator.Outcome) -> Step {
        switch outcome {
        case .value(let record) where record.key == key:
            .finish(
                StoredEntry(record, mayBeStale: coordinator.first?.mayBeStale ?? quorum.mayBeStale))
        case .absent, .tombstone, .expired, .evicted: .finish(nil)
        case .value, .failed: .fallBack
        }
    }
}
