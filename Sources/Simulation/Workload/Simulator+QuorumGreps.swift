import GrepvineDistCore

/// Greps at QUORUM and the check of their guarantee (rule G5).
extension Simulator {
    /// Sends a grep at QUORUM with a random output, limit and set of partitions.
    func beginQuorumGrep(of client: Int, at machine: SimulatedMachine) {
        var query = workload.query(&random)
        query.consistency = .quorum
        let outputs: [GrepQuery.Output] = [.lines, .lineCounts, .keys, .keysWithoutMatch]
        query.output = outputs.randomElement(using: &random) ?? .lines
        if random.oneIn(4) { query.limit = Int.random(in: 1...8, using: &random) }
        if !random.oneIn(4) {
            query.partitions = PartitionSet(workload.keys.map { Partition(of: $0) })
        }
        grep(query, of: client, at: machine)
    }

    /// The state against which a grep that begins now is checked; nil unless it is at QUORUM.
    func quorumStart(of query: GrepQuery) -> QuorumGrepChecker.Start? {
        guard query.consistency == .quorum else { return nil }
        return .init(time: expiryCheckTime, committed: checker.committedVersions)
    }

    /// Checks all hits of a finished grep, and the keys that it did not find in the partitions that
    /// it reports as searched.
    func checkQuorumGrep(_ grep: ClientCall.Grep, _ summary: GrepSummary, _ call: Int) {
        guard let start = grep.quorumStart else { return }
        let (history, skew) = (checker.quorumGreps, checker.skew)
        var faults = grep.hits.compactMap { history.fault(of: $0, grep.query, start, skew: skew) }
        count(summary.coversAllPartitions ? "complete grep at QUORUM" : "incomplete grep at QUORUM")
        let (found, missing) = (Set(grep.hits.map(\.key)), PartitionSet(summary.missing))
        let last = summary.limitReached ? grep.hits.last?.key : nil
        for key in start.committed.keys.sorted()
        where !checker.allowsEviction && !found.contains(key) {
            guard !missing.contains(Partition(of: key)), last.map({ key < $0 }) ?? true,
                history.mustFind(key, grep.query, start, end: wall + skew)
            else { continue }
            faults.append("did not find \(key), whose matching write was acknowledged")
        }
        violations += faults.map { "grep \(call) at QUORUM \($0) (G5)" }
    }
}
