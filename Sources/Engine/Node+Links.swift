import GrepvineDistCore
import GrepvineGossip

/// Handling of established and broken peer connections.
extension Node {
    mutating func linkUp(_ peer: NodeID, speaking version: UInt16) {
        guard let index = context.peers.position(of: peer), !context.peers.all[index].isLinked
        else {
            return
        }
        context.peers.all[index].isLinked = true
        context.peers.all[index].protocolVersion = version
        context.peers.all[index].isAwaited = false
        context.peers.all[index].route = RouteHealth()
        context.log(.debug, "link-up", ["peer": .text(context.peers.all[index].name)])
        clocks.ask(of: peer, &context)
        keyring.tell(to: peer, &context)
        context.gossip.linkChanged(to: peer, isUp: true, now: context.now.instant)
        if context.topology == nil {
            formation.followTopology(&context)
        } else {
            context.sendTopology(to: peer)
            recovery.goOn(&context, replica)
            replica.partitions.compareSoon()
            repair.start(with: peer, &context)
            hints.welcome(peer, &context)
        }
    }

    /// Restarts anti-entropy and hinted handoff for a peer that was considered dead and is alive
    /// again on the same connection. It was paused or partitioned, and has missed writes just as
    /// after a disconnect.
    mutating func peerReturned(_ peer: NodeID) {
        if let index = context.peers.position(of: peer) {
            context.peers.all[index].route = RouteHealth()
        }
        guard context.topology != nil else { return }
        replica.partitions.compareSoon()
        repair.stop(with: peer)
        repair.start(with: peer, &context)
        hints.welcome(peer, &context)
    }

    /// Marks a peer as disconnected and immediately fails or reroutes everything that is waiting
    /// for it.
    mutating func linkDown(_ peer: NodeID) {
        guard let index = context.peers.position(of: peer) else { return }
        context.peers.all[index].isAwaited = false
        context.peers.all[index].outbox.removeAll()
        guard context.peers.all[index].isLinked else { return }
        context.peers.all[index].isLinked = false
        context.peers.all[index].lost = context.now.instant
        formation.stopWaiting(for: peer)
        recovery.drop(peer)
        repair.stop(with: peer)
        hints.interrupt(to: peer)
        context.log(.debug, "link-down", ["peer": .text(context.peers.all[index].name)])
        context.gossip.linkChanged(to: peer, isUp: false, now: context.now.instant)
        gossiped { $0.suspect(peer, now: $1, into: &$2) }
        writes.resumeAll(&context)
        reads.resumeAll(&context, &replica)
        reads.failAll(at: peer, &context, &replica)
        writes.failAll(at: peer, &context, &replica)
        operations.failAll(at: peer, &context, &replica)
        flushes.fail(at: peer, &context, &replica)
        greps.failSearches(at: peer, &context, replica)
        keyQueries.failAll(at: peer, &context, replica)
        keyring.lost(peer, &context)
        recovery.startPulls(&context, replica)
    }
}
