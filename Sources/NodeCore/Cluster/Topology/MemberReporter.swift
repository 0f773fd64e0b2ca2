package import GrepvineDistCore
import GrepvineStorage

/// Exchanges `MemberReport`s with the peers. A report is sent when a connection opens, whenever it
/// changes, and before each reply to a request for the time. A restarted node does not vote until
/// it knows the time, so it has by then heard what that peer remembers of it.
package struct MemberReporter {
    private var lastBroadcast: MemberReport?
    private var loggedProblem: String?

    package init() {}

    private func report(_ context: NodeContext, _ replica: LocalReplica) -> MemberReport {
        var report = MemberReport(
            settings: MemberSettings(context.configuration), isInSync: replica.isInSync,
            knowsNonEvictingMember: SettingsComparison(context)?.knowsNonEvictingMember ?? false,
            marker: context.progress.own, startedFrom: context.progress.startedFrom,
            flagValues: context.topology?.settings.version ?? 0 == 0 ? context.flags.values : nil,
            hasSpilledValues: replica.store.hasColdValues,
            lacksReads: replica.evictionRole.lacksReads(at: context.now.instant))
        report.shortage = context.shortage(on: context.id)
        return report
    }

    package func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        sendReport(to: peer, context, replica)
    }

    package func sendReport(to peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        send(report(context, replica), to: peer, context)
    }

    package mutating func broadcastIfChanged(_ context: NodeContext, _ replica: LocalReplica) {
        let report = report(context, replica)
        guard report != lastBroadcast else { return }
        lastBroadcast = report
        for peer in context.peers.all where peer.isConnected {
            send(report, to: peer.id, context)
        }
    }

    private func send(_ report: MemberReport, to peer: NodeID, _ context: NodeContext) {
        var message = MemberReportMessage(report: report)
        for (member, marker) in context.progress.peers
        where member == peer || !context.isReachable(member) {
            message.markers[member] = marker
        }
        _ = context.send(message, 0, to: peer)
    }

    /// Stores a peer's report. Returns true if it shows that this node has started from an old copy
    /// of its data directory.
    package func handle(_ message: MemberReportMessage, from peer: NodeID, _ context: NodeContext)
        -> Bool
    {
        guard let index = context.peers.position(of: peer) else { return false }
        let report = message.report
        context.peers.all[index].report = report
        context.peers.all[index].isReportCurrent = true
        guard let topology = context.topology, topology.member(peer) != nil else { return false }
        context.progress.record(report.marker, of: peer, startedFrom: report.startedFrom)
        for (member, marker) in message.markers
        where topology.member(member) != nil && !context.isReachable(member) {
            context.progress.record(marker, of: member, startedFrom: nil)
        }
        guard let own = message.markers[context.id] else { return false }
        return context.progress.revealsOldCopy(own)
    }

    /// Applies the members' limit on values, logs a new difference in settings, and reports any
    /// change to the peers. Must be called periodically.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        broadcastIfChanged(context, replica)
        guard let comparison = SettingsComparison(context) else { return }
        context.apply(comparison)
        let problem = comparison.problem
        if let problem, problem != loggedProblem {
            context.log(.warning, "settings-differ", ["hint": .text(problem)])
        }
        loggedProblem = problem
    }
}

extension LocalReplica {
    /// Whether all owned partitions count towards quorums.
    package var isInSync: Bool {
        partitions.hasTopology && recoveringCount == 0 && !partitions.isSuspended
    }
}
