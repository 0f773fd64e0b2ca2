import GrepvineDistCore
import GrepvineGossip

/// Measures how long the membership protocol takes to converge after partitions and restarts.
package enum MembershipConvergenceExperiment {
    /// Partitions the cluster into halves for `time`, heals it, and returns the time until all
    /// nodes have the same view, or nil after 30 s. TCP streams are disabled, so only probes of
    /// dead members can merge the halves (rule S3).
    package static func partition(
        nodes: Int, lasting time: Duration, seed: UInt64
    ) -> Duration? {
        let cluster = GossipSimulator(nodes, configuration: .lan, seed: seed, hasStreams: false)
        cluster.delay = 100_000...20_000_000
        cluster.loss = 0.01
        cluster.startFormed()
        cluster.retainAllMembers()
        cluster.run(for: .seconds(10))
        var random = SeededGenerator(seed: seed ^ 0x9a17)
        let order = Array(0..<nodes).shuffled(using: &random)
        var groups = Array(repeating: 0, count: nodes)
        for index in order.prefix(nodes / 2) { groups[index] = 1 }
        cluster.setPartitionGroups(groups)
        cluster.run(for: time)
        let halves = [0, 1].map { half in (0..<nodes).filter { groups[$0] == half } }
        // Each half must have declared the other dead, or the experiment tests nothing.
        guard
            halves.allSatisfy({ half in
                half.allSatisfy { cluster.nodes[$0]?.liveCount == half.count }
            })
        else { return nil }
        cluster.setPartitionGroups(Array(repeating: 0, count: nodes))
        return cluster.run(atMost: .seconds(30)) { cluster.haveConverged(Array(0..<nodes)) }
    }

    /// Kills all nodes at once and restarts all but one with their persisted topology. Returns the
    /// time until all agree on the membership, with neither the absent node nor any pre-crash
    /// instance listed as alive. Returns nil if that takes more than a minute or the agreement does
    /// not last.
    package static func massRestart(nodes: Int, seed: UInt64) -> Duration? {
        let cluster = GossipSimulator(nodes, configuration: .lan, seed: seed, hasStreams: false)
        cluster.loss = 0.02
        cluster.startFormed()
        cluster.retainAllMembers()
        cluster.run(for: .seconds(5))
        // Long network delays keep messages sent before the crash in flight after the restart.
        cluster.delay = 100_000...5_000_000_000
        cluster.run(for: .seconds(5))
        for index in 0..<nodes { cluster.crash(index) }
        cluster.delay = 100_000...20_000_000
        var random = SeededGenerator(seed: seed ^ 0x4e57)
        let absent = Int.random(in: 0..<nodes, using: &random)
        let present = (0..<nodes).filter { $0 != absent }
        for index in present.shuffled(using: &random) {
            cluster.start(index, seeds: [], remembering: cluster.topology())
            cluster.run(for: .milliseconds(Int64.random(in: 0...200, using: &random)))
        }
        cluster.retainAllMembers()
        let time = cluster.run(atMost: .seconds(60)) { cluster.haveConverged(present) }
        cluster.run(for: .seconds(30))
        let isClean =
            cluster.haveConverged(present)
            && present.allSatisfy { index in
                cluster.nodes[index]?.members.allSatisfy {
                    $0.liveness != .alive || $0.bootEpoch == 2
                } == true
            }
        return isClean ? time : nil
    }

    /// Starts two halves of a cluster on opposite sides of a partition, so that they have had no
    /// contact since booting. Returns the time from healing the partition until all nodes have the
    /// same view, or nil after 30 s.
    package static func bootedApart(nodes: Int, seed: UInt64) -> Duration? {
        let cluster = GossipSimulator(nodes, configuration: .lan, seed: seed, hasStreams: false)
        cluster.groups = (0..<nodes).map { $0 * 2 / nodes }
        for index in 0..<nodes { cluster.start(index, remembering: cluster.topology()) }
        cluster.retainAllMembers()
        cluster.run(for: .seconds(120))
        cluster.setPartitionGroups(Array(repeating: 0, count: nodes))
        return cluster.run(atMost: .seconds(30)) { cluster.haveConverged(Array(0..<nodes)) }
    }

    package static func summary(_ times: [Duration], failed: [UInt64]) -> String {
        let header = ["seeds", "passed", "converged after p50", "p99", "max"]
        let row = ["\(times.count + failed.count)", "\(times.count)"] + Percentiles(times).cells
        let seeds =
            failed.isEmpty ? "" : "failed: \(failed.map(String.init).joined(separator: " "))\n"
        return TextTable.text([header, row]) + seeds
    }
}
