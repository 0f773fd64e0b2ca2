import GrepvineDistCore
import GrepvineGossip

/// Measures failure detection: the time from a crash to the first suspicion, to the first
/// declaration of death, and until all nodes know of it.
package struct CrashExperiment {
    package let nodes: Int
    package let crashes: Int
    private var suspected: [Duration] = []
    private var died: [Duration] = []
    private var disseminated: [Duration] = []
    /// Number of times that any node declared a live node dead.
    package private(set) var falsePositives = 0

    package init(nodes: Int, crashes: Int, seed: UInt64) {
        self.nodes = nodes
        self.crashes = crashes
        run(seed: seed)
    }

    /// Crashes and restarts one random node at a time, at random points in the probe interval.
    private mutating func run(seed: UInt64) {
        let cluster = GossipSimulator(nodes, configuration: .lan, seed: seed, hasStreams: true)
        var random = SeededGenerator(seed: seed ^ 0x5eed)
        cluster.startFormed()
        cluster.run(for: .seconds(5))
        for _ in 0..<crashes {
            crash(Int.random(in: 0..<nodes, using: &random), cluster)
            cluster.run(for: .milliseconds(Int64.random(in: 2000...3000, using: &random)))
        }
    }

    private mutating func crash(_ victim: Int, _ cluster: GossipSimulator) {
        let start = cluster.now
        var first: Int64?
        var dead: Int64?
        var falseDeaths = 0
        var uninformed = nodes - 1
        cluster.onChange = { [unowned cluster] _, event in
            guard event.member.id == GossipSimulator.id(victim) else {
                if event.kind == .died { falseDeaths += 1 }
                return
            }
            switch event.kind {
            case .suspected: first = first ?? cluster.now
            case .died:
                dead = dead ?? cluster.now
                uninformed -= 1
            default: break
            }
        }
        cluster.crash(victim)
        let time = cluster.run(atMost: .seconds(180)) { uninformed <= 0 }
        falsePositives += falseDeaths
        cluster.onChange = { _, _ in }
        if let first, let dead, let time {
            suspected.append(.nanoseconds(first - start))
            died.append(.nanoseconds(dead - start))
            disseminated.append(time)
        }
        cluster.start(victim, seeds: [(victim + 1) % nodes])
        _ = cluster.run(atMost: .seconds(60)) { cluster.haveConverged(Array(0..<nodes)) }
    }

    /// Whether every crash was detected by all nodes.
    package var isComplete: Bool { disseminated.count == crashes }

    /// The longest time until all nodes knew of a crash; nil if some crash was not detected by all
    /// nodes.
    package var slowest: Duration? { isComplete ? Percentiles(disseminated).max : nil }

    /// Expected time from a crash to the first suspicion: e/(e − 1) probe intervals until some node
    /// probes the crashed one (SWIM), plus one interval for the probe to fail.
    private var expectedFirst: Duration {
        let interval = GossipConfiguration.lan.probeInterval
        return interval * 1.582 + interval
    }

    /// Expected time until all nodes know of a crash: the time to the first suspicion, plus the
    /// minimum suspicion timeout, plus the gossip rounds for dissemination. SWIM's worst case of 2n
    /// − 1 probe intervals for a single prober is too loose to be useful.
    private var bound: Duration {
        let lan = GossipConfiguration.lan
        let rounds =
            lan.retransmitLimit(members: nodes) / GossipConfiguration.retransmitMultiplier * 4
        return expectedFirst + lan.minSuspicionTimeout(members: nodes) + lan.gossipInterval * rounds
    }

    package func row() -> [String] {
        [
            ["\(nodes)", "\(disseminated.count)"], Percentiles(suspected).cells,
            Percentiles(died).cells,
            Percentiles(disseminated).cells,
            [expectedFirst.cell, bound.cell, "\(falsePositives)"],
        ].flatMap { $0 }
    }

    package static func table(_ experiments: [CrashExperiment]) -> String {
        let header = [
            "nodes", "crashes", "suspected p50", "p99", "max", "dead p50", "p99", "max",
            "all know p50", "p99", "max", "expected first", "expected last", "false positives",
        ]
        return TextTable.text([header] + experiments.map { $0.row() })
    }
}
