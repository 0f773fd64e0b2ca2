import GrepvineDistCore
import GrepvineGossip
import GrepvineReplication

/// Connects the membership protocol to the rest of the node.
extension Node {
    /// Runs one step of the membership state machine and applies its effects.
    mutating func stepGossip(_ step: (inout Membership, Instant, inout [GossipEffect]) -> Void) {
        var effects: [GossipEffect] = []
        context.gossip.maxBootEpoch = context.maxBootEpoch
        step(&context.gossip, context.now.instant, &effects)
        var changed = false
        for effect in effects {
            switch effect {
            case .send(let bytes, let address):
                context.effects.append(.datagram(bytes, to: address))
            case .changed(let event):
                changed = true
                context.handleMemberEvent(event)
            case .rejected(let rejection): gossipFilter.log(rejection, &context)
            case .bootEpochBehind(let known):
                guard known >= context.bootEpoch else { break }
                context.raiseBootEpoch(above: known)
                guard context.topology != nil else { break }
                register.forgetVotes(&context)
                recovery.start(&context, &replica)
            case .stream(let bytes, let peer):
                _ = context.send(.membership, context.nextID(), bytes, to: peer)
            case .broadcast(let broadcast): onBroadcast(broadcast)
            case .resolve(let name): context.effects.append(.resolve(name))
            case .displaced(let address): context.haltAsDuplicate(of: address)
            }
        }
        if changed { membersChanged() }
    }

    /// Handles a member's latest broadcast of one kind (rule S5). Unknown kinds are ignored.
    private mutating func onBroadcast(_ broadcast: GossipBroadcast) {
        guard broadcast.kind == .topology,
            let announcement = TopologyAnnouncement(broadcast.payload)
        else {
            return
        }
        formation.onTopologyAnnouncement(announcement, from: broadcast.origin.id, &context)
    }

    /// Updates the peers, cluster formation and topology after a member's liveness or metadata has
    /// changed.
    private mutating func membersChanged() {
        let unreachable = context.peers.all.filter { $0.isConnected && !$0.isReachable }.map(\.id)
        context.updatePeers()
        for peer in unreachable where context.isReachable(peer) { peerReturned(peer) }
        seekTopology()
    }
}
