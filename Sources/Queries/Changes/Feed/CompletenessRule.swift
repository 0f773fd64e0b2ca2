import GrepvineDistCore

/// Decides when a journal becomes complete for a partition (rule F4, docs/design/change-feed.md).
///
/// A *complete* journal has left out no change that the reader lacks. The journals in which a
/// reader starts are complete until they have a hole. Any other journal becomes complete when the
/// reader has received from complete ones what that node may have stored unseen. The order of
/// events on different nodes comes from probes and epochs, never from their clocks.
struct CompletenessRule {
    let sources: [FeedSource]

    /// - Parameter intersection: The number of owners that include a member of every quorum.
    func admits(_ source: FeedSource, for partition: Partition, intersection: Int) -> Bool {
        guard let progress = source.progress, let interval = source.coverage?[partition] else {
            return false
        }
        // The evidence is from an earlier round, so it precedes every probe that has been passed.
        var evidence = source.evidence
        if let known = evidence,
            known.head.journal != progress.position.journal
                || known.coverageVersion < interval.floor
        {
            evidence = nil
        }
        let takeover = interval.floor > progress.enteredAt ? interval.takeover : nil
        var current = 0
        var former = 0
        for other in sources {
            guard let complete = other.completeInterval(of: partition),
                complete.end.map(other.hasPassed) ?? other.hasPassedProbe
            else { continue }
            // The other node has had every record that the node held after its hole. Equal
            // placeholders do not show that it has had the deletes before them.
            if evidence?.matches[other.node]?.contains(partition) == true,
                !complete.omitsPlaceholders
            {
                return true
            }
            if let end = complete.end {
                // No owner gives up a partition before its latest new owner has taken over.
                if let takeover, end.epoch >= takeover.epoch { former += 1 }
            } else if evidence != nil {
                current += 1
            }
        }
        // A write that the node stored unseen may reach the rest of its quorum until it times out,
        // or until a handover has ended its epoch.
        guard former > 0 || evidence?.settled.contains(partition) == true else { return false }
        return current + former >= takeover?.intersection ?? intersection
    }

    /// Whether a delete may have been only in journals with holes, while the complete ones have
    /// left out the placeholder that replaced it (rule F6). No evidence can close such holes.
    func mayHideDelete(in partition: Partition, intersection: Int) -> Bool {
        let complete = sources.compactMap { $0.completeInterval(of: partition) }
        let current = complete.filter { $0.end == nil }
        guard (1..<intersection).contains(current.count), current.allSatisfy(\.omitsPlaceholders)
        else { return false }
        var owners = 0
        for source in sources {
            guard let interval = source.coverage?[partition], interval.end == nil else { continue }
            owners += 1
            // A handover is under way, for which the former owners count too.
            if let takeover = interval.takeover, let progress = source.progress,
                progress.unproven.contains(partition), interval.floor > progress.enteredAt,
                complete.count(where: { $0.end?.epoch ?? .max >= takeover.epoch })
                    >= takeover.intersection
            {
                return false
            }
        }
        // With fewer owners, the partition would still be in doubt after the gap.
        return owners >= intersection
    }
}
