import GrepvineDistCore
import GrepvineGossip

/// Handling of established and broken peer connections.
extension Node {
    mutating func linkUp(_ peer: NodeID, protocolVersion version: UInt16) {
        guard let index = context.peers.position(of: peer), !context.peers.all[index].isConnected
        else {
            return
        }
        context.peers.all[index].isConnected = true
        context.peers.all[index].connectedAt = context.now.instant
        context.peers.all[index].protocolVersion = version
        context.peers.all[index].isDialingBack = false
        context.peers.all[index].health = PeerHealth()
        context.log(.debug, "link-up", ["peer": .text(context.peers.all[index].name)])
        journalService.announce(to: peer, &context)
        reporter.sendReport(to: peer, &context, replica)
        rebalancer.linkUp(peer, &context)
        clockSync.requestTime(from: peer, &context)
        keyring.sendState(to: peer, &context)
        pubSub.announceInterest(to: peer, &context)
        jobs.linkUp(peer, &context)
        context.gossip.linkChanged(to: peer, isUp: true, now: context.now.instant)
        if context.topology == nil {
            formation.pullNewerTopology(&context)
        } else {
            context.sendTopology(to: peer)
            recovery.resume(&context, replica)
            replica.partitions.compareSoon()
            antiEntropy.start(with: peer, &context)
            handoff.handleConnect(peer, &context)
        }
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
        antiEntropy.stop(with: peer)
        antiEntropy.start(with: peer, &context)
        handoff.handleConnect(peer, &context)
    }

    /// Marks a peer as disconnected and immediately fails or reroutes everything that is waiting
    /// for it.
    mutating func linkDown(_ peer: NodeID) {
        guard let index = context.peers.position(of: peer) else { return }
        context.peers.all[index].isDialingBack = false
        context.peers.all[index].outbox.removeAll()
        guard context.peers.all[index].isConnected else { return }
        context.peers.all[index].isConnected = false
        context.peers.all[index].isReportCurrent = false
        context.peers.all[index].disconnectedAt = context.now.instant
        context.log(.debug, "link-down", ["peer": .text(context.peers.all[index].name)])
        context.gossip.linkChanged(to: peer, isUp: false, now: context.now.instant)
        stepGossip { $0.reportUnreachable(peer, now: $1, into: &$2) }
        stopWaiting(for: peer)
    }

    /// Runs `update`, and treats the connected peers that it deletes as disconnected.
    mutating func updatingPeers(_ update: (inout Node) -> Void) {
        let connected = context.peers.all.filter(\.isConnected).map(\.id)
        update(&self)
        for peer in connected where context.peers[peer] == nil {
            context.events.append(.peerDeleted(peer))
        }
    }

    /// Fails or reroutes everything that is waiting for a peer.
    mutating func stopWaiting(for peer: NodeID) {
        formation.stopWaiting(for: peer)
        recovery.removePeer(peer)
        rebalancer.handleDisconnect(from: peer)
        antiEntropy.stop(with: peer)
        handoff.handleDisconnect(from: peer)
        writes.fallBackAll(&context)
        reads.fallBackAll(&context, &replica)
        reads.failAll(at: peer, &context, &replica)
        writes.failAll(at: peer, &context, &replica)
        atomicCommands.failAll(at: peer, &context, &replica)
        flushes.handleDisconnect(from: peer, &context, &replica)
        greps.failSearches(at: peer, &context, replica)
        keyspaceQueries.failAll(at: peer, &context, replica)
        journalService.close(where: { $0.id.peer == peer }, &context)
        feeds.handleDisconnect(from: peer)
        keyring.peerDisconnected(peer, &context)
        recovery.startPulls(&context, replica)
        context.spans.endCalls(to: peer)
    }
}
