import GrepvineDistCore
import GrepvineTransport

/// The quorum of a read that the client coordinates.
///
/// While the first owners agree on a value or on its absence, it only records who has replied.
/// At any other event it creates a `ReadCoordinator`, replays those replies and lets it decide.
struct LazyReadCoordinator {
    /// The action that the client must take next.
    enum Step: Equatable {
        case wait
        case send([ReadCoordinator.ReplicaRequest])
        case finish(StoredEntry?)
        /// A node must coordinate the read.
        case fallBack
    }

    /// The number of owners that are contacted at first. The first of them is asked for the value.
    let initialRequests: Int
    private let key: GrepvineKey
    private let owners: [NodeID]
    private let level: GrepvineConsistency
    /// One bit per index of `owners`, set if that owner has reported `version`.
    private var agreeing: UInt64 = 0
    private var version = GrepvineVersion.zero
    private var record: Record?
    /// The coordinator, once it exists. The array keeps that large value out of line.
    private var general: [ReadCoordinator] = []

    init(_ key: GrepvineKey, owners: [NodeID], level: GrepvineConsistency, atLeast: GrepvineVersion)
    {
        self.key = key
        self.owners = owners
        self.level = level
        initialRequests = level.repliesNeeded(of: owners.count)
        if atLeast != .zero { createCoordinator(atLeast: atLeast) }
    }

    var canHedge: Bool { general.isEmpty ? initialRequests < owners.count : general[0].canHedge }

    /// Counts the reply of the owner at `index`, which was asked and has not replied before.
    mutating func receive(_ reply: ReplicaReadReply, at index: Int) -> Step {
        guard general.isEmpty, agrees(reply, at: index) else { return decide(reply, at: index) }
        agreeing |= 1 << index
        version = reply.version
        if index == 0 { record = reply.record }
        guard agreeing.nonzeroBitCount == initialRequests else { return .wait }
        return .finish(
            record.map { StoredEntry($0, mayBeStale: level == .one && owners.count > 1) })
    }

    /// Records that the owner at `index` cannot reply.
    mutating func disconnect(at index: Int) -> Step {
        createCoordinator()
        let next = general[0].receiveFailure(.unreachable, from: owners[index])
        return step(for: next)
    }

    /// Returns a request to one more owner, or nil if all were asked (rule R3).
    mutating func hedge() -> ReadCoordinator.ReplicaRequest? {
        createCoordinator()
        return general[0].hedge()
    }

    private func agrees(_ reply: ReplicaReadReply, at index: Int) -> Bool {
        guard !reply.isRecovering, agreeing == 0 || reply.version == version else { return false }
        switch reply.state {
        case .absent: return reply.stablePoint.rawValue == 0
        case .value: return reply.version.clock.rawValue > 0 && reply.record?.key == askedKey(index)
        case .expired, .tombstone, .evicted: return false
        }
    }

    /// Returns the key of the record that the owner at `index` was asked for, if any.
    private func askedKey(_ index: Int) -> GrepvineKey? { index == 0 ? key : nil }

    @inline(never)
    private mutating func decide(_ reply: ReplicaReadReply, at index: Int) -> Step {
        createCoordinator()
        guard general[0].clientMayCount(reply) else { return .fallBack }
        // In one expression, `step` would get a copy of `self` from before the reply.
        let next = general[0].receive(reply, from: owners[index])
        return step(for: next)
    }

    @inline(never)
    private mutating func createCoordinator(atLeast: GrepvineVersion = .zero) {
        guard general.isEmpty else { return }
        var coordinator = ReadCoordinator(owners: owners, level: level, atLeast: atLeast)
        _ = coordinator.start()
        for index in 0..<initialRequests where agreeing >> index & 1 == 1 {
            let reply = ReplicaReadReply(
                version: version, state: version == .zero ? .absent : .value,
                record: index == 0 ? record : nil)
            _ = coordinator.receive(reply, from: owners[index])
        }
        general = [coordinator]
    }

    private func step(for step: ReadCoordinator.Step) -> Step {
        switch step {
        case .wait: return .wait
        case .send(let requests): return .send(requests)
        case .readRepair, .reconcile: return .fallBack
        case .finish(let outcome):
            guard case .entry(let entry) = general[0].clientResponse(outcome, of: key) else {
                return .fallBack
            }
            return .finish(entry)
        }
    }
}
