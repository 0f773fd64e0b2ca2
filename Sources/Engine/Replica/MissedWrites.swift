import GrepvineDistCore
import GrepvineGossip
import GrepvineTransport

/// Partitions in which this owner is behind: it may lack writes that others have acknowledged,
/// because it was away, stood still or had no room. Quorums need not care. Whatever asks one owner
/// alone goes to another one until this node has seen that it holds what they hold (G2).
struct MissedWrites {
    private struct Gap {
        /// What may be missing was acknowledged before this.
        var end: Instant
        /// Owners that held the same later.
        var equals: [NodeID] = []
    }

    private var gaps: [Partition: Gap] = [:]
    /// Since when too few other owners are heard of; see `noteIsolation`.
    var isolatedSince: Instant?
    /// When to compare with other owners again, and how long to wait after that.
    private var nextComparison = Instant.start
    private var pause = Self.shortestPause

    private static let shortestPause = Duration.milliseconds(200)
    private static let longestPause = Duration.seconds(600)

    var count: Int { gaps.count }

    func contains(_ partition: Partition) -> Bool { !gaps.isEmpty && gaps[partition] != nil }

    mutating func note(_ partition: Partition, before end: Instant) {
        if gaps.isEmpty { compareSoon() }
        gaps[partition] = Gap(end: max(end, gaps[partition]?.end ?? end))
    }

    /// What is missing can be had now.
    mutating func compareSoon() { (nextComparison, pause) = (.start, Self.shortestPause) }

    /// This node holds all that another owner held at a time.
    ///
    /// - Parameter needed: how many must say so before nothing can be missing.
    mutating func confirm(
        _ partition: Partition, by owner: NodeID, at time: Instant, needed: Int
    ) {
        guard let gap = gaps[partition], time >= gap.end, !gap.equals.contains(owner) else {
            return
        }
        if gap.equals.count + 1 >= needed {
            gaps[partition] = nil
        } else {
            gaps[partition]?.equals.append(owner)
        }
    }

    mutating func forget(where isOver: (Partition) -> Bool) {
        gaps = gaps.filter { !isOver($0.key) }
    }

    /// True when it is time to compare with the other owners.
    mutating func takeComparison(now: Instant) -> Bool {
        guard !gaps.isEmpty, nextComparison <= now else { return false }
        nextComparison = now + pause
        pause = min(pause * 2, Self.longestPause)
        return true
    }
}

extension Ground {
    private static let longestPause = Duration.seconds(1)

    /// A node has something to do ten times a second. When nothing happened for so long that others
    /// have asked again, it was stopped, and what they have written meanwhile may still be on its
    /// way.
    mutating func advance(to next: Moment) {
        guard next != now else { return }
        let longest = max(.milliseconds(150), min(Self.longestPause, timeouts.retry))
        let stoodStill = next.instant - now.instant >= longest
        now = next
        if stoodStill { noteAbsence() }
    }

    /// This node alone can answer for the partition: it holds all that was acknowledged.
    func isWhole(_ partition: Partition) -> Bool {
        isInSync(partition) && !missed.contains(partition)
    }

    /// Older versions do not know `takesGaps`; they always answer with what they have.
    func knowsGaps(_ peer: NodeID) -> Bool {
        peers[peer].map { $0.protocolVersion >= ProtocolVersion.sendsValues } ?? true
    }

    /// This owner may lack writes of all its partitions that others took before now.
    mutating func noteAbsence() {
        guard let topology, topology.ownersPerPartition > 1 else { return }
        for partition in topology.partitions(ownedBy: id) { noteMissed(partition) }
        missed.compareSoon()
    }

    /// This node has not heard for a second from so many other owners that they could acknowledge
    /// writes without it. To be called again while that lasts.
    mutating func noteIsolation() {
        let unheard = unheardOwners()
        guard !unheard.isEmpty, let topology else {
            missed.isolatedSince = nil
            return
        }
        let since = missed.isolatedSince ?? now.instant
        missed.isolatedSince = since
        guard now.instant - since >= Self.longestPause else { return }
        let majority = Consistency.quorum.needed(of: topology.ownersPerPartition)
        for partition in topology.partitions(ownedBy: id)
        where topology.owners(of: partition).count(where: unheard.contains) >= majority {
            noteMissed(partition)
        }
    }

    /// The members that this node does not hear from, when they are enough for a majority.
    private func unheardOwners() -> Set<NodeID> {
        guard let topology, topology.ownersPerPartition > 2 else { return [] }
        let majority = Consistency.quorum.needed(of: topology.ownersPerPartition)
        let unheard = Set(
            topology.members.map(\.id).filter { member in
                guard member != id else { return false }
                guard let peer = peers[member] else { return true }
                return !peer.isLinked || peer.liveness != .alive
            })
        return unheard.count >= majority ? unheard : []
    }

    /// - Parameter delay: writes that are acknowledged by then may still be missed.
    mutating func noteMissed(_ partition: Partition, delay: Duration = .zero) {
        missed.note(partition, before: now.instant + delay)
    }

    /// This node holds all that another owner of these partitions held at a time. Each write
    /// acknowledged at QUORUM or ALL is with a majority, so it takes as many owners to tell as can
    /// be without it. One at ONE may be missed.
    mutating func confirm(
        _ partitions: some Sequence<Partition>, by owner: NodeID, at time: Instant
    ) {
        guard missed.count > 0, let owners = topology?.ownersPerPartition,
            gossip.member(owner)?.metadata.recovering == 0
        else { return }
        let needed = max(1, owners - Consistency.quorum.needed(of: owners))
        for partition in partitions {
            missed.confirm(partition, by: owner, at: time, needed: needed)
        }
    }
}
