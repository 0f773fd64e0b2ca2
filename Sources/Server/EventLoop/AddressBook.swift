import CPOSIX
import GrepvineDistCore
import GrepvineTransport

/// The socket addresses of the peers that advertise a host name, for links and for gossip. A name
/// can have several records, of which some are outdated or of an address family that the peer does
/// not listen on. A numeric address stands only for itself, because it may be that of a proxy.
struct AddressBook {
    private struct Entry {
        /// The address of the last successful handshake.
        var working: SocketAddress?
        /// The address from which the peer has last sent a datagram or connected.
        var source: SocketAddress?
        /// The result of the last lookup that has succeeded.
        var resolved: [SocketAddress] = []
        /// When the next lookup may start; never during a lookup.
        var nextLookup = Instant.start
        /// The number of datagrams that have been sent to the addresses in turn.
        var turn = 0
        /// The latest datagram that waits for the first address.
        var waiting: [UInt8]?

        var addresses: [SocketAddress] {
            var seen: Set<SocketAddress> = []
            return ([working, source].compactMap(\.self) + resolved).filter {
                seen.insert($0).inserted
            }
        }
    }

    static let lookupInterval = Duration.seconds(1)
    /// Twice the most members that gossip knows. Pods that are replaced leave their names behind.
    private static let capacity = 8192
    private var entries: [GrepvineAddress: Entry] = [:]

    /// The addresses of a host, in the order in which to try them.
    func addresses(of host: GrepvineAddress) -> [SocketAddress] {
        SocketAddress(host).map { [$0] } ?? entries[host]?.addresses ?? []
    }

    /// Returns where to send a datagram to a host that has no connection. Without a target, the
    /// datagram is kept until the next lookup ends.
    mutating func route(_ datagram: [UInt8], to host: GrepvineAddress, allowsIPv6: Bool)
        -> SocketAddress?
    {
        if let numeric = SocketAddress(host) { return numeric }
        let targets = addresses(of: host).filter { allowsIPv6 || !$0.isIPv6 }
        var target: SocketAddress?
        update(host) { entry in
            guard !targets.isEmpty else {
                entry.waiting = datagram
                return
            }
            target = targets[entry.turn % targets.count]
            entry.turn += 1
        }
        return target
    }

    mutating func recordSuccess(_ address: SocketAddress, of host: GrepvineAddress) {
        update(host) { $0.working = address }
    }

    /// Records the sender of a packet. The peer listens on its advertised port there.
    mutating func recordSource(_ remote: SocketAddress, of host: GrepvineAddress) {
        var listening = remote.cAddress
        listening.port = host.port
        update(host) { $0.source = SocketAddress(listening) }
    }

    /// Returns whether the caller must look up the host, and then call `finishLookup`.
    mutating func beginLookup(of host: GrepvineAddress, now: Instant) -> Bool {
        var isDue = false
        update(host) { entry in
            isDue = entry.nextLookup <= now
            if isDue { entry.nextLookup = .distantFuture }
        }
        return isDue
    }

    /// Records the result of a lookup, and returns the datagram that has waited for it. A failed
    /// lookup leaves the previous addresses in place.
    mutating func finishLookup(of host: GrepvineAddress, found: [SocketAddress], now: Instant)
        -> [UInt8]?
    {
        var waiting: [UInt8]?
        update(host) { entry in
            if !found.isEmpty { entry.resolved = found }
            entry.nextLookup = now + Self.lookupInterval
            waiting = entry.waiting.take()
        }
        return waiting
    }

    /// Changes the entry of a host name. A full book drops the name that was looked up longest ago.
    private mutating func update(_ host: GrepvineAddress, _ change: (inout Entry) -> Void) {
        guard SocketAddress(host) == nil else { return }
        if entries.count >= Self.capacity, entries[host] == nil,
            let oldest = entries.min(by: { $0.value.nextLookup < $1.value.nextLookup })
        {
            entries[oldest.key] = nil
        }
        change(&entries[host, default: Entry()])
    }
}
