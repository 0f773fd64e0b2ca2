import GrepvineDistCore

/// The settings of one member that affect data on the other members (docs/design/topology.md).
struct MemberSettings: Equatable, WireStruct {
    static let layout = WireLayout(Self.init, \.eviction, \.maxMemory, \.maxValueSize, \.replicas)

    var eviction: NodeEviction
    /// The memory limit in bytes; nil for none.
    var maxMemory: Int?
    var maxValueSize: Int
    var replicas: Int

    private static let maxReplicas = 7

    var isValid: Bool { (1...Self.maxReplicas).contains(replicas) }
}

extension NodeEviction: WireValue {}

extension MemberSettings {
    init(_ configuration: NodeConfiguration) {
        self.init(
            eviction: configuration.limits.eviction, maxMemory: configuration.limits.maxMemory,
            maxValueSize: configuration.limits.maxValueSize,
            replicas: min(configuration.replicas, Self.maxReplicas))
    }
}

/// Compares this node's settings with those that the other members reported last, including
/// members that are down now. Once the cluster has settings, only the memory limits can differ.
package struct SettingsComparison {
    private let topology: Topology
    private let id: NodeID
    private let own: MemberSettings
    private let areMembersDisposable: Bool
    private var others: [(id: NodeID, name: String, report: MemberReport)] = []

    /// Returns nil if the node has no topology.
    package init?(_ context: NodeContext) {
        guard let topology = context.topology else { return nil }
        self.topology = topology
        areMembersDisposable = context.areMembersDisposable
        id = context.id
        own = MemberSettings(context.configuration)
        for member in topology.members {
            guard let peer = context.peers[member.id], let report = peer.report else { continue }
            others.append((member.id, peer.name, report))
        }
    }

    /// Whether each member still follows its own flags, because the cluster has no settings yet.
    private var followsFlags: Bool { topology.settings.values.isEmpty }

    /// Whether this node knows first-hand of a member that has `noeviction` or another policy.
    var knowsNonEvictingMember: Bool {
        own.eviction == .noeviction
            || followsFlags && others.contains { $0.report.settings.eviction != own.eviction }
    }

    /// Whether this node may evict; nil until enough members have reported. An eviction removes a
    /// value from all owners, so no member may have `noeviction`, and a majority of the members
    /// must have no more room than this node. Disposable members evict whatever their room, because
    /// every deployment that changes their limit has a phase in which the small ones are few.
    ///
    /// A second-hand report of a member with `noeviction` counts while some member has not reported
    /// itself.
    var allowsEviction: Bool? {
        guard topology.maxOwnersPerPartition > 1 else { return true }
        guard !knowsNonEvictingMember else { return false }
        let hasAllReports = others.count + 1 == topology.members.count
        if followsFlags, !hasAllReports, others.contains(where: \.report.knowsNonEvictingMember) {
            return false
        }
        if areMembersDisposable, !followsFlags { return true }
        let larger = membersWithMoreRoom.count
        if isMajority(others.count + 1 - larger) { return true }
        return larger > 0 ? false : nil
    }

    /// Whether another member has values on disk only.
    package var othersHaveSpilledValues: Bool { others.contains(where: \.report.hasSpilledValues) }

    /// The cluster's limit on the size of a value or, without one, the median of the members'.
    var maxValueSize: Int {
        guard followsFlags else { return own.maxValueSize }
        let limits = (others.map(\.report.settings.maxValueSize) + [own.maxValueSize]).sorted()
        return limits[limits.count / 2]
    }

    /// The highest memory limit that a majority of the reporting members reach; `Int.max` for none.
    package var majorityMemoryLimit: Int {
        var limits: [Int] = others.map { $0.report.settings.maxMemory ?? Int.max }
        limits.append(own.maxMemory ?? Int.max)
        return limits.sorted()[(limits.count - 1) / 2]
    }

    /// Describes the settings in which this node is the exception; nil if there are none.
    package var problem: String? {
        let problems = [policyProblem, memoryProblem, valueSizeProblem].compactMap(\.self)
        return problems.isEmpty ? nil : problems.joined(separator: "; ")
    }

    private func isMajority(_ count: Int) -> Bool { count * 2 > topology.members.count }

    /// The members whose memory limit exceeds this node's by more than an eighth, both in total and
    /// per owned partition.
    private var membersWithMoreRoom: [String] {
        guard let ownLimit = own.maxMemory else { return [] }
        let threshold = Double(ownLimit) * 1.125
        func partitions(of member: NodeID) -> Double {
            Double(topology.partitions(ownedBy: member).count)
        }
        return others.filter { other in
            guard let limit = other.report.settings.maxMemory else { return true }
            return Double(limit) > threshold
                && Double(limit) * partitions(of: id) > threshold * partitions(of: other.id)
        }.map(\.name)
    }

    /// The members that have another value of a setting; nil if most have the same as this node.
    private func dissenters(on setting: KeyPath<MemberSettings, some Equatable>) -> String? {
        guard followsFlags else { return nil }
        let names = others.filter { $0.report.settings[keyPath: setting] != own[keyPath: setting] }
            .map(\.name)
        return names.count * 2 > others.count ? names.shortList : nil
    }

    private var policyProblem: String? {
        guard let names = dissenters(on: \.eviction) else { return nil }
        return "--eviction is \(own.eviction.rawValue), unlike on \(names)"
            + (topology.maxOwnersPerPartition > 1 ? ", so no member evicts" : "")
    }

    private var memoryProblem: String? {
        guard own.eviction != .noeviction, topology.maxOwnersPerPartition > 1,
            let limit = own.maxMemory
        else { return nil }
        let larger = membersWithMoreRoom
        guard !larger.isEmpty, !isMajority(others.count + 1 - larger.count) else { return nil }
        return "--max-memory is \(limit) bytes, less than on \(larger.shortList), so this node "
            + (allowsEviction == true ? "evicts keys that they have room for" : "does not evict")
    }

    private var valueSizeProblem: String? {
        dissenters(on: \.maxValueSize).map {
            "--max-value-size is \(own.maxValueSize) bytes, unlike on \($0)"
        }
    }
}
