import GrepvineDistCore
import GrepvineGossip
import GrepvineQueries
import GrepvineReplication
import GrepvineServices

/// Handling of established and broken peer connections.
extension Node {
    mutating func linkUp(_ peer: NodeID, protocolVersion version: UInt16) {
        guard context.linkUp(peer, protocolVersion: version) else { return }
        journalService.linkUp(peer, &context)
        reporter.linkUp(peer, &context, replica)
        rebalancer.linkUp(peer, &context)
        clockSync.linkUp(peer, &context)
        keyring.linkUp(peer, &context)
        pubSub.linkUp(peer, &context)
        jobs.linkUp(peer, &context)
        context.gossip.linkChanged(to: peer, isUp: true, now: context.now.instant)
        formation.linkUp(peer, &context)
        guard context.topology != nil else { return }
        recovery.resume(&context, replica)
        replica.partitions.compareSoon()
        antiEntropy.linkUp(peer, &context)
        handoff.linkUp(peer, &context)
    }

    /// Restarts anti-entropy and hinted handoff for a peer that was considered dead and is alive
    /// again on the same connection. It was paused or partitioned, and has missed writes just as
    /// after a disconnect.
    mutating func peerReturned(_ peer: NodeID) {
        if let index = context.peers.position(of: peer) {
            context.peers.all[index].health = PeerHealth()
        }
        guard context.topology != nil else { return }
        replica.partitions.compareSoon()
        antiEntropy.linkDown(peer)
        antiEntropy.linkUp(peer, &context)
        handoff.linkUp(peer, &context)
    }

    /// Marks a peer as disconnected and immediately fails or reroutes everything that is waiting
    /// for it.
    mutating func linkDown(_ peer: NodeID) {
        guard context.linkDown(peer) else { return }
        stepGossip { $0.reportUnreachable(peer, now: $1, into: &$2) }
        stopWaiting(for: peer)
    }

    /// Fails or reroutes everything that is waiting for a peer.
    mutating func stopWaiting(for peer: NodeID) {
        formation.linkDown(peer)
        recovery.linkDown(peer)
        rebalancer.linkDown(peer)
        antiEntropy.linkDown(peer)
        handoff.linkDown(peer)
        writes.fallBackAll(&context)
        reads.fallBackAll(&context, &replica)
        reads.linkDown(peer, &context, &replica)
        writes.linkDown(peer, &context, &replica)
        promiseResolver.linkDown(peer)
        atomicCommands.linkDown(peer, &context, &replica)
        flushes.linkDown(peer, &context, &replica)
        greps.linkDown(peer, &context, replica)
        keyspaceQueries.linkDown(peer, &context, replica)
        journalService.linkDown(peer, &context)
        feeds.linkDown(peer)
        keyring.linkDown(peer, &context)
        statusQueries.linkDown(peer, &context)
        pubSub.linkDown(peer, &context)
        recovery.startPulls(&context, replica)
        context.spans.linkDown(peer)
    }
}
