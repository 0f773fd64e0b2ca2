package import GrepvineDistCore
import GrepvineStorage

/// Connects the rebalancer to the topology register, the transfers and the peers.
extension Node {
    /// How long a node that has left keeps redirecting and forwarding its clients' requests.
    private static let lingerTime = Duration.seconds(2)

    /// The shortest interval between two reports, and between two looks at the plan.
    private static let minReportInterval = Duration.milliseconds(5)

    /// Requests a change of the topology. The reply is the topology that starts it, or a failure.
    package mutating func submit(_ change: TopologyChange, _ request: RequestID) {
        guard context.topology != nil else {
            return context.reply(.failure(notReadyFailure), to: request)
        }
        rebalancer.submit(.topology(change, request), &context)
        stepRebalance()
        dispatchEvents()
    }

    /// Periodic work for moves and for changes of the topology.
    mutating func tickRebalancing() {
        let served = metrics.hits &+ metrics.misses &+ metrics.writes &+ metrics.atomicCommands
        context.isServingClients =
            served != servedAtLastTick
            || antiEntropy.lastServed.map { context.now.instant - $0 < .milliseconds(200) } ?? false
        servedAtLastTick = served
        context.isRebalancingUnderLoad =
            topology?.plan != nil && recovery.moves.pacer.isUnderLoad(context)
        register.tick(&context)
        rebalancer.tick(&context)
        recovery.tickMoves(&context, &replica)
        dispatchEvents()
        stepRebalance()
        dispatchEvents()
        // Other nodes may hold promises here, which a sole owner's writes would bypass.
        if !context.isSoleOwner, context.topology?.members.map(\.id) == [context.id],
            !context.peers.all.contains(where: \.isConnected), replica.promises.isEmpty,
            !hasRequestsInFlight
        {
            context.isSoleOwner = true
        }
        if let leftAt = rebalancer.leftAt, leftAt + Self.lingerTime <= context.now.instant,
            replica.moves.dropCount == 0,
            // A grep stream cannot continue on another node.
            greps.streams.isEmpty || leftAt + context.timeouts.grep <= context.now.instant
        {
            context.effects.append(.shutDown)
        }
    }

    /// Schedules `stepRebalance`, so that a burst of progress is handled once.
    mutating func scheduleRebalanceStep() {
        let due = max(context.now.instant, lastRebalanceStep + Self.minReportInterval)
        nextRebalanceStep = min(nextRebalanceStep, due)
    }

    /// Proposes the next topology if there is one, and this node is not proposing already.
    private mutating func advanceTopology() {
        guard register.isIdle(context), let next = rebalancer.nextTopology(&context) else { return }
        guard next.epoch == context.epoch + 1 else {
            context.log(.warning, "council-bypassed", ["epoch": .count(Int(clamping: next.epoch))])
            return adopt(next)
        }
        register.propose(next, &context)
    }

    /// Updates this node's report, and sends it to the peers if they need it. Then proposes the
    /// next topology, if there is one.
    mutating func stepRebalance() {
        (lastRebalanceStep, nextRebalanceStep) = (context.now.instant, .distantFuture)
        let report = rebalanceReport
        rebalancer.record(report, of: context.id, context)
        var unchanged = lastRebalanceReport
        // Sizes change with every write, and matter only roughly.
        func isNear(_ old: Int, _ new: Int) -> Bool { abs(old - new) <= max(1 << 18, old / 64) }
        if isNear(unchanged.dataBytes, report.dataBytes) { unchanged.dataBytes = report.dataBytes }
        if let old = unchanged.capacityBytes, let new = report.capacityBytes, isNear(old, new) {
            unchanged.capacityBytes = new
        }
        let isAwaited =
            !report.copied.isEmpty || !report.caughtUp.isEmpty
            || report.flags.contains(.wantsToJoin)
        let isOld =
            lastRebalanceReportAt + (isAwaited ? .milliseconds(100) : .seconds(5)) <= now.instant
        if report != unchanged || isOld {
            (lastRebalanceReport, lastRebalanceReportAt) = (report, now.instant)
            for peer in context.peers.all where peer.isConnected {
                sendRebalanceReport(to: peer.id)
            }
        }
        advanceTopology()
        confirmAccountChanges()
    }

    mutating func sendRebalanceReport(to peer: NodeID) {
        guard context.supportsRebalancing(peer) else { return }
        _ = context.send(lastRebalanceReport, 0, to: peer)
    }

    private var rebalanceReport: RebalanceReport {
        var report = RebalanceReport()
        if formation.wantsToJoin(context) { report.flags.insert(.wantsToJoin) }
        if recovery.isReceiving || replica.moves.awaitsCheckpoint {
            report.flags.insert(.isReceiving)
        }
        if recovery.moves.isOutOfSpace || recovery.lacksSpace(replica) {
            report.flags.insert(.isOutOfSpace)
        }
        if context.votes != nil { report.flags.insert(.isVoter) }
        (report.epoch, report.settingsVersion) = (context.epoch, topology?.settings.version ?? 0)
        (report.copied, report.caughtUp) = (replica.moves.copied, replica.moves.caughtUp)
        if replica.recoveringCount > 0 {
            report.recovering = PartitionSet(
                Partition.all.filter { replica.partitions.isRecovering($0) })
        }
        report.dataBytes = store.dataBytes
        if context.limits.eviction == .noeviction {
            report.capacityBytes =
                replica.isPersistent
                ? metrics.disk.map { store.dataBytes + $0.free } : store.maxUsedBytes
        }
        report.receivedBytes = Int(
            metrics.rebalance.receivedBytes - metrics.rebalance.receivedBeforePlan)
        return report
    }
}
