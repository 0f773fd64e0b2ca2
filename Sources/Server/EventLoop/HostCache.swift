import GrepvineDistCore
import GrepvineTransport

/// The socket addresses to which gossip datagrams for a host are sent. A host name is looked up
/// again while it is in use, because a node can return at another IP address under the same name.
struct HostCache {
    private struct Entry {
        var target: SocketAddress?
        /// When the next lookup may start; never during a lookup or for a numeric host.
        var nextLookup: Instant
        /// The latest datagram that waits for the first address.
        var waiting: [UInt8]?
    }

    static let lookupInterval = Duration.seconds(2)
    private static let capacity = 8192
    private var entries: [GrepvineAddress: Entry] = [:]

    /// The last known address of a host.
    subscript(host: GrepvineAddress) -> SocketAddress? { entries[host]?.target }

    /// Returns where to send a datagram, and whether the caller must start a lookup. A datagram
    /// without a target is kept until that lookup ends.
    mutating func route(_ datagram: [UInt8], to host: GrepvineAddress, now: Instant)
        -> (target: SocketAddress?, needsLookup: Bool)
    {
        if entries.count >= Self.capacity { entries = [:] }
        var entry = entries[host] ?? Self.entry(for: host, now: now)
        let needsLookup = entry.nextLookup <= now
        if needsLookup { entry.nextLookup = .distantFuture }
        if entry.target == nil { entry.waiting = datagram }
        entries[host] = entry
        return (entry.target, needsLookup)
    }

    /// Records the result of a lookup, and returns the datagram that waited for it. A failed lookup
    /// leaves the previous address in place.
    mutating func finishLookup(of host: GrepvineAddress, found: SocketAddress?, now: Instant)
        -> [UInt8]?
    {
        guard let entry = entries[host] else { return nil }
        entries[host] = Entry(target: found ?? entry.target, nextLookup: now + Self.lookupInterval)
        return entry.waiting
    }

    private static func entry(for host: GrepvineAddress, now: Instant) -> Entry {
        let numeric = SocketAddress(host)
        return Entry(target: numeric, nextLookup: numeric == nil ? now : .distantFuture)
    }
}
