import GrepvineDistCore

/// The seed addresses configured by the operator. Seeds are contacted at startup, repeatedly while
/// the node is isolated, and at a low rate for as long as a seed has not replied, so that two
/// separate groups that list each other as seeds merge.
///
/// A hostname stands for all the addresses that it resolves to. Hostnames are resolved at startup,
/// often while the node is isolated, and rarely otherwise, so the list follows DNS changes and
/// drops addresses that have disappeared.
struct SeedContacts: Sendable {
    /// One seed address and its retry state.
    struct Seed: Sendable {
        let address: Address
        /// The hostname that resolved to this address; nil if the operator gave a literal address.
        let name: Address?
        var lastSent: Instant?
        var delay: Duration
        /// The member that replied from this address. The seed is not contacted while that member
        /// is live.
        var answeredBy: NodeID?
    }

    /// A seed that was configured as a hostname and must be resolved.
    struct Name: Sendable {
        let address: Address
        var lastAsked: Instant?
        /// Whether this node's own address is among those that the hostname resolves to.
        var leadsHome = false
    }

    private(set) var seeds: [Seed]
    private(set) var names: [Name]
    private let firstDelay: Duration

    init(_ addresses: [Address], first delay: Duration) {
        var known: [Address] = []
        for address in addresses where !known.contains(address) { known.append(address) }
        firstDelay = delay
        seeds = known.filter(\.isLiteral).map {
            Seed(address: $0, name: nil, delay: delay)
        }
        names = known.filter { !$0.isLiteral }.map { Name(address: $0) }
    }

    var isEmpty: Bool { seeds.isEmpty && names.isEmpty }

    /// Returns when the hostname at `index` is next resolved, given the current `interval`.
    func nameDue(_ index: Int, pause: Duration) -> Instant {
        names[index].lastAsked.map { $0 + pause } ?? Instant(nanoseconds: .min)
    }

    mutating func asked(_ index: Int, now: Instant) { names[index].lastAsked = now }

    /// Replaces the addresses of a hostname with a new DNS result. Addresses that remain keep their
    /// backoff. An empty result leaves the previous addresses in place.
    mutating func resolved(_ name: Address, to addresses: [Address], except own: Address) {
        guard names.contains(where: { $0.address == name }), !addresses.isEmpty else { return }
        for index in names.indices where names[index].address == name {
            names[index].leadsHome = addresses.contains(own)
        }
        let wanted = addresses.prefix(GossipLimit.seedAddresses).filter { $0 != own }
        seeds.removeAll { $0.name == name && !wanted.contains($0.address) }
        for address in wanted where !seeds.contains(where: { $0.address == address }) {
            seeds.append(Seed(address: address, name: name, delay: firstDelay))
        }
    }

    /// Returns when the seed at `index` is next contacted, with its backoff capped at `maxDelay`.
    func due(_ index: Int, bound: Duration) -> Instant {
        guard let sent = seeds[index].lastSent else { return Instant(nanoseconds: .min) }
        return sent + min(seeds[index].delay, bound)
    }

    mutating func contacted(_ index: Int, now: Instant, bound: Duration) {
        if seeds[index].lastSent != nil { seeds[index].delay = min(seeds[index].delay * 2, bound) }
        seeds[index].lastSent = now
    }

    mutating func answered(_ address: Address, by id: NodeID) {
        guard let index = seeds.firstIndex(where: { $0.address == address }) else { return }
        seeds[index].answeredBy = id
    }
}

extension Address {
    /// Whether the host is an IP address that needs no DNS lookup: only digits and dots, or any
    /// text with a colon.
    package var isLiteral: Bool {
        host.contains(":") || host.utf8.allSatisfy { $0 == 0x2e || (0x30...0x39).contains($0) }
    }
}

/// Tracks in-flight pull requests for a peer's member table, so that only a reply to one of them
/// can trigger a follow-up request.
struct Pulls: Sendable {
    /// A pull request that is waiting for its reply.
    struct Pull: Sendable {
        let nonce: UInt64
        /// The seed that the request was sent to, if any.
        let seed: Address?
        /// Whether the request only introduces the two nodes, so that no further page is pulled.
        let isIntroduction: Bool
    }

    static let limit = 32
    private var open: [Pull] = []
    /// The earliest time at which a digest mismatch may start another state sync.
    var nextSync = Instant(nanoseconds: .min)
    var syncDelay: Duration

    init(first delay: Duration) { syncDelay = delay }

    mutating func began(_ pull: Pull) {
        if open.count == Self.limit { open.removeFirst() }
        open.append(pull)
    }

    mutating func take(_ nonce: UInt64) -> Pull? {
        open.firstIndex { $0.nonce == nonce }.map { open.remove(at: $0) }
    }
}
