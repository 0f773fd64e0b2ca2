import GrepvineDistCore
import GrepvineGossip

/// Connections to peers come and go.
extension Node {
    mutating func linkUp(_ peer: NodeID, speaking version: UInt16) {
        guard let index = ground.peers.position(of: peer), !ground.peers.all[index].isLinked else {
            return
        }
        ground.peers.all[index].isLinked = true
        ground.peers.all[index].protocolVersion = version
        ground.peers.all[index].isAwaited = false
        ground.peers.all[index].route = RouteHealth()
        ground.log(.debug, "link-up", ["peer": .text(ground.peers.all[index].name)])
        clocks.ask(of: peer, &ground)
        keyring.tell(to: peer, &ground)
        ground.gossip.linkChanged(to: peer, isUp: true, now: ground.now.instant)
        if ground.topology == nil {
            formation.followTopology(&ground)
        } else {
            ground.sendTopology(to: peer)
            recovery.goOn(&ground)
            ground.missed.compareSoon()
            repair.start(with: peer, &ground)
            hints.welcome(peer, &ground)
        }
    }

    /// A peer that was given up is there again, and its connection stood all the time: it was
    /// stopped, or nothing came through. It missed as much as if the connection had broken.
    mutating func peerReturned(_ peer: NodeID) {
        if let index = ground.peers.position(of: peer) {
            ground.peers.all[index].route = RouteHealth()
        }
        guard ground.topology != nil else { return }
        ground.missed.compareSoon()
        repair.stop(with: peer)
        repair.start(with: peer, &ground)
        hints.welcome(peer, &ground)
    }

    /// The peer cannot be reached now: whatever waits for it is told so at once.
    mutating func linkDown(_ peer: NodeID) {
        guard let index = ground.peers.position(of: peer) else { return }
        ground.peers.all[index].isAwaited = false
        ground.peers.all[index].outbox.removeAll()
        guard ground.peers.all[index].isLinked else { return }
        ground.peers.all[index].isLinked = false
        ground.peers.all[index].lost = ground.now.instant
        formation.stopWaiting(for: peer)
        recovery.drop(peer)
        repair.stop(with: peer)
        hints.interrupt(to: peer)
        ground.log(.debug, "link-down", ["peer": .text(ground.peers.all[index].name)])
        ground.gossip.linkChanged(to: peer, isUp: false, now: ground.now.instant)
        gossiped { $0.suspect(peer, now: $1, into: &$2) }
        writes.resumeAll(&ground)
        reads.resumeAll(&ground)
        reads.failAll(at: peer, &ground)
        writes.failAll(at: peer, &ground)
        operations.failAll(at: peer, &ground)
        flushes.fail(at: peer, &ground)
        greps.failSearches(at: peer, &ground)
        keyQueries.failAll(at: peer, &ground)
        keyring.lost(peer, &ground)
        recovery.startPulls(&ground)
    }
}
