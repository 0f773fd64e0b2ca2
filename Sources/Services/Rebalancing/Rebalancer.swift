package import GrepvineDistCore
import GrepvineGossip
package import GrepvineNodeCore

/// The component that decides which topology this node proposes next (docs/design/topology.md).
///
/// Every node proposes the changes that its clients request. The first reachable member of the
/// council also admits new nodes and advances the plan. That only avoids competing proposals: all
/// progress is in the topology and the receivers' reports, so any member can take over.
package struct Rebalancer {
    /// A requested change, and who receives its outcome.
    package enum Change {
        case topology(TopologyChange, RequestID)
        case accounts(AccountChange, id: UInt64)

        fileprivate func topology(in view: ClusterView) throws(GrepvineError) -> Topology? {
            switch self {
            case .topology(let change, _): try view.topology(after: change)
            case .accounts(let change, _): try view.topology(after: change)
            }
        }

        fileprivate func finish(_ response: Response, _ context: NodeContext) {
            switch self {
            case .topology(_, let request): context.reply(response, to: request)
            case .accounts(_, let id): context.emit(.accountChangeDecided(id, response))
            }
        }
    }

    /// A change that a client waits for.
    private struct PendingChange {
        let change: Change
        let deadline: Instant
        /// The last topology that was proposed for the change.
        var proposal: (epoch: UInt64, digest: UInt64)?

        var timeoutFailure: GrepvineError {
            let reason = "timed out waiting for the council to decide on the next topology"
            guard proposal == nil else {
                let text = reason + "; the change may still take effect"
                return GrepvineError(.timedOut, text, isDefinite: false)
            }
            return ClusterView.refusal(reason, .timedOut)
        }
    }

    package private(set) var reports: [NodeID: RebalanceReport] = [:]
    private var changes: [PendingChange] = []
    /// When this node adopted each epoch in which a current joint phase began, and the latest one.
    private var adoptions: [(epoch: UInt64, at: Instant)] = []
    /// The nodes that wait to join, and since when that list has not changed.
    private var candidates: (ids: [NodeID], since: Instant) = ([], .start)
    /// No automatic change is planned before this time, after one was refused.
    private var nextAutomaticChange = Instant.start
    /// The kinds of refusal that were logged since the last plan began.
    private var loggedRefusals: Set<GrepvineError.Code> = []
    private var autoRemoval = AutoRemovalTimer()
    /// Whether the latest result of `nextTopology` removes members that may still be running.
    package private(set) var awaitsLeases = false
    /// Whether this node is shutting down, and leaves the cluster first if it can.
    package var isStopping = false
    /// Whether the node was started again before the leave of its previous boot had finished.
    package private(set) var hasInheritedLeave = false
    /// When this node adopted the topology that no longer has it as a member.
    private var leftAt: Instant?
    /// The report that the peers got last, and when it was sent.
    private var sent = (report: RebalanceReport(), at: Instant.start)
    /// Since when the step from an epoch has waited for the writes in flight.
    private var drainWait: (epoch: UInt64, since: Instant)?
    /// When `announce` last ran, and when it is due ahead of the periodic work.
    private var lastWake = Instant.start
    package private(set) var nextStep = Instant.distantFuture

    package init() {}

    private static let maxPendingChanges = 16
    private static let maxBatchDelay = Duration.seconds(1)
    /// How long a node that has left keeps redirecting and forwarding its clients' requests.
    private static let lingerTime = Duration.seconds(2)
    /// The shortest interval between two reports, and between two looks at the plan.
    private static let minReportInterval = Duration.milliseconds(5)

    package var hasLeft: Bool { leftAt != nil }

    /// Whether this node has left the cluster and has served its clients for long enough.
    package func mayShutDown(hasGreps: Bool, _ context: NodeContext) -> Bool {
        let now = context.now.instant
        let grepTimeout = context.timeouts.grep
        guard let leftAt, leftAt + Self.lingerTime <= now else { return false }
        // A grep stream cannot continue on another node.
        return !hasGreps || leftAt + grepTimeout <= now
    }

    /// Schedules `announce`, so that a burst of progress is handled once.
    package mutating func scheduleWake(_ context: NodeContext) {
        nextStep = min(nextStep, max(context.now.instant, lastWake + Self.minReportInterval))
    }

    /// Records this node's report, and sends it to the peers if they need it.
    ///
    /// - Parameter watermark: Returns the timestamp up to which this node has no write in flight.
    package mutating func announce(
        _ own: RebalanceReport, watermark: () -> HybridTimestamp, _ context: NodeContext
    ) {
        let now = context.now.instant
        lastWake = now
        nextStep = .distantFuture
        var report = own
        reports[context.id] = own
        report.drainedTo = drainedTo(watermark, context)
        reports[context.id] = report
        var unchanged = sent.report
        // Sizes change with every write, and matter only roughly.
        func isNear(_ old: Int, _ new: Int) -> Bool { abs(old - new) <= max(1 << 18, old / 64) }
        if isNear(unchanged.dataBytes, report.dataBytes),
            isNear(unchanged.savedBytes, report.savedBytes),
            isNear(unchanged.evictableBytes, report.evictableBytes)
        {
            unchanged.dataBytes = report.dataBytes
            unchanged.savedBytes = report.savedBytes
            unchanged.evictableBytes = report.evictableBytes
        }
        if let old = unchanged.capacityBytes, let new = report.capacityBytes, isNear(old, new) {
            unchanged.capacityBytes = new
        }
        let isAwaited =
            !report.copied.isEmpty || !report.caughtUp.isEmpty
            || !report.flags.isDisjoint(with: [.wantsToJoin, .isStopping])
        let isOld = sent.at + (isAwaited ? .milliseconds(100) : .seconds(5)) <= now
        guard report != unchanged || isOld else { return }
        sent = (report, now)
        for peer in context.peers.all where peer.isConnected {
            _ = context.send(report, 0, to: peer.id)
        }
    }

    /// Returns this node's `RebalanceReport.drainedTo`, and looks again soon if a move waits for it.
    private mutating func drainedTo(_ watermark: () -> HybridTimestamp, _ context: NodeContext)
        -> HybridTimestamp
    {
        let reported = sent.report.drainedTo
        guard context.topology?.plan != nil, let latest = reports.values.map(\.caughtUpAt).max(),
            latest > reported, context.clock.observe(latest, at: context.now.wall)
        else { return reported }
        guard watermark() < latest else { return latest }
        scheduleWake(context)
        return reported
    }

    /// Sends the latest report to a peer, which may have restarted since it announced its stop.
    package mutating func linkUp(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica) {
        reports[peer]?.flags.remove(.isStopping)
        _ = context.send(sent.report, 0, to: peer)
    }

    package mutating func record(
        _ report: RebalanceReport, of node: NodeID, _ context: NodeContext
    ) {
        guard let peer = context.peers.position(of: node) else { return }
        reports[node] = report
        context.peers.all[peer].recovering = report.recovering
        context.peers.all[peer].isStopping = report.flags.contains(.isStopping)
    }

    /// Forgets the progress of a disconnected peer, which may restart without it.
    package mutating func linkDown(_ peer: NodeID, _ context: NodeContext, _ replica: LocalReplica)
    {
        reports[peer]?.copied = PartitionSet()
        reports[peer]?.caughtUp = PartitionSet()
        reports[peer]?.flags.subtract([.wantsToJoin, .isReceiving])
    }

    package func view(_ context: NodeContext) -> ClusterView? {
        guard let topology = context.topology else { return nil }
        return ClusterView(topology, reports: reports, context)
    }

    /// Queues a change. The reply is the topology that starts it, or a failure.
    package mutating func submit(_ change: Change, _ context: NodeContext) {
        guard changes.count < Self.maxPendingChanges else {
            let failure = ClusterView.refusal("too many changes are pending", .overloaded)
            return change.finish(.failure(failure), context)
        }
        let deadline = context.now.instant + context.timeouts.operation
        changes.append(PendingChange(change: change, deadline: deadline))
    }

    package mutating func adopt(
        _ new: Topology, after old: Topology?, _ context: NodeContext, _ replica: LocalReplica
    ) {
        let oldestJoint = new.rebalance.moves.keys.map(new.changedAt).min() ?? new.epoch
        adoptions =
            adoptions.filter { $0.epoch >= oldestJoint } + [(new.epoch, context.now.instant)]
        reports = reports.filter { $0.key == context.id || context.peers[$0.key] != nil }
        if let state = new.member(context.id)?.state {
            hasInheritedLeave = state == .leaving && (old == nil || hasInheritedLeave)
        }
        if new.member(context.id) == nil { leftAt = leftAt ?? context.now.instant }
        if let first = changes.first, first.proposal?.digest == new.digest {
            changes.removeFirst().change.finish(.topology(new), context)
        }
        if let plan = new.plan, plan.epoch != old?.plan?.epoch {
            loggedRefusals = []
            context.metrics.rebalance.receivedBeforePlan = context.metrics.rebalance.receivedBytes
            context.log(
                .info, plan.isRollback ? "rebalance-aborted" : "rebalance-started",
                ["moves": .count(new.remainingMoves), "epoch": .count(Int(clamping: new.epoch))])
        } else if new.plan == nil, old?.plan != nil {
            context.log(.info, "rebalance-finished", ["members": .count(new.members.count)])
        }
    }

    /// Must be called periodically.
    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        let isPossible =
            context.configuration.rebalance.autoRemoveAfter.duration(
                isDisposable: context.areMembersDisposable) != nil
            && view(context)?.canRemoveUnreachableMembers == true
        autoRemoval.update(
            isRemovalPossible: isPossible
                || context.configuration.plantedBugs.contains(.countedIsolation),
            at: context.now.instant, maxInterval: context.timeouts.operation)
        // Fail the changes on which the council has not decided in time.
        while let first = changes.first, first.deadline <= context.now.instant {
            changes.removeFirst().change.finish(.failure(first.timeoutFailure), context)
        }
    }

    /// Returns the topology to propose, if there is one.
    package mutating func nextTopology(_ context: NodeContext) -> Topology? {
        awaitsLeases = false
        guard let topology = context.topology else { return nil }
        let successors = topology.council + topology.members.map(\.id)
        let isFirst = !hasLeft && successors.first { context.isReachable($0) } == context.id
        guard isFirst || !changes.isEmpty else { return nil }
        let view = ClusterView(topology, reports: reports, context)
        if let requested = requestedTopology(view, context) { return requested }
        guard isFirst else { return nil }
        guard view.hasCouncilMajority else {
            return view.mayBypassCouncil ? automaticTopology(view, context) : nil
        }
        return view.topologyWithFirstSettings ?? automaticTopology(view, context)
            ?? nextTopology(ofPlanIn: view, context)
    }

    private mutating func requestedTopology(_ view: ClusterView, _ context: NodeContext)
        -> Topology?
    {
        while let first = changes.first {
            var response = Response.topology(view.topology)
            do throws(GrepvineError) {
                let next = try first.change.topology(in: view)
                // Once proposed, the change can only be decided or time out.
                if first.proposal == nil, next?.epoch == view.topology.epoch + 1 {
                    try view.requireCouncilMajority()
                }
                if let next {
                    changes[0].proposal = (next.epoch, next.digest)
                    return next
                }
            } catch {
                // This node may not have seen the topology that was decided for its proposal.
                let isDefinite = first.proposal.map { $0.epoch == view.topology.epoch } ?? true
                let text = "the topology changed meanwhile; the change may have taken effect"
                response = .failure(
                    isDefinite ? error : GrepvineError(.conflict, text, isDefinite: false))
            }
            changes.removeFirst().change.finish(response, context)
        }
        return nil
    }

    /// Removes members that have been dead for too long, admits the waiting nodes, or drains the
    /// members that are stopping.
    private mutating func automaticTopology(_ view: ClusterView, _ context: NodeContext)
        -> Topology?
    {
        let now = context.now.instant
        let settings = context.configuration.rebalance
        if view.candidates.map(\.id) != candidates.ids {
            candidates = (view.candidates.map(\.id), now)
        }
        guard nextAutomaticChange <= now else { return nil }
        // Nodes that start together join in one plan.
        let settling = max(.seconds(1), context.configuration.gossip.probeInterval * 2)
        var changes: [TopologyChange] = []
        let removalDelay = settings.autoRemoveAfter.duration(isDisposable: view.isDisposable)
        if let delay = removalDelay {
            let overdue =
                autoRemoval.hasRun(for: delay) ? view.removableMembers(downFor: delay) : []
            awaitsLeases = !overdue.isEmpty && view.membersDelayingLeave.isEmpty
            let names = (overdue + view.membersDelayingLeave).map(view.name)
            if !names.isEmpty { changes.append(.remove(names, force: view.isDisposable)) }
        }
        // A removal that is refused for lack of space becomes possible after a join.
        if settings.autoJoin, !candidates.ids.isEmpty, candidates.since + settling <= now,
            view.hasCouncilMajority, view.allowsNewPlan
        {
            changes.append(.join)
        }
        // The others may have the space for only some of them.
        let stopping = view.stoppingProcesses
        if !stopping.isEmpty { changes.append(.leave(stopping)) }
        if stopping.count > 1 { changes.append(.leave([stopping[0]])) }
        for change in changes {
            do throws(GrepvineError) {
                let next = try view.topology(after: change)
                for member in view.topology.members
                where next != nil && next?.member(member.id) == nil {
                    invariant(
                        view.downFor[member.id] != nil && removalDelay != nil, rule: "P2",
                        "\(member.name) is removed, although it is live or automatic removal is off"
                    )
                }
                return next
            } catch {
                nextAutomaticChange = now + .seconds(1)
                if loggedRefusals.insert(error.code).inserted {
                    context.log(.warning, "rebalance-refused", ["reason": .text(error.message)])
                }
            }
        }
        return nil
    }

    private mutating func nextTopology(ofPlanIn view: ClusterView, _ context: NodeContext)
        -> Topology?
    {
        let topology = view.topology
        let now = context.now.instant
        let age = now - (adoptions.last?.at ?? now)
        guard topology.plan != nil else { return nil }
        guard topology.remainingMoves > 0 else {
            var draft = TopologyDraft(topology)
            draft.finishPlan()
            return draft.build()
        }
        guard !view.expectsLargerStep || age >= Self.maxBatchDelay else { return nil }
        let overdue = adoptions.last { now - $0.at > context.timeouts.operation * 4 }
        let step = view.nextStep(overdueEpoch: overdue?.epoch ?? 0)
        guard !step.isEmpty, !awaitsWrites(before: step, in: view, context) else { return nil }
        return step.applied(to: topology)
    }

    /// Whether a step waits for writes whose outcome only the departing owners can tell (rule M8).
    /// The wait is bounded, because a move is safe without it.
    private mutating func awaitsWrites(
        before step: RebalanceStep, in view: ClusterView, _ context: NodeContext
    ) -> Bool {
        guard !view.areWritesDrained(before: step) else { return false }
        let now = context.now.instant
        let since = drainWait?.epoch == view.topology.epoch ? drainWait?.since ?? now : now
        drainWait = (view.topology.epoch, since)
        // A write is sent again after each retry interval, for example to a replica that was behind.
        return now < since + context.timeouts.retry * 4
    }
}

extension ClusterView {
    func requireCouncilMajority() throws(GrepvineError) {
        guard !hasCouncilMajority else { return }
        throw Self.refusal(
            "a change needs a majority of the council (\(names(of: topology.council))), and"
                + " \(names(of: missingVoters)) cannot vote; restart them, or remove those that"
                + " are lost for good with --force", .unavailable)
    }
}

/// Serves the requests of `grepvine topology` and `grepvine check`. Without a topology, there is no
/// response.
extension Rebalancer {
    /// Reports the current topology or, without changing anything, the one that starts `change`.
    package func report(
        after change: TopologyChange?, _ context: NodeContext, _ replica: LocalReplica
    ) -> Response? {
        respond(context, replica) { (view) throws(GrepvineError) -> Response in
            if let change { return .topologyReport(try view.report(after: change)) }
            var report = view.report(autoJoin: context.configuration.rebalance.autoJoin)
            report.waiting += bystanders(view, context)
            return .topologyReport(report)
        }
    }

    package func stopCheck(
        of names: [String], _ context: NodeContext, _ replica: LocalReplica
    ) -> Response? {
        respond(context, replica) { (view) throws(GrepvineError) -> Response in
            .stopCheck(reasons: try view.reasonsNotToStop(names))
        }
    }

    private func respond(
        _ context: NodeContext, _ replica: LocalReplica,
        with answer: (ClusterView) throws(GrepvineError) -> Response
    ) -> Response? {
        guard var view = view(context) else { return nil }
        if hasLeft { return .failure(.notApplied(.notReady, "this node has left the cluster")) }
        // A peer's own report shows a restart sooner than gossip does.
        for peer in context.peers.all where view.reachable.contains(peer.id) {
            if !peer.isReportCurrent || peer.report?.isInSync != true {
                view.recovering.insert(peer.id)
            }
        }
        if !replica.isInSync { view.recovering.insert(context.id) }
        do { return try answer(view) } catch { return .failure(error) }
    }

    /// The live nodes that belong to no cluster, and have not asked to join this one.
    private func bystanders(_ view: ClusterView, _ context: NodeContext)
        -> [TopologyReport.WaitingNode]
    {
        let known = Set((view.topology.members + view.candidates).map(\.id))
        let refusal = ClusterFormation.refusalToJoin(view.topology, context)
        return context.gossip.members.filter {
            $0.liveness == .alive && !known.contains($0.id)
                && ($0.metadataVersion == 0 || $0.metadata.clusterID == NodeID.none)
        }.map {
            TopologyReport.WaitingNode(
                name: $0.name, address: $0.address,
                admission: refusal == nil ? .notRequested : .refused,
                reason: refusal ?? "it is starting or waits to replace a member; see its log")
        }
    }
}
