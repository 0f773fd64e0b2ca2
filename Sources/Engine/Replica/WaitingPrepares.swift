import GrepvineDistCore
import GrepvineTransport

/// A Paxos prepare that a replica has received but not yet answered.
struct WaitingPrepare {
    let message: PaxosPrepareMessage
    let key: Key
    /// The proposer, which may be this node, and the ID of its read.
    let sender: NodeID
    let request: UInt64
    let arrivedAt: Instant
}

/// The prepares that wait for a key's promise to end, in ballot order. Waiting serves transactions
/// from different nodes in turn, whereas rejecting them lets the busiest node starve the others
/// (design decision 0064).
struct WaitingPrepares {
    private var byKey: [KeyHash: [WaitingPrepare]] = [:]

    var isEmpty: Bool { byKey.isEmpty }

    func first(of hash: KeyHash) -> WaitingPrepare? { byKey[hash]?.first }

    mutating func add(_ prepare: WaitingPrepare, _ hash: KeyHash) {
        let ballot = prepare.message.ballot
        remove(ballot, of: hash)
        let position = byKey[hash]?.count { $0.message.ballot < ballot } ?? 0
        byKey[hash, default: []].insert(prepare, at: position)
    }

    mutating func remove(_ ballot: Version, of hash: KeyHash) {
        guard !isEmpty else { return }
        byKey[hash]?.removeAll { $0.message.ballot == ballot }
        if byKey[hash]?.isEmpty == true { byKey[hash] = nil }
    }

    /// Removes the prepares that arrived before `time`, and returns them in ballot order.
    mutating func removeAll(before time: Instant) -> [WaitingPrepare] {
        var removed: [WaitingPrepare] = []
        for (hash, prepares) in byKey {
            for prepare in prepares where prepare.arrivedAt < time {
                remove(prepare.message.ballot, of: hash)
                removed.append(prepare)
            }
        }
        return removed.sorted { $0.message.ballot < $1.message.ballot }
    }
}

extension Node {
    /// Answers the prepares that were waiting for promises that have now ended.
    mutating func resumeWaitingPrepares() {
        while let hash = replica.takeFreedKey() {
            while !replica.waitingPrepares.isEmpty,
                let prepare = replica.waitingPrepares.first(of: hash),
                !replica.mustWait(prepare.message, hash)
            {
                replica.waitingPrepares.remove(prepare.message.ballot, of: hash)
                answer(prepare)
            }
        }
    }

    /// Answers the prepares that have waited too long. This breaks deadlocks, and happens before
    /// their senders would suspect this node.
    mutating func expireWaitingPrepares() {
        guard !replica.waitingPrepares.isEmpty else { return }
        let maxWait = min(context.timeouts.retry / 4, .milliseconds(125))
        for prepare in replica.waitingPrepares.removeAll(before: context.now.instant - maxWait) {
            answer(prepare)
        }
    }

    private mutating func answer(_ prepare: WaitingPrepare) {
        if prepare.sender == context.id {
            reads.readLocalReplica(
                wantsValue: prepare.message.wantsValue, for: prepare.request, mayWait: false,
                &context, &replica)
        } else {
            prepare.key.bytes.withUnsafeBytes {
                replica.answer(
                    prepare.message, on: $0, prepare.request, to: prepare.sender, &context)
            }
        }
        dispatchEvents()
    }
}
