import GrepvineDistCore
package import GrepvineReplication

/// The result of a stream's last review of its witnesses, and the conditions under which it was
/// made.
struct WitnessReview {
    /// The epoch of the last topology whose members were made sources.
    var epoch: UInt64 = 0
    var availability: [FeedSource.Availability] = []
    /// When the next review is due if nothing else changes.
    var due = Instant.start
    var missingPartitions = 0
}

/// A stream's rounds of probes, which run while an owner's journal is not a witness. One round
/// collects evidence, and the next fixes how far the witnesses must be read before it counts.
struct ProbeRounds {
    static let interval = Duration.milliseconds(250)

    /// Whether the last review found an owner whose journal is not a witness.
    var isWanted = false
    var isRunning = false
    var startedAt = Instant.start
    var finished = 0

    /// Whether the stream has yet to finish the two rounds that it takes to gain a witness.
    var delaysReader: Bool { isWanted && finished < 2 }
}

/// The witnesses of each partition, and the gap that follows the loss of the last (rule F4).
extension ChangeStream {
    /// The time for which a gap is delayed because an unreachable owner may return as a witness.
    static let witnessTimeout = Duration.seconds(30)
    private static let reviewInterval = Duration.seconds(1)

    package func receive(_ reply: JournalProbeReply, _ envelope: MessageEnvelope) {
        guard let index = index(of: envelope.sender) else { return }
        sources[index].receive(reply, to: envelope.request)
    }

    /// Ends a complete round of probes, reviews the witnesses, and begins the next round.
    func updateWitnesses(in topology: Topology, _ context: inout NodeContext) {
        if probes.isRunning, isRoundComplete(context) {
            (probes.isRunning, probes.finished) = (false, probes.finished + 1)
            review.due = .start
        }
        reviewWitnesses(in: topology, &context)
        guard probes.isWanted, !probes.isRunning, phase == .following,
            !review.availability.contains(.pending),
            probes.delaysReader || context.now.instant - probes.startedAt >= ProbeRounds.interval
        else { return }
        (probes.isRunning, probes.startedAt) = (true, context.now.instant)
        let id = slot.nextID(&context)
        for index in sources.indices { sources[index].probe(as: id, &context) }
    }

    private func isRoundComplete(_ context: borrowing NodeContext) -> Bool {
        let deadline = probes.startedAt + FeedSource.batchTimeout
        let hasEvidence = sources.contains { $0.evidence != nil }
        return sources.allSatisfy { source in
            guard source.availability(context) != .unavailable else { return true }
            guard source.report != nil else {
                return source.awaitedProbe == nil || deadline <= context.linkTime(of: source.node)
            }
            return !hasEvidence || source.hasPassedProbe
        }
    }

    /// Makes witnesses of all journals that the rule admits, also by way of each other.
    func addWitnesses(in topology: Topology) {
        var hasAdded = true
        while hasAdded {
            hasAdded = false
            for index in sources.indices where !sources[index].unproven.isEmpty {
                let (rule, source) = (WitnessRule(sources: sources), sources[index])
                let admitted = source.unproven.filter {
                    rule.admits(source, for: $0, intersection: topology.quorumIntersection(of: $0))
                }
                sources[index].becomeWitness(of: PartitionSet(admitted))
                if !admitted.isEmpty { hasAdded = true }
            }
        }
    }

    /// Adds witnesses, and reports a gap if partitions have lost their last one.
    private func reviewWitnesses(in topology: Topology, _ context: inout NodeContext) {
        let availability = sources.map { $0.availability(context) }
        guard availability != review.availability || review.due <= context.now.instant else {
            return
        }
        (review.availability, review.due) = (availability, nextReview(after: context.now.instant))
        addWitnesses(in: topology)
        var (missing, lost) = (partitionsWithoutQuorum(in: topology, context), 0)
        let readable = zip(sources, availability).filter { $1 == .readable }.map(\.0)
        let wasTrimmed = sources.contains { $0.progress?.wasTrimmed == true }
        // A source that is about to answer may be the witness.
        for partition in availability.contains(.pending) ? [] : Self.unwitnessed(by: readable) {
            let owners = readable.compactMap { $0.coverage?[partition] }.filter { $0.end == nil }
            let hasMoved = owners.contains { $0.takeover != nil }
            let isUndecided =
                hasMoved && Self.mayLackHandover(of: partition, among: readable)
                || awaitsWitness(of: partition, hasMoved, in: topology, context)
            if owners.isEmpty || isUndecided && !wasTrimmed {
                missing.insert(partition)
            } else {
                lost += 1
            }
        }
        review.missingPartitions = missing.count
        if lost > 0 {
            // A gap stands for all earlier changes, so no journal has left out anything since.
            let all = PartitionSet(Array(Partition.all))
            for index in sources.indices { sources[index].becomeWitness(of: all) }
            let gap = GrepvineGap(reason: wasTrimmed ? .trimmed : .lost, partitions: lost)
            if !context.configuration.plantedBugs.contains(.silentGaps) {
                emit(.gap(gap), &context)
            }
        }
        probes.isWanted =
            lost == 0
            && readable.contains { source in
                source.unproven.contains { source.coverage?[$0]?.end == nil }
            }
    }

    /// Returns the partitions whose witnesses among the sources have all been read to their ends.
    private static func unwitnessed(by sources: [FeedSource]) -> [Partition] {
        Partition.all.filter { partition in
            !sources.contains { source in
                guard let interval = source.witnessedInterval(of: partition) else { return false }
                return interval.end.map(source.hasPassed) != true
            }
        }
    }

    /// Whether an owner between the last witness and the present one may have yet to report its
    /// coverage. A probe that follows the present owner's evidence rules that out.
    private static func mayLackHandover(of partition: Partition, among sources: [FeedSource])
        -> Bool
    {
        sources.contains { source in
            let floor = source.coverage?[partition]?.floor ?? .start
            return !source.hasPassedProbe || source.evidence?.coverageVersion ?? .start < floor
        }
    }

    /// Returns the time of the next periodic review. A review visits every partition, so the
    /// streams are spread over the interval, and do not hold up the node together.
    private func nextReview(after now: Instant) -> Instant {
        let interval = Self.reviewInterval.wholeNanoseconds
        let phase = now.nanoseconds + Int64(slot.index % 10) * (interval / 10)
        return Instant(nanoseconds: now.nanoseconds + interval - phase % interval)
    }

    /// Whether a node that may be a current or former owner has been silent for only a short time.
    private func awaitsWitness(
        of partition: Partition, _ hasMoved: Bool, in topology: Topology,
        _ context: borrowing NodeContext
    ) -> Bool {
        sources.contains { source in
            source.availability(context) == .unavailable
                && (topology.isOwner(source.node, of: partition)
                    || source.coverage.map { $0[partition] != nil } ?? hasMoved)
                && context.timeSinceLastFrame(from: source.node) < Self.witnessTimeout
        }
    }

    private func partitionsWithoutQuorum(in topology: Topology, _ context: borrowing NodeContext)
        -> PartitionSet
    {
        let isAvailable = topology.members.map { member in
            index(of: member.id).map { sources[$0].availability(context) != .unavailable } ?? false
        }
        guard isAvailable.contains(false) else { return PartitionSet() }
        return PartitionSet(
            Partition.all.filter { partition in
                topology.ownerIndexes(of: partition).count { isAvailable[Int($0)] }
                    < topology.repliesNeeded(at: .quorum, for: partition)
            })
    }
}
