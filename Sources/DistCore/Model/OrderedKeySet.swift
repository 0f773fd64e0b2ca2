/// Distinct keys in the order of their insertion. The owner keeps its values in an array with the
/// same positions. A small set takes one allocation, and a search needs neither SipHash nor a copy.
package struct OrderedKeySet: Sendable {
    private var members: [(key: GrepvineKey, hash: UInt64)] = []
    /// A hash table of positions with linear probing, once there are too many keys to search. It
    /// is at most half full, and its size is a power of two.
    private var buckets: [Int32] = []
    /// The keys that have found no free bucket. Clients can choose keys with equal hashes.
    private var overflow: [GrepvineKey: Int] = [:]

    /// The most keys that one search compares.
    private static let maxSearched: Int = 16
    private static let free: Int32 = -1

    package init() {}

    /// Creates a set of the first occurrence of each key.
    package init(_ keys: [GrepvineKey]) {
        reserveCapacity(keys.count)
        for key in keys { insert(key) }
    }

    package var elements: [GrepvineKey] { members.map(\.key) }

    package subscript(position: Int) -> GrepvineKey { members[position].key }

    package func position(of key: GrepvineKey) -> Int? {
        key.bytes.withRawSpan { search($0, FastHash.hash($0, secret: 0)) { key } }
    }

    package func position(ofName name: ArraySlice<UInt8>) -> Int? {
        // Safe: every byte of a `UInt8` is initialised.
        let bytes = unsafe name.span.bytes
        return search(bytes, FastHash.hash(bytes, secret: 0)) { GrepvineKey(Array(name)) }
    }

    /// Appends a key. Returns false if the set has it already.
    @discardableResult
    package mutating func insert(_ key: GrepvineKey) -> Bool {
        let hash = key.bytes.withRawSpan { FastHash.hash($0, secret: 0) }
        guard key.bytes.withRawSpan({ search($0, hash) { key } }) == nil else { return false }
        growTable(for: members.count + 1)
        members.append((key, hash))
        if !buckets.isEmpty { place(members.count - 1) }
        return true
    }

    package mutating func reserveCapacity(_ count: Int) {
        members.reserveCapacity(count)
        growTable(for: count)
    }

    private mutating func growTable(for count: Int) {
        guard count > Self.maxSearched, count * 2 > buckets.count else { return }
        let size = 1 << (Int.bitWidth - (count * 2 - 1).leadingZeroBitCount)
        buckets = Array(repeating: Self.free, count: size)
        overflow = [:]
        for position in members.indices { place(position) }
    }

    private func bucket(_ probe: Int, of hash: UInt64) -> Int {
        (Int(truncatingIfNeeded: hash) &+ probe) & (buckets.count - 1)
    }

    private mutating func place(_ position: Int) {
        for probe in 0..<Self.maxSearched {
            let index = bucket(probe, of: members[position].hash)
            guard buckets[index] == Self.free else { continue }
            buckets[index] = Int32(position)
            return
        }
        overflow[members[position].key] = position
    }

    @inline(__always)
    private func search(_ name: RawSpan, _ hash: UInt64, key: () -> GrepvineKey) -> Int? {
        guard !buckets.isEmpty else {
            for position in members.indices where has(name, hash, at: position) { return position }
            return nil
        }
        for probe in 0..<Self.maxSearched {
            let position = buckets[bucket(probe, of: hash)]
            guard position != Self.free else { return nil }
            if has(name, hash, at: Int(position)) { return Int(position) }
        }
        return overflow[key()]
    }

    @inline(__always)
    private func has(_ name: RawSpan, _ hash: UInt64, at position: Int) -> Bool {
        members[position].hash == hash
            && members[position].key.bytes.withRawSpan { $0.hasSameBytes(as: name) }
    }
}
