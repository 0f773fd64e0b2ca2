import GrepvineDistCore
import GrepvineNodeCore
import GrepvineStorage

/// The Pub/Sub subscriptions of this node's clients. Messages are delivered to current subscribers
/// and never stored.
package struct Subscriptions {
    package enum Kind: Sendable {
        case channel, pattern
        /// A shard channel (SSUBSCRIBE), which receives only SPUBLISH messages and matches no
        /// pattern.
        case shard
    }

    package static let maxPerClient = 10_000
    /// Maximum total size in bytes of the names that one client subscribes to or asks about.
    package static let maxNameBytes = 4 << 20

    private var channels: [[UInt8]: Set<UInt64>] = [:]
    private var patterns: [[UInt8]: Set<UInt64>] = [:]
    /// The keys of `patterns`.
    private var globs: GlobIndex = GlobIndex()
    private var clients: [UInt64: [Kind: Set<[UInt8]>]] = [:]
    private var nameBytes: [UInt64: Int] = [:]
    /// The number of subscriptions to keyspace notifications, and how many of them need write
    /// events as well as deletions and expirations.
    private var keyspaceCount = 0
    private var writeEventCount = 0

    private static func isKeyspaceSubscription(_ kind: Kind, _ name: [UInt8]) -> Bool {
        kind != .shard && name.starts(with: "__key".utf8)
    }

    private static func needsWriteEvents(_ name: [UInt8]) -> Bool {
        let text = String(decoding: name.suffix(9), as: UTF8.self)
        return !text.hasSuffix(":expired") && !text.hasSuffix(":del")
    }

    /// The keyspace events that this node's subscribers need.
    var keyEventFilter: KeyChangeBuffer.Filter {
        writeEventCount > 0 ? .writes : keyspaceCount > 0 ? .removals : .none
    }

    package func count(of client: UInt64) -> Int {
        clients[client]?.values.reduce(0) { $0 + $1.count } ?? 0
    }

    /// Whether the client may add a subscription to this channel or pattern.
    package func hasRoom(for name: [UInt8], of client: UInt64) -> Bool {
        count(of: client) < Self.maxPerClient
            && nameBytes[client, default: 0] + name.count <= Self.maxNameBytes
    }

    /// A client's shard subscriptions if `kind` is `shard`, otherwise all its other subscriptions:
    /// clients count the two separately.
    package func count(of client: UInt64, inGroupOf kind: Kind) -> Int {
        let shards = clients[client]?[.shard]?.count ?? 0
        return kind == .shard ? shards : count(of: client) - shards
    }

    /// Returns the approximate memory of a client's subscriptions in bytes.
    package func footprint(of client: UInt64) -> Int {
        nameBytes[client, default: 0] + 192 * count(of: client)
    }

    var isEmpty: Bool { channels.isEmpty && patterns.isEmpty }
    package var channelCount: Int { channels.count }
    package var patternCount: Int { patterns.count }

    package func names(_ kind: Kind, of client: UInt64) -> [[UInt8]] {
        (clients[client]?[kind] ?? []).sorted { $0.lexicographicallyPrecedes($1) }
    }

    package mutating func add(_ kind: Kind, _ name: [UInt8], of client: UInt64) {
        let isNew = clients[client, default: [:]][kind, default: []].insert(name).inserted
        if isNew { nameBytes[client, default: 0] += name.count }
        if isNew, Self.isKeyspaceSubscription(kind, name) {
            keyspaceCount += 1
            writeEventCount += Self.needsWriteEvents(name) ? 1 : 0
        }
        switch kind {
        case .channel: channels[name, default: []].insert(client)
        case .shard: channels[ShardChannel.prefix + name, default: []].insert(client)
        case .pattern:
            patterns[name, default: []].insert(client)
            globs.insert(name)
        }
    }

    package mutating func remove(_ kind: Kind, _ name: [UInt8], of client: UInt64) {
        guard clients[client]?[kind]?.remove(name) != nil else { return }
        nameBytes[client]? -= name.count
        if Self.isKeyspaceSubscription(kind, name) {
            keyspaceCount -= 1
            writeEventCount -= Self.needsWriteEvents(name) ? 1 : 0
        }
        if count(of: client) == 0 {
            clients[client] = nil
            nameBytes[client] = nil
        }
        switch kind {
        case .channel: Self.remove(client, from: &channels, name)
        case .shard: Self.remove(client, from: &channels, ShardChannel.prefix + name)
        case .pattern:
            Self.remove(client, from: &patterns, name)
            if patterns[name] == nil { globs.remove(name) }
        }
    }

    package mutating func removeAll(of client: UInt64) {
        for kind in [Kind.channel, .pattern, .shard] {
            for name in names(kind, of: client) { remove(kind, name, of: client) }
        }
    }

    private static func remove(
        _ client: UInt64, from table: inout [[UInt8]: Set<UInt64>], _ name: [UInt8]
    ) {
        table[name]?.remove(client)
        if table[name]?.isEmpty == true { table[name] = nil }
    }

    /// The recipients of a message on `channel`: direct subscribers first, then pattern subscribers
    /// with the matching pattern. The order is deterministic.
    func subscribers(to channel: [UInt8]) -> [(client: UInt64, pattern: [UInt8]?)] {
        var found: [(client: UInt64, pattern: [UInt8]?)] =
            (channels[channel] ?? []).sorted().map { ($0, nil) }
        guard !channel.starts(with: ShardChannel.prefix) else { return found }
        for pattern in globs.patterns(matching: channel) {
            found += patterns[pattern]!.sorted().map { ($0, pattern) }
        }
        return found
    }

    /// The clients that depend on messages from other nodes, in ascending order. Key tracking has a
    /// channel too, but invalidates its keys after a gap.
    func subscribers(onlyToKeyEvents: Bool) -> [UInt64] {
        clients.filter { _, subscriptions in
            subscriptions.contains { kind, names in
                names.contains { name in
                    onlyToKeyEvents
                        ? Self.isKeyspaceSubscription(kind, name)
                        : !name.elementsEqual("__redis__:invalidate".utf8)
                }
            }
        }.keys.sorted()
    }

    /// The number of local subscribers to each channel or pattern that the query selects.
    func counts(_ query: SubscribersQuery) -> [[UInt8]: Int] {
        switch query {
        case .channels(let names):
            Dictionary(names.map { ($0, channels[$0]?.count ?? 0) }) { first, _ in first }
        case .matching(let pattern):
            channels.filter { [glob = pattern.map(RedisGlob.simplified)] name, _ in
                let wantsShardChannels = pattern?.starts(with: ShardChannel.prefix) == true
                return name.starts(with: ShardChannel.prefix) == wantsShardChannels
                    && glob.map { RedisGlob.matches($0[...], name[...]) } ?? true
            }.mapValues(\.count)
        case .patterns: patterns.mapValues(\.count)
        }
    }
}
