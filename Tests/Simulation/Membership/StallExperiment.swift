import GrepvineDistCore
package import GrepvineGossip

/// Reproduces the Lifeguard paper's experiment: some nodes stall repeatedly and simultaneously
/// while the others stay healthy. Declaring a healthy node dead is a false positive.
package struct StallExperiment {
    /// A named combination of Lifeguard features.
    package struct Variant: Sendable {
        package let name: String
        package let lifeguard: LifeguardFeatures

        package static let all = [
            Variant(name: "off (SWIM)", lifeguard: []),
            Variant(name: "probe", lifeguard: .probe),
            Variant(name: "suspicion", lifeguard: .suspicion),
            Variant(name: "buddy", lifeguard: .buddy),
            Variant(name: "on (all three)", lifeguard: .all),
        ]
    }

    /// The duration of each stall and of the pause between stalls.
    package struct StallPattern: Sendable {
        package let stall: Duration
        package let pause: Duration

        package static let all: [StallPattern] = [128, 512, 2048, 8192, 32768].flatMap { stall in
            [1, 64, 512, 4096, 16384].map { pause in
                StallPattern(stall: .milliseconds(stall), pause: .milliseconds(pause))
            }
        }
    }

    /// Counts from one or more runs of the experiment.
    package struct Outcome: Sendable {
        /// Number of times that any node declared a healthy node dead. The next field counts only
        /// declarations by healthy nodes.
        package var falsePositives = 0
        package var falsePositivesAtHealthy = 0
        /// Number of times that a healthy node declared a stalling node dead.
        package var stalledDeclaredDead = 0
        package var packets = 0

        package init() {}

        package static func += (sum: inout Outcome, other: Outcome) {
            sum.falsePositives += other.falsePositives
            sum.falsePositivesAtHealthy += other.falsePositivesAtHealthy
            sum.stalledDeclaredDead += other.stalledDeclaredDead
            sum.packets += other.packets
        }
    }

    package static func run(
        nodes: Int, stalling: Int, pattern: StallPattern, lifeguard: LifeguardFeatures,
        length: Duration = .seconds(120), seed: UInt64
    ) -> Outcome {
        var configuration = GossipConfiguration.lan
        configuration.lifeguard = lifeguard
        let cluster = GossipSimulator(nodes, configuration: configuration, seed: seed)
        cluster.startFormed()
        cluster.run(for: .seconds(15))
        var outcome = Outcome()
        cluster.onChange = { observer, event in
            guard event.kind == .died else { return }
            if GossipSimulator.index(of: event.member.id) < stalling {
                if observer >= stalling { outcome.stalledDeclaredDead += 1 }
            } else {
                outcome.falsePositives += 1
                if observer >= stalling { outcome.falsePositivesAtHealthy += 1 }
            }
        }
        let end = cluster.now + length.wholeNanoseconds
        while cluster.now < end {
            for index in 0..<stalling { cluster.stall(index) }
            cluster.run(for: pattern.stall)
            for index in 0..<stalling { cluster.resume(index) }
            cluster.run(for: pattern.pause)
        }
        outcome.packets = cluster.nodes.reduce(0) { $0 + ($1?.statistics.sent.total.packets ?? 0) }
        return outcome
    }

    package static func table(
        _ rows: [(variant: Variant, stalling: Int, outcome: Outcome)], runs: Int
    ) -> String {
        let header = [
            "Lifeguard", "stalling", "runs", "false positives (healthy)", "false positives (all)",
            "stalling declared dead", "packets",
        ]
        return TextTable.text(
            [header]
                + rows.map {
                    [
                        $0.variant.name, "\($0.stalling)", "\(runs)",
                        "\($0.outcome.falsePositivesAtHealthy)",
                        "\($0.outcome.falsePositives)", "\($0.outcome.stalledDeclaredDead)",
                        "\($0.outcome.packets)",
                    ]
                })
    }
}
