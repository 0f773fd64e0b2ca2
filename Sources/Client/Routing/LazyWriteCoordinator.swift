import GrepvineDistCore

/// The quorum of a write that the client coordinates.
///
/// While all owners accept the write, it only records who has replied. At any other reply it
/// creates a `WriteCoordinator`, replays those replies and lets it decide.
struct LazyWriteCoordinator {
    /// The effect of a reply.
    enum Step: Equatable {
        case wait
        /// The write has reached its consistency level.
        case written(acks: Int)
        /// No QUORUM read can ever find this version, so a retry may use a new one.
        case mayUseNewVersion

        init(_ step: WriteCoordinator.Step) {
            switch step {
            case .finish(.written(_, let acks)): self = .written(acks: acks)
            case .finish(.conflict(_, isDefinite: true)): self = .mayUseNewVersion
            case .wait, .finish, .storeLocally: self = .wait
            }
        }
    }

    let version: GrepvineVersion
    private let owners: [NodeID]
    private let level: GrepvineConsistency
    /// One bit per index of `owners`, set if that owner accepted before the coordinator existed.
    private var accepting: UInt64 = 0
    /// The coordinator, once it exists. The array keeps that large value out of line.
    private var general: [WriteCoordinator] = []

    init(owners: [NodeID], level: GrepvineConsistency, version: GrepvineVersion) {
        self.owners = owners
        self.level = level
        self.version = version
    }

    var isAcceptedByAll: Bool { accepting.nonzeroBitCount == owners.count }

    /// A coordinator that has seen all replies so far.
    var coordinator: WriteCoordinator {
        if let existing = general.first { return existing }
        var coordinator = WriteCoordinator(owners: owners, level: level, version: version)
        for index in owners.indices where accepting >> index & 1 == 1 {
            _ = coordinator.receive(.accepted, from: owners[index])
        }
        return coordinator
    }

    /// Counts the reply of the owner at `index`, which has not replied before.
    mutating func receive(_ reply: WriteCoordinator.Reply, at index: Int) -> Step {
        guard general.isEmpty, case .accepted = reply else { return decide(reply, at: index) }
        accepting |= 1 << index
        let acks = accepting.nonzeroBitCount
        return acks == level.repliesNeeded(of: owners.count) ? .written(acks: acks) : .wait
    }

    @inline(never)
    private mutating func decide(_ reply: WriteCoordinator.Reply, at index: Int) -> Step {
        if general.isEmpty { general = [coordinator] }
        return Step(general[0].receive(reply, from: owners[index]))
    }
}
