import GrepvineNodeCore
import GrepvineSimulation

/// Searches for the seeds that a test needs.
enum SeedSearch {
    /// Returns the first `count` seeds whose plans have the given property.
    static func first(_ count: Int, where isSuitable: (SimulationPlan) -> Bool) -> [UInt64] {
        var seeds: [UInt64] = []
        for seed in 1...10_000 as ClosedRange<UInt64> where seeds.count < count {
            if isSuitable(SimulationPlan(seed: seed)) { seeds.append(seed) }
        }
        return seeds
    }

    /// Returns whether a planted bug causes a violation that `isExpected` accepts.
    ///
    /// A run takes seconds, so the search starts with the seed that is known to find the bug. Any
    /// change of the protocol alters the runs. The other seeds are then tried, and a note names the
    /// one to record.
    static func detects(
        _ bug: NodeConfiguration.PlantedBug, lastFoundAt known: UInt64,
        among seeds: some Sequence<UInt64>,
        where isExpected: (String) -> Bool = { _ in true }
    ) -> Bool {
        var options = SimulationOptions()
        options.plantedBug = bug
        let found = (seeds.filter { $0 == known } + seeds.filter { $0 != known }).first {
            Simulation.run(seed: $0, options: options).violations.contains(where: isExpected)
        }
        if let found, found != known { print("NOTE: seed \(found) now finds \(bug), not \(known)") }
        return found != nil
    }
}
