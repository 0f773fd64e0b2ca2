package import GrepvineDistCore
import GrepvineJSON

/// The result of `grepvine status` and `/v1/status`: the members' health and the problems found.
package struct ClusterHealth: Sendable {
    /// One member's gossip state and the health reports that it returned.
    package struct MemberHealth: Sendable {
        package var member: MemberStatus
        /// The member's report on its own health; nil if it was not queried or did not reply.
        package var health: NodeHealth?
        package var repair: RepairReport?
        package var settings: [SettingReport] = []
        /// The error message if the query failed.
        package var failure: String?

        package init(member: MemberStatus) { self.member = member }

        /// Whether to query the member. One that is dead or has left would only cause a timeout.
        package var isWorthAsking: Bool { [.alive, .suspect].contains(member.liveness) }
    }

    package let problems: [String]
    package private(set) var title = ""
    package private(set) var nodes: [MemberHealth] = []
    package private(set) var warnings: [String] = []

    /// Creates a report without members, for a cluster that has not formed yet.
    package init(problems: [String]) { self.problems = problems }

    package init(_ memberList: MemberList, _ nodes: [MemberHealth]) {
        self.nodes = nodes
        let version = memberList.topology.settings.version
        problems =
            nodes.compactMap { $0.problem ?? $0.drift(from: version) ?? $0.expiredCertificate }
            + Self.missingReplicas(memberList.topology)
        let reported = nodes.flatMap { node in
            (node.settings.ignoredFlags + [node.health?.warning].compactMap { $0 }).map {
                "\(node.member.name): \($0)"
            }
        }
        let topology = memberList.topology
        warnings =
            memberList.nonMembers.map {
                "\($0.name) at \($0.address) is not a member; grepvine topology shows"
                    + " whether it is waiting to join"
            } + reported + nodes.flatMap(\.certificateWarnings) + Self.rebalanceNotes(topology)
        let copies = topology.targetCopies
        let alive = nodes.count { $0.member.liveness == .alive }
        title =
            "cluster \(topology.cluster): \(alive) of \(nodes.count.counted("member")) alive,"
            + " replication factor \(copies)"
    }

    private static func rebalanceNotes(_ topology: Topology) -> [String] {
        let copies = topology.targetCopies
        guard topology.plan != nil else {
            // A node that was started alone gets no note about missing replicas.
            guard copies < topology.replicas, !topology.rebalance.changedAt.isEmpty else {
                return []
            }
            return [
                "there are members for only \(copies) of the \(topology.replicas) replicas; add"
                    + " a node or, to stay this small, run: grepvine config set replicas \(copies)"
            ]
        }
        return ["a rebalance is in progress, with \(topology.remainingMoves.counted("move")) left"]
    }

    /// Describes the partitions that have fewer replicas than the members can hold, or whose owners
    /// have yet to exchange the writes that they shared with a removed member (rule M5).
    private static func missingReplicas(_ topology: Topology) -> [String] {
        let copies = topology.targetCopies
        let short = Partition.all.count {
            topology.establishedOwners(of: $0).count < copies
                || topology.rebalance.staleOwners[$0] != nil
        }
        guard short > 0 else { return [] }
        return [
            "\(short.counted("partition has", "partitions have")) fewer than"
                + " \(copies.counted("replica")) with all writes; stop no node until grepvine"
                + " topology --wait returns"
        ]
    }

    package var isHealthy: Bool { problems.isEmpty }

    /// The sum of the recent reads of the members that have answered.
    package var recentReads: ReadCounts {
        nodes.compactMap(\.health).reduce(ReadCounts()) {
            $0.combined(with: $1.recentReads, by: &+)
        }
    }

    /// The share of those members' stored bytes that a grep index covers; NaN without data.
    package var indexedRatio: Double {
        let reports = nodes.compactMap(\.health)
        let indexed: Double = reports.reduce(0) { $0 + Double($1.indexedBytes) }
        return indexed / reports.reduce(0) { $0 + Double($1.storedBytes) }
    }

    package var json: String {
        JSONWriter.line { json in
            json.member("healthy", isHealthy)
            json.member("problems", problems)
            json.member("warnings", warnings)
            json.objects("members", of: nodes) { $1.write(to: &$0) }
            json.member("hit_ratio", recentReads.hitRatio)
            json.member("evicted_miss_ratio", recentReads.evictedMissRatio)
            json.member("indexed_ratio", indexedRatio)
        }
    }
}

extension ClusterHealth.MemberHealth {
    /// The fraction of the memory limit at which a node is reported as full: one large value or a
    /// few small ones would no longer fit.
    private static let fullThreshold = 0.97

    /// The member's most severe problem, or nil if it is healthy.
    fileprivate var problem: String? {
        if let problem = livenessProblem { return problem }
        if let offset = member.clockText, offset != "ok" {
            return "\(member.name) rejects writes: its clock is off by \(offset); correct"
                + " the system time"
        }
        if let reported = health?.problem { return "\(member.name): \(reported)" }
        if member.recoveringPartitions > 0 {
            return
                "\(member.name) is recovering \(member.recoveringPartitions.counted("partition"))"
        }
        guard let health, let memoryLimit = health.memoryLimit,
            Double(health.memory) - Double(health.evictableBytes) >= Double(memoryLimit)
                * Self.fullThreshold
        else { return nil }
        return "\(member.name) is out of memory and rejects writes:"
            + " \(ByteSizeFormat.approximate(health.memory)) of"
            + " \(ByteSizeFormat.approximate(memoryLimit))"
            + " used; raise --max-memory, delete keys, or run: grepvine config set eviction s3fifo"
    }

    /// Describes a member that has not applied the cluster's version of the settings.
    fileprivate func drift(from version: UInt64) -> String? {
        guard let applied = settings.settingsVersion, applied < version else { return nil }
        return "\(member.name) applies settings version \(applied), but the cluster has \(version)"
    }

    private var certificateDaysLeft: Int? {
        settings.first { $0.name == SettingReport.daysLeftName }.flatMap { Int($0.value) }
    }

    fileprivate var expiredCertificate: String? {
        guard let days = certificateDaysLeft, days < 0 else { return nil }
        return "\(member.name): its certificate has expired, so new connections fail"
    }

    fileprivate var certificateWarnings: [String] {
        var warnings: [String] = []
        if let days = certificateDaysLeft, (0..<30).contains(days) {
            let time = days == 0 ? "less than a day" : days.counted("day")
            warnings.append("\(member.name): its certificate expires in \(time); renew it")
        }
        if settings.contains(where: {
            $0.name == SettingReport.filesUsableName && $0.value == "false"
        }) {
            warnings.append(
                "\(member.name): its changed certificate files cannot be loaded; see its log"
            )
        }
        return warnings
    }

    private var livenessProblem: String? {
        switch member.liveness {
        case .dead: "\(member.name) at \(member.address) is dead"
        case .left: "\(member.name) at \(member.address) was stopped"
        case .suspect: "\(member.name) at \(member.address) is not responding to other nodes"
        case .alive: failure.map { "\(member.name) is not responding: \($0)" }
        }
    }

    fileprivate func write(to json: inout JSONWriter) {
        json.member("name", member.name)
        json.member("state", member.liveness.rawValue)
        json.member("address", "\(member.address)")
        json.member("problem", problem)
        json.member("recovering", member.recoveringPartitions)
        json.member("settings_version", settings.settingsVersion.map { Int(clamping: $0) })
        if let health {
            let omitted: Set = ["problem", "warning", "memoryUses", "witnesses", "witnessedBytes"]
            json.members(of: health, except: omitted)
            json.object("memory_use") { json in
                for use in health.memoryUses { json.member(use.name, use.bytes) }
            }
        }
        if let repair {
            json.member("hints", repair.hints)
            json.member("last_sync_milliseconds", repair.maxTimeSinceInSync?.wholeMilliseconds)
        }
    }
}

extension [SettingReport] {
    /// The version of the cluster settings that the node applies; nil if the node has no topology.
    package var settingsVersion: UInt64? {
        first { $0.name == SettingReport.versionName }.flatMap { UInt64($0.value) }
    }

    /// Describes each flag of the node that the cluster's value overrides.
    package var ignoredFlags: [String] {
        compactMap { applied in
            first { $0.name == applied.name + SettingReport.ignoredSuffix }.map {
                SettingReport.warning(
                    flag: SettingReport.flag(of: applied.name), $0.value,
                    clusterValue: applied.value)
            }
        }
    }
}

extension SettingReport {
    /// Returns the flag, without its dashes, for a key of the configuration file.
    package static func flag(of key: String) -> String {
        String(key.map { $0 == "." || $0 == "_" ? "-" : $0 })
    }
}
