import Testing

@testable import GrepvineSimulation

extension Simulator {
    /// Creates a simulator in which a broken invariant fails the current test, even one that never
    /// looks at `violations`.
    convenience init(_ plan: SimulationPlan, options: SimulationOptions) {
        self.init(plan, options: options) { Issue.record("\($0)") }
    }
}
