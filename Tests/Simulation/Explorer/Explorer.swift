package import GrepvineNodeCore

/// A guarantee that a run has broken.
package struct Violation: Sendable, CustomStringConvertible {
    package enum Kind: String, Sendable {
        case history = "no order of the operations explains their replies"
        case extraReply = "a request got a second reply"
        case stuck = "the cluster did not become quiet"
        case failure = "an operation failed without a fault"
        case delay = "operations were slow without a fault"
        case rewrite = "a version changed without a write"
        case invariant = "an assertion failed"
    }

    package let kind: Kind
    let detail: String

    package var description: String { kind.rawValue + (detail.isEmpty ? "" : ": " + detail) }
}

/// The result of one run of the explorer.
package struct ExplorationReport: Sendable {
    /// The steps that were taken.
    package let schedule: Schedule
    package let violation: Violation?
    /// The first assertion that failed. It is the `violation` unless a bug was planted.
    package let brokenInvariant: BrokenInvariant?
    package let reached: Set<SpecialCase>
    /// The schedule's lines, with the replies and versions as comments. Empty unless requested.
    package let transcript: [String]
}

/// The simulator's small mode: about ten operations on two keys, in which a scheduler chooses every
/// delivery, loss, timer and crash (docs/design/atomic-commands.md).
package struct Explorer: Sendable {
    package var plantedBug: NodeConfiguration.PlantedBug?
    private var kinds = ClientOperation.Kind.allCases

    package static let operationNames = ClientOperation.Kind.allCases.map(\.rawValue)

    package init() {}

    /// Limits random runs to these operations. Returns false if a name is unknown or none is given.
    package mutating func select(operations names: [String]) -> Bool {
        kinds = names.compactMap(ClientOperation.Kind.init)
        return !kinds.isEmpty && kinds.count == names.count
    }

    package func run(seed: UInt64) -> ExplorationReport {
        var scheduler = RandomScheduler(seed: seed, kinds: kinds)
        return run("seed \(seed)", scheduler.settings, keepsTranscript: false) {
            scheduler.next(in: $0)
        }
    }

    package func replay(_ schedule: Schedule, keepsTranscript: Bool = false) -> ExplorationReport {
        var steps = schedule.steps.makeIterator()
        return run("replay", schedule, keepsTranscript: keepsTranscript) { _ in steps.next() }
    }

    private func run(
        _ name: String, _ settings: Schedule, keepsTranscript: Bool,
        nextStep: (ScheduleRun) -> Schedule.Step?
    ) -> ExplorationReport {
        let invariants = InvariantMonitor(run: name, hasPlantedBug: plantedBug != nil)
        return invariants.observing {
            let run = ScheduleRun(
                settings, plantedBug: plantedBug, invariants, keepsTranscript: keepsTranscript)
            while !invariants.hasEndedRun, let step = nextStep(run) { run.take(step) }
            return run.finish()
        }
    }

    /// Removes steps and options from a failed run for as long as it breaks the same guarantee.
    /// Returns the report of the result, with its transcript.
    package func shrink(_ failed: ExplorationReport) -> ExplorationReport {
        var best: Schedule = failed.schedule
        var previous: Schedule? = nil
        func attempt(_ change: (inout Schedule) -> Void) {
            var candidate = best
            change(&candidate)
            guard candidate != best else { return }
            let report = replay(candidate)
            if report.violation?.kind == failed.violation?.kind { best = report.schedule }
        }
        while best != previous {
            previous = best
            for index in best.calm.indices.reversed() { attempt { $0.calm.remove(at: index) } }
            for option in Schedule.Option.allCases { attempt { $0.options.remove(option) } }
            for length in [64, 16, 4, 2, 1] {
                for start in stride(from: 0, to: best.steps.count, by: (length + 1) / 2).reversed()
                {
                    let range = start..<start + length
                    attempt { $0.steps.removeSubrange(range.clamped(to: $0.steps.indices)) }
                    guard length > 1, range.upperBound <= best.steps.count else { continue }
                    attempt { $0.steps.replaceSubrange(range, with: [.settle]) }
                }
            }
        }
        return replay(best, keepsTranscript: true)
    }
}
