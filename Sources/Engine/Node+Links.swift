import GrepvineDistCore
import GrepvineGossip

/// Connections to peers come and go.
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

    /// A peer that was given up is there again, and its connection stood all the time: it was
    /// stopped, or nothing came through. It missed as much as if the connection had broken.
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

    /// The peer cannot be reached now: whatever waits for it is told so at once.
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
