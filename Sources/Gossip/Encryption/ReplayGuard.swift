package import GrepvineDistCore

/// A sliding anti-replay window for one boot of one sender: the highest nonce received, and a
/// bitmap of the nonces just below it.
package struct ReplayWindow: Hashable, Sendable {
    /// The window size in nonces, which is how far a sender's datagrams may be reordered.
    package static let size = 1024

    /// The result of checking a nonce against the window.
    package enum Verdict: Hashable, Sendable {
        case fresh
        /// The nonce was received before, or is too old for the window.
        case replayed
        /// The datagram has a lower boot epoch than one already received from its sender.
        case previousBoot
    }

    private var bootEpoch: UInt64
    private var newest: GossipNonce
    /// Bit n mod `size` is set if nonce n was received, for the latest `size` nonces.
    private var seen: [UInt64]

    package init(bootEpoch: UInt64, first nonce: GossipNonce) {
        self.bootEpoch = bootEpoch
        newest = nonce
        seen = Array(repeating: 0, count: Self.size / 64)
        mark(nonce)
    }

    package mutating func admit(bootEpoch: UInt64, _ nonce: GossipNonce) -> Verdict {
        guard bootEpoch >= self.bootEpoch else { return .previousBoot }
        if bootEpoch > self.bootEpoch {
            self = ReplayWindow(bootEpoch: bootEpoch, first: nonce)
            return .fresh
        }
        if nonce > newest {
            advance(to: nonce)
        } else if newest.rawValue - nonce.rawValue >= UInt128(Self.size) || isMarked(nonce) {
            return .replayed
        }
        mark(nonce)
        return .fresh
    }

    private mutating func advance(to nonce: GossipNonce) {
        let step = min(nonce.rawValue - newest.rawValue, UInt128(Self.size))
        if step == UInt128(Self.size) {
            for word in seen.indices { seen[word] = 0 }
        } else {
            for ahead in 1...step { mark(GossipNonce(newest.rawValue + ahead), isSeen: false) }
        }
        newest = nonce
    }

    private func position(_ nonce: GossipNonce) -> (word: Int, bit: UInt64) {
        let position = Int(nonce.low % UInt64(Self.size))
        return (position / 64, 1 << UInt64(position % 64))
    }

    private func isMarked(_ nonce: GossipNonce) -> Bool {
        let (word, bit) = position(nonce)
        return seen[word] & bit != 0
    }

    private mutating func mark(_ nonce: GossipNonce, isSeen: Bool = true) {
        let (word, bit) = position(nonce)
        seen[word] = isSeen ? seen[word] | bit : seen[word] & ~bit
    }
}

/// Replay protection for encrypted gossip: one `ReplayWindow` per authenticated sender. At
/// capacity, the least recently active sender is evicted.
package struct ReplayGuard: Sendable {
    /// One sender's window and its LRU position.
    private struct Entry: Sendable {
        var window: ReplayWindow
        /// The sequence number of the sender's last accepted datagram; the lowest is evicted first.
        var lastUsed: UInt64
    }

    /// Nodes of two clusters can have the same node ID and the same key.
    private struct Sender: Hashable {
        let id: NodeID
        let clusterID: NodeID
    }

    private let capacity: Int
    /// Windows by sender. Eviction is deterministic despite dictionary order, because `lastUsed`
    /// values are unique.
    private var entries: [Sender: Entry] = [:]
    private var lastSequence: UInt64 = 0

    package init(capacity: Int) { self.capacity = capacity }

    package var count: Int { entries.count }

    package mutating func admit(
        _ sender: MemberIdentity, in clusterID: NodeID, _ nonce: GossipNonce
    )
        -> ReplayWindow.Verdict
    {
        lastSequence += 1
        let key = Sender(id: sender.id, clusterID: clusterID)
        guard let index = entries.index(forKey: key) else {
            evictIfFull()
            let window = ReplayWindow(bootEpoch: sender.bootEpoch, first: nonce)
            entries[key] = Entry(window: window, lastUsed: lastSequence)
            return .fresh
        }
        let verdict = entries.values[index].window.admit(bootEpoch: sender.bootEpoch, nonce)
        if verdict == .fresh { entries.values[index].lastUsed = lastSequence }
        return verdict
    }

    private mutating func evictIfFull() {
        guard entries.count >= capacity,
            let oldest = entries.min(by: { $0.value.lastUsed < $1.value.lastUsed })
        else { return }
        entries[oldest.key] = nil
    }
}
