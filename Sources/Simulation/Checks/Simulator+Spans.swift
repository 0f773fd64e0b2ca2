import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication

/// Checks the spans of a run with `SimulationOptions.recordsSpans`.
extension Simulator {
    /// Makes a new process trace every request, without using the run's random numbers.
    func startTracing(_ machine: SimulatedMachine) {
        guard recordsSpans else { return }
        let seed = FastHash.fold(
            plan.seed ^ 0x9e37_79b9_7f4a_7c15,
            UInt64(machine.index) << 32 ^ UInt64(machine.boot) ^ 0xd1b5_4a32_d192_ed03)
        machine.process?.node.context.startTracing(seed: seed)
    }

    func collectSpans(of process: SimulatedProcess) {
        guard process.node.context.spans.finishedCount > 0 else { return }
        spans += process.node.context.spans.takeFinished().map { $0.finished(wallOffset: 0) }
    }

    /// Takes the open spans of a process that crashes too, so that their children have parents.
    func stopTracing(_ process: SimulatedProcess) {
        process.node.context.spans.endAll()
        collectSpans(of: process)
    }

    /// Checks that no span stays open in an idle cluster, and that each parent is in the trace.
    func checkSpans() {
        guard recordsSpans else { return }
        wait(until: "all spans to end", atMost: 70) { simulator in
            simulator.machines.allSatisfy { $0.process?.node.context.spans.openCount ?? 0 == 0 }
        }
        for process in machines.compactMap(\.process) { stopTracing(process) }
        var traces: [UInt64: UInt128] = [:]
        for span in spans {
            count("span \(span.name)")
            if let type = span.attributes["error.type"], case .string(let code) = type {
                count("span error \(code)")
            }
            if traces.updateValue(span.traceID, forKey: span.spanID) != nil {
                violations.append("the span \(span.name) was recorded twice")
            }
        }
        for span in spans {
            guard let parent = span.parentSpanID, traces[parent] != span.traceID else { continue }
            violations.append("the span \(span.name) has no parent in its trace")
        }
    }
}
