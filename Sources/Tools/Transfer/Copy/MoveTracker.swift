import GrepvineDistCore

/// Decides which keys a copy must read again so that it lacks nothing that has moved between keys
/// (docs/design/jobs.md).
///
/// A move is *missed* if the copy of its source may be from after it. The copy of its destination
/// must then be from after it too, which can make later moves from that key missed ones.
struct MoveTracker: Sendable {
    /// The moves from one key.
    private struct Source {
        /// The timestamp up to which they are missed.
        var missedUpTo = HybridTimestamp(rawValue: 0)
        /// The others, the earliest last.
        var later: [KeyMove] = []
    }

    private var sources: [UInt64: Source] = [:]
    /// For each key, the version of the latest missed move to it that the copy lacks.
    private var needed: [GrepvineKey: GrepvineVersion] = [:]
    /// For each key, the version up to which moves to it need no further read.
    private var covered: [GrepvineKey: GrepvineVersion] = [:]
    /// For each key, the versions of the moves that found it absent, the earliest last.
    private var refills: [GrepvineKey: [GrepvineVersion]] = [:]
    private var received: [KeyMove] = []
    private var missed: [KeyMove] = []
    /// Whether the listing is under way, whose reads may follow any move.
    private var isListing = true
    /// Whether the copy is complete, as of the last `advance`.
    private(set) var isSettled = false

    mutating func add(_ move: KeyMove) {
        if isListing { require(move) } else { received.append(move) }
    }

    /// Returns the keys to read next, in order. There may be none although the copy is not settled.
    ///
    /// - Parameter reads: The keys of the previous call, with the versions of their values.
    ///   Every move that began before the reads, or the listing, ended must have been added.
    mutating func advance(after reads: [(key: GrepvineKey, version: GrepvineVersion?)])
        -> [GrepvineKey]
    {
        isListing = false
        sortReceived()
        for (key, version) in reads {
            if let version {
                let latest = max(version, needed[key] ?? version)
                cover(key, upTo: latest, missing: latest.clock)
            } else if let version = needed[key], refill(of: key, after: version) == nil {
                // The read has no version, so it may have followed any known move.
                cover(key, upTo: version, missing: version.clock)
                let source = KeyMove.fingerprint(of: key)
                missed += sources[source]?.later ?? []
                sources[source]?.later = []
            }
        }
        let hasSkipped = followMissedMoves()
        // A journal can report a refill before another has reported the moves that preceded it.
        isSettled = needed.isEmpty && !hasSkipped
        return keysToRead()
    }

    private mutating func sortReceived() {
        let moves = Set(received)
        received = []
        for (source, moves) in Dictionary(grouping: moves, by: \.source) {
            sources[source, default: Source()].later += moves
            sources[source]?.later.sort { $0.sourceClock > $1.sourceClock }
            miss(from: source, upTo: HybridTimestamp(rawValue: 0))
        }
        for (key, moves) in Dictionary(grouping: moves.filter(\.wasAbsent), by: \.destination) {
            refills[key, default: []] += moves.map(\.version)
            refills[key]?.sort(by: >)
        }
    }

    /// Makes the destinations of the missed moves needed. One that was absent at a later time needs
    /// no read, because its content has moved on. Returns whether there was such a key.
    private mutating func followMissedMoves() -> Bool {
        var hasSkipped = false
        var keys = Array(needed.keys)
        while true {
            for move in exchange(&missed, with: []) where require(move) {
                keys.append(move.destination)
            }
            guard let key = keys.popLast() else { return hasSkipped }
            guard let version = needed[key], let refill = refill(of: key, after: version) else {
                continue
            }
            cover(key, upTo: version, missing: refill.clock)
            hasSkipped = true
        }
    }

    /// Returns the needed keys, and those to which their content has moved since. Keys between
    /// which elements circulate can agree only if they are read together.
    private func keysToRead() -> [GrepvineKey] {
        var keys = Set(needed.keys)
        var unvisited = Array(keys)
        while let key = unvisited.popLast() {
            for move in sources[KeyMove.fingerprint(of: key)]?.later ?? []
            where keys.insert(move.destination).inserted {
                unvisited.append(move.destination)
            }
        }
        return keys.sorted()
    }

    /// Returns false if the copy has the result of a missed move.
    @discardableResult
    private mutating func require(_ move: KeyMove) -> Bool {
        guard move.version > covered[move.destination] ?? .zero else { return false }
        needed[move.destination] = max(move.version, needed[move.destination] ?? .zero)
        return true
    }

    private mutating func cover(
        _ key: GrepvineKey, upTo version: GrepvineVersion, missing clock: HybridTimestamp
    ) {
        needed[key] = nil
        covered[key] = max(version, covered[key] ?? .zero)
        miss(from: KeyMove.fingerprint(of: key), upTo: clock)
    }

    private mutating func miss(from fingerprint: UInt64, upTo clock: HybridTimestamp) {
        var source = sources.removeValue(forKey: fingerprint) ?? Source()
        source.missedUpTo = max(source.missedUpTo, clock)
        while let move = source.later.last, move.sourceClock <= source.missedUpTo {
            missed.append(source.later.removeLast())
        }
        sources[fingerprint] = source
    }

    /// Returns the version of the first move that found a key absent after it had `version`.
    private mutating func refill(of key: GrepvineKey, after version: GrepvineVersion)
        -> GrepvineVersion?
    {
        while let earliest = refills[key]?.last, earliest <= version { refills[key]?.removeLast() }
        return refills[key]?.last
    }
}
