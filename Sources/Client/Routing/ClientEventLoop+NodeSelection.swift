import GrepvineDistCore
import GrepvineTransport

/// Selection of the node that receives a call.
extension ClientEventLoop {
    func link(to address: Address) -> NodeLink {
        if let known = links[address] { return known }
        let link = NodeLink(address)
        links[address] = link
        return link
    }

    /// Returns the link to send the call on, or nil if no node is left to try.
    func selectLink(for call: PendingCall) -> NodeLink? {
        if case .node(let address) = call.target { return untriedLink(address, for: call) }
        if case .proxy(let address) = configuration.routing {
            return untriedLink(address, for: call)
        }
        switch call.target {
        case .owner(let partition):
            return owner(of: partition, for: call)
                ?? (isConfinedToZone(call) ? nil : anyNode(for: call))
        case .anyNode(let first): return anyNode(for: call, first: first)
        case .node, .connection: return nil
        }
    }

    private func untriedLink(_ address: Address, for call: PendingCall) -> NodeLink? {
        call.tried.contains(address) ? nil : link(to: address)
    }

    /// Returns the first connected owner that is not avoided, preferring one that is below
    /// `maxInFlight` and not leaving. Otherwise returns one that is not backing off. Starts
    /// connecting to the owners that it skips, for later calls.
    private func owner(of partition: Partition, for call: PendingCall) -> NodeLink? {
        guard let topology else { return nil }
        var slow: NodeLink?
        var connectable: [NodeLink] = []
        // A call that no other node may take waits for the next attempt to connect.
        var backingOff: NodeLink?
        for index in coordinators(among: topology.ownerIndexes(of: partition), for: call) {
            let link = memberLinks[Int(index)]
            if !call.tried.isEmpty, call.tried.contains(link.address) { continue }
            if link.state == .ready, !link.health.isAvoided {
                // The link to a slow owner fills up with writes that other owners have already
                // acknowledged.
                if link.load < configuration.maxInFlight,
                    link.membership == .staying
                {
                    return link
                }
                slow = slow ?? link
            }
            if link.state == .idle, link.retryAt <= now { connect(link) }
            if link.isAvailable(at: now) { connectable.append(link) }
            if backingOff == nil, isConfinedToZone(call) { backingOff = link }
        }
        return slow ?? connectable.first(where: \.isPreferred) ?? connectable.first {
            $0.state == .ready
        } ?? connectable.first ?? backingOff
    }

    /// Selects any untried node, since every node can serve every key. Prefers `first` if
    /// connected, then a random connected node, then the first that is not backing off (seeds
    /// before members), then the one whose backoff ends soonest. Nodes that are avoided, leaving or
    /// outside the topology are used only if no other is available.
    private func anyNode(for call: PendingCall, first: Address? = nil) -> NodeLink? {
        var untried = candidates(first).filter { !call.tried.contains($0.address) }
        if untried.contains(where: \.isPreferred) { untried.removeAll(where: \.health.isAvoided) }
        if let preferred = untried.first, preferred.address == first, preferred.state == .ready {
            return preferred
        }
        let staying = untried.filter { $0.membership == .staying && $0.isAvailable(at: now) }
        if !staying.isEmpty { untried = staying }
        let ready = untried.filter { $0.state == .ready }
        if !ready.isEmpty { return ready.randomElement(using: &random) }
        return untried.first(where: \.isPreferred) ?? untried.first { $0.isAvailable(at: now) }
            ?? untried.min { $0.retryAt < $1.retryAt }
    }

    /// The links to all nodes that a call may use.
    var knownLinks: [NodeLink] {
        if case .proxy(let address) = configuration.routing {
            [link(to: address)]
        } else {
            candidates(nil)
        }
    }

    /// Returns the links to `first`, the seeds and the members, in that order and without
    /// duplicates.
    private func candidates(_ first: Address?) -> [NodeLink] {
        var seen: Set<Address> = []
        let named = (first.map { [$0] } ?? []) + configuration.seeds
        return (named.map(link(to:)) + memberLinks).filter { seen.insert($0.address).inserted }
    }

    /// Rebuilds `memberLinks` after the topology or a connection has changed. A seed that turns out
    /// to be a member becomes that member's link, so there is one connection per node.
    func updateMemberLinks() {
        guard let topology else { return }
        // A former member's link may be disconnected, and is kept if it is a seed.
        for link in memberLinks {
            link.membership = Self.membership(of: topology.member(link.member))
        }
        var ready: [NodeID: NodeLink] = [:]
        for link in links.values where link.state == .ready {
            guard let node = link.node else { continue }
            link.membership = Self.membership(of: topology.member(node))
            // A pipe wins, and then the lower address, so that hash order does not matter.
            if let other = ready[node], link.connection?.isInProcess != true,
                other.connection?.isInProcess == true || other.address < link.address
            {
                continue
            }
            ready[node] = link
        }
        memberLinks = topology.members.map { member in
            let link = ready[member.id] ?? link(to: member.address)
            (link.member, link.membership) = (member.id, Self.membership(of: member))
            link.isInOwnZone = member.zone == configuration.zone
            link.isInProcess = configuration.inProcessNode?.isAt(link.address) == true
            return link
        }
        if hasOutsideConnection { wake(at: now) }
    }

    /// Whether the client is connected to a node that is not a member.
    var hasOutsideConnection: Bool {
        links.values.contains { $0.state == .ready && $0.membership == .outside }
    }

    private static func membership(of member: Member?) -> NodeLink.Membership {
        guard let member else { return .outside }
        return member.state == .leaving ? .leaving : .staying
    }

    /// Removes an idle link that has no queued calls and is not a seed, member or proxy.
    func removeIfUnused(_ link: NodeLink) {
        guard link.state == .idle, link.queue.isEmpty, !configuration.seeds.contains(link.address),
            !memberLinks.contains(where: { $0 === link })
        else { return }
        if case .proxy(link.address) = configuration.routing { return }
        links[link.address] = nil
    }
}
