import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineTransport

/// Measures the bytes that anti-entropy sends between two replicas to find and repair their
/// differences, by Merkle tree comparison (rule A1) and set reconciliation (rule A2).
package final class ReconciliationExperiment {
    /// The cost of repairing a given number of differences.
    package struct Row: Sendable {
        package let differences: Int
        /// Number of reconciliation exchanges, each covering several partitions.
        package let exchanges: Int
        /// Bytes of Merkle tree hashes sent. `sketchBytes` counts the set reconciliation traffic:
        /// IBLT sketches and full lists of a partition's entries.
        package let digestBytes: Int
        package let sketchBytes: Int
        package let recordBytes: Int
        /// Time from the last write that made the replicas differ until they were in sync again.
        package let time: Duration
        /// Whether the replicas converged.
        package let isComplete: Bool
    }

    private let simulator: Simulator
    private var random: SeededGenerator
    private var written = 0

    /// Creates two replicas that hold the same `entries` records.
    package init(entries: Int, seed: UInt64) {
        simulator = Simulator(.scripted(nodes: 2), options: SimulationOptions()) { fatalError($0) }
        random = SeededGenerator(seed: seed)
        for machine in simulator.machines { simulator.start(machine.index) }
        advance(.seconds(3))
        for _ in 0..<entries {
            let body = nextWrite()
            for machine in 0..<2 { write(body, at: machine) }
        }
        _ = runUntilInSync()
    }

    /// Measures one row of the result table: writes each of `differences` new records to one random
    /// replica, and runs anti-entropy until both are in sync. The records stay, so the data set
    /// grows with each call.
    package func row(differences: Int) -> Row {
        let before = metrics
        for _ in 0..<differences { write(nextWrite(), at: Int.random(in: 0..<2, using: &random)) }
        let (isComplete, time) = runUntilInSync()
        func increase(_ counter: (AntiEntropyMetrics) -> UInt64) -> Int {
            zip(before, metrics).reduce(0) { $0 + Int(counter($1.1) - counter($1.0)) }
        }
        return Row(
            differences: differences, exchanges: increase(\.exchanges),
            digestBytes: increase(\.comparedBytes), sketchBytes: increase(\.sketchedBytes),
            recordBytes: increase(\.sentBytes), time: time, isComplete: isComplete)
    }

    private func advance(_ time: Duration) {
        simulator.run(until: simulator.now + time.wholeNanoseconds)
    }

    /// Returns the body of a `writeBatch` with a new record, whose request ID is not in use.
    private func nextWrite() -> [UInt8] {
        written += 1
        let clock = HybridTimestamp(simulator.wall)
        let record = Record(
            key: GrepvineKey("entry:\(written)"),
            version: GrepvineVersion(clock: clock, origin: UInt64(written)),
            value: Array("value \(random.next())".utf8))
        let noTerms: UInt8 = 0
        return UInt64.zero.wireBytes + [noTerms] + record.encoded()
    }

    /// Delivers a write to one replica in the name of the other, which ignores the reply.
    private func write(_ body: [UInt8], at machine: Int) {
        guard let sender = simulator.machines[1 - machine].process?.node else {
            fatalError("both replicas run")
        }
        let header = FrameHeader(
            kind: PeerMessageKind.writeBatch.rawValue, requestID: 0, epoch: sender.context.epoch)
        simulator.drive(machine) { node, now in
            body.withUnsafeBytes {
                node.handle(.frame(header, body: $0, from: sender.context.id), at: now)
            }
        }
    }

    /// Runs until the replicas are in sync, for at most ten virtual minutes. Returns whether they
    /// converged and the elapsed time.
    private func runUntilInSync() -> (Bool, Duration) {
        for step in 0...12_000 {
            if simulator.replicaDivergence() == nil { return (true, .milliseconds(50 * step)) }
            advance(.milliseconds(50))
        }
        return (false, .seconds(600))
    }

    private var metrics: [AntiEntropyMetrics] {
        simulator.machines.compactMap { $0.process?.node.metrics.antiEntropy }
    }

    package static func table(_ rows: [Row]) -> String {
        let header = [
            "differences", "exchanges", "digest bytes", "sketch bytes", "both", "per difference",
            "record bytes", "seconds",
        ]
        return TextTable.text(
            [header]
                + rows.map { row in
                    let both = row.digestBytes + row.sketchBytes
                    return [
                        "\(row.differences)", "\(row.exchanges)", "\(row.digestBytes)",
                        "\(row.sketchBytes)", "\(both)", "\(both / max(1, row.differences))",
                        "\(row.recordBytes)", row.isComplete ? row.time.cell : "never",
                    ]
                })
    }
}
