package import GrepvineDistCore
import GrepvineGossip
import GrepvineQueries
import GrepvineReplication
import GrepvineServices

/// Timers and periodic work.
extension Node {
    /// When the runtime must next deliver `.wake`. Any event can change this time.
    package var nextWake: Instant {
        if hasFeedWork || !context.slice.deferred.isEmpty { return context.now.instant }
        // Compare in pairs, because `min` with more than three arguments allocates.
        var next = min(context.gossip.nextWake, context.timers.next)
        next = min(next, min(reads.nextWake(context), nextIngestStep))
        next = min(next, min(jobs.nextWake(context), atomicCommands.nextWake))
        next = min(next, min(recovery.nextWake, antiEntropy.nextWake))
        next = min(next, journalService.nextWake(now: context.now.instant))
        next = min(next, min(writes.nextWake(context), rebalancer.nextWake))
        return min(next, min(nextMaintenance, replica.maintenance.nextSliceAt))
    }

    mutating func wake() {
        if nextMaintenance != .start, nextMaintenance <= context.now.instant {
            let now = context.now.instant
            context.gossip.recordSchedulingDelay(now - nextMaintenance, now: now)
        }
        if context.gossip.nextWake <= context.now.instant {
            stepGossip { $0.wake(now: $1, into: &$2) }
        }
        writes.wake(&context)
        reads.wake(&context, &replica)
        dispatchEvents()
        for deadline in context.timers.takeDue(at: context.now.instant) {
            dispatch(deadline)
            dispatchEvents()
        }
        resumePostponed()
        atomicCommands.wake(&context, &replica)
        dispatchEvents()
        advanceIngest()
        reads.hedgeIfDue(&context, &replica)
        clockSync.wake(&context, &replica)
        dispatchEvents()
        recovery.wake(&context, &replica)
        if rebalancer.nextWake <= context.now.instant { stepRebalance() }
        if jobs.nextWake(context) <= context.now.instant { stepJobs() }
        if journalService.nextWake(now: context.now.instant) <= context.now.instant {
            journalService.wake(&context, replica)
            dispatchEvents()
        }
        if antiEntropy.nextWake <= context.now.instant { antiEntropy.wake(&context, replica) }
        if replica.maintenance.nextSliceAt <= context.now.instant {
            replica.continueMaintenance(context)
        }
        if nextMaintenance <= context.now.instant { tick() }
        if isBatching, hasFeedWork { stepFeeds() }
    }

    /// The periodic work.
    private mutating func tick() {
        nextMaintenance = context.now.instant + .milliseconds(100)
        replica.beginMaintenance(context)
        replica.compress(after: nil, &context)
        replica.persistProgress(&context)
        reporter.tick(&context, replica)
        indexer.tick(&context, &replica)
        memoryMonitor.tick(&context, replica)
        tickRebalancing()
        clockSync.detectSilentPeers(
            hasRequests: context.isServingClients || atomicCommands.hasForwarded,
            &context)
        atomicCommands.abandonSilentProposers(&context, &replica)
        access.tick(&context)
        context.tickSpans()
        context.hotKeys.tick(at: context.now.instant)
        jobs.tick(context, replica)
        jobs.stepCompaction(&antiEntropy, handoff, &context, &replica)
        performJobActions()
        handoff.tick(&context)
        dispatchEvents()
        replica.checkIsolation(context)
        for (index, peer) in context.peers.all.map(\.id).enumerated() {
            let (hint, awaits) = (handoff.targets[peer]?.oldest, antiEntropy.awaitsRepair(of: peer))
            context.updateLag(ofPeer: index, oldestHint: hint, awaitsRepair: awaits)
        }
        antiEntropy.reportLaggingOwners(&context)
        antiEntropy.catchUp(&context, &replica)
        writes.releaseSpareCapacity()
        reads.releaseSpareCapacity()
        atomicCommands.proposer.releaseSpareCapacity()
        context.replies.order.releaseSpareCapacity()
        context.replies.sizes.forget()
        for read in replica.takeOverdueReads(context) { answer(read) }
        promiseResolver.tick(atomicCommands.proposer, &context, &replica)
        orphanChunks.tick(&context, &replica)
        replica.replyCache.expire(now: context.now.instant)
        transactions.updateBlockedKeys(&replica)
        journalService.tick(&context, &replica)
        feeds.tick(&context)
        distributeChanges()
        holders.tick(context, &replica)
        tracker.tick(&context)
        pubSub.publishKeyEvents(&context, &replica)
        dispatchEvents()
        antiEntropy.expireExchanges(&context, replica)
        tombstoneGC.handleRoundTimeouts(&context, &replica)
        if tombstoneGC.isPollDue(&context, replica) {
            tombstoneGC.startPoll(from: watermark, &context, &replica)
        }
        if context.configuration.plantedBugs.contains(.ageBasedPurge) {
            tombstoneGC.purgeByAge(&context, &replica)
        }
        antiEntropy.scrub(&context, &replica)
    }

    private mutating func dispatch(_ deadline: TimerEvent) {
        switch deadline {
        case .write(let id): writes.handleTimer(id, &context, &replica)
        case .read(let id): reads.handleTimer(id, &context, &replica)
        case .writeRetry(let id): writes.handleResendTimer(id, &context, &replica)
        case .atomicCommandRetry(let key): atomicCommands.proposer.endBackoff(key)
        case .transactionRetry(let id): transactions.resumeTransaction(id, &context, &replica)
        case .pubSub(let number): pubSub.finish(number, &context)
        case .flush(let number): flushes.handleTimeout(number, &context, &replica)
        case .pull(let id): recovery.handlePullTimeout(id, &context, &replica)
        case .fetch(let name): antiEntropy.resumeFetch(name, &context, replica)
        case .grepStream(let id): greps.onStreamTimer(id, &context, replica)
        case .deferredSearch(let search): greps.resumeDeferredSearch(search, &context, replica)
        case .localSearch(let id): greps.onSearchTimer(id, &context)
        case .keyspaceQuery(let id): keyspaceQueries.onTimeout(id, &context, replica)
        case .statusQuery(let id): statusQueries.onTimeout(id, &context)
        case .keyring(let id): keyring.onTimeout(id, &context)
        case .formation: onFormationTimer()
        case .recovery:
            register.tick(&context)
            if context.topologyVerifiedAt != nil { recovery.resume(&context, replica) }
        }
    }
}
