import GrepvineDistCore

/// The seed addresses configured by the operator. A seed is asked again and again, with a backoff,
/// until it leads to another live node of this node's cluster. Two halves of one deployment thus
/// find each other.
///
/// A hostname stands for all the addresses that it resolves to. Hostnames are resolved at startup,
/// often while the node is isolated, and rarely otherwise, so the list follows DNS changes and
/// drops addresses that have disappeared.
struct SeedList: Sendable {
    /// One seed address and its retry state.
    struct Seed: Sendable {
        let address: GrepvineAddress
        /// The hostname that resolved to this address; nil if the operator gave a literal address.
        let name: GrepvineAddress?
        var lastSent: Instant?
        var delay: Duration
        /// The node that replied last. Behind a load balancer, the next reply may differ.
        var responder: Responder?

        /// The live node of this cluster that has replied; nil if there is none.
        func liveMember(in table: MemberTable) -> NodeID? {
            guard case .member(let member) = responder, table.liveness(of: member)?.isLive == true
            else { return nil }
            return member
        }

        func isAnswering(in table: MemberTable) -> Bool {
            if case .stranger = responder { true } else { liveMember(in: table) != nil }
        }
    }

    /// A node that has replied from a seed address.
    enum Responder: Hashable, Sendable {
        /// A node of this node's cluster, possibly this node itself.
        case member(NodeID)
        case stranger(NodeID, clusterID: NodeID)
    }

    /// A seed that was configured as a hostname and must be resolved.
    struct Hostname: Sendable {
        let address: GrepvineAddress
        var lastResolved: Instant?
        /// Whether this node's own address is among those that the hostname resolves to.
        var resolvesToSelf = false
    }

    private(set) var seeds: [Seed]
    private(set) var hostnames: [Hostname]
    private let initialDelay: Duration
    private let listsLocalAddress: Bool

    init(
        _ addresses: [GrepvineAddress], except localAddress: GrepvineAddress, first delay: Duration
    ) {
        var known: [GrepvineAddress] = []
        for address in addresses where address != localAddress && !known.contains(address) {
            known.append(address)
        }
        listsLocalAddress = addresses.contains(localAddress)
        initialDelay = delay
        seeds = known.filter(\.isLiteral).map {
            Seed(address: $0, name: nil, delay: delay)
        }
        hostnames = known.filter { !$0.isLiteral }.map { Hostname(address: $0) }
    }

    var isEmpty: Bool { seeds.isEmpty && hostnames.isEmpty }

    /// The entries of the list, as addresses or hostnames, that lead to no live node.
    func unreachable(in table: MemberTable) -> [GrepvineAddress] {
        let literals = seeds.filter { $0.name == nil && !$0.isAnswering(in: table) }
        let names = hostnames.filter { name in
            !name.resolvesToSelf
                && !seeds.contains { $0.name == name.address && $0.isAnswering(in: table) }
        }
        return literals.map(\.address) + names.map(\.address)
    }

    /// The entries of the list that stand for this node's own address, which is never asked.
    func entries(for localAddress: GrepvineAddress) -> [GrepvineAddress] {
        (listsLocalAddress ? [localAddress] : [])
            + hostnames.filter(\.resolvesToSelf).map(\.address)
    }

    /// Returns when the hostname at `index` is next resolved, given the current `interval`.
    func nextResolution(_ index: Int, interval: Duration) -> Instant {
        hostnames[index].lastResolved.map { $0 + interval } ?? Instant(nanoseconds: .min)
    }

    mutating func markResolving(_ index: Int, now: Instant) { hostnames[index].lastResolved = now }

    /// Replaces the addresses of a hostname with a new DNS result. Addresses that remain keep their
    /// backoff. An empty result leaves the previous addresses in place.
    mutating func resolved(
        _ name: GrepvineAddress, to addresses: [GrepvineAddress],
        except localAddress: GrepvineAddress
    ) {
        guard let index = hostnames.firstIndex(where: { $0.address == name }), !addresses.isEmpty
        else { return }
        hostnames[index].resolvesToSelf = addresses.contains(localAddress)
        let accepted = addresses.prefix(GossipLimit.maxSeedAddresses).filter { $0 != localAddress }
        seeds.removeAll { $0.name == name && !accepted.contains($0.address) }
        for address in accepted where !seeds.contains(where: { $0.address == address }) {
            seeds.append(Seed(address: address, name: name, delay: initialDelay))
        }
    }

    /// Returns when the seed at `index` is next contacted, with its backoff capped at `maxDelay`.
    func nextContact(_ index: Int, maxDelay: Duration) -> Instant {
        guard let sent = seeds[index].lastSent else { return Instant(nanoseconds: .min) }
        return sent + min(seeds[index].delay, maxDelay)
    }

    mutating func markContacted(_ index: Int, now: Instant, maxDelay: Duration) {
        if seeds[index].lastSent != nil {
            seeds[index].delay = Backoff(from: seeds[index].delay, to: maxDelay).delay(doublings: 1)
        }
        seeds[index].lastSent = now
    }

    mutating func remove(_ addresses: [GrepvineAddress]) {
        seeds.removeAll { addresses.contains($0.name ?? $0.address) }
        hostnames.removeAll { addresses.contains($0.address) }
    }

    mutating func markReplied(_ address: GrepvineAddress, by id: NodeID) {
        guard let index = seeds.firstIndex(where: { $0.address == address }) else { return }
        seeds[index].responder = .member(id)
    }

    /// Records a stranger's reply. The seed is asked again after `delay`.
    mutating func markReplied(_ address: GrepvineAddress, by stranger: Stranger, delay: Duration) {
        guard let index = seeds.firstIndex(where: { $0.address == address }) else { return }
        seeds[index].responder = .stranger(stranger.id, clusterID: stranger.clusterID)
        seeds[index].delay = delay
    }

    /// Forgets the replies of the strangers that are not among `strangers`.
    mutating func forgetStrangers(except strangers: [Stranger]) {
        for index in seeds.indices {
            guard case .stranger(let id, let clusterID) = seeds[index].responder,
                !strangers.contains(where: { $0.id == id && $0.clusterID == clusterID })
            else { continue }
            seeds[index].responder = nil
        }
    }

    mutating func resetBackoff() {
        for index in seeds.indices { seeds[index].delay = initialDelay }
    }

    /// Forgets all replies, and makes every seed due at once.
    mutating func restart() {
        seeds = seeds.map { Seed(address: $0.address, name: $0.name, delay: initialDelay) }
    }
}

extension GrepvineAddress {
    /// Whether the host is an IP address that needs no DNS lookup: only digits and dots, or any
    /// text with a colon.
    package var isLiteral: Bool {
        host.contains(":") || host.utf8.allSatisfy { $0 == 0x2e || (0x30...0x39).contains($0) }
    }
}

/// Tracks in-flight requests to seeds, to dead members and for pages of a member table, so that
/// only a reply to one of them can trigger a follow-up request.
struct MemberTablePullTracker: Sendable {
    /// A request that is waiting for its reply.
    struct Pull: Sendable {
        let nonce: UInt64
        let target: Target
    }

    enum Target: Sendable {
        case seed(GrepvineAddress)
        /// The request serves only to make the two nodes known to each other.
        case deadMember(NodeID)
        case liveMember
    }

    /// All addresses of a seed's host name are asked at once.
    static let maxPending = 2 * GossipLimit.maxSeedAddresses
    private var pending: [Pull] = []
    /// The earliest time at which a digest mismatch may start another state sync.
    var nextSync = Instant(nanoseconds: .min)
    var syncDelay: Duration

    init(first delay: Duration) { syncDelay = delay }

    mutating func add(_ pull: Pull) {
        if pending.count == Self.maxPending { pending.removeFirst() }
        pending.append(pull)
    }

    mutating func take(_ nonce: UInt64) -> Pull? {
        pending.firstIndex { $0.nonce == nonce }.map { pending.remove(at: $0) }
    }
}
