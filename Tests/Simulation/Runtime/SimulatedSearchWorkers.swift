import GrepvineDistCore
import GrepvineScan

/// Search workers on one thread, which run the jobs in a random order, each on a random worker.
final class SimulatedSearchWorkers: SearchWorkers {
    let count: Int
    let minBytes = 0
    var signal = SearchSignal.proceed
    private var random: SeededGenerator

    init(seed: UInt64) {
        count = 2 + Int(seed % 3)
        random = SeededGenerator(seed: seed ^ 21 << 56)
    }

    func run(jobs: Int, _ body: (_ job: Int, _ worker: Int) -> Void, whileWaiting: () -> Void) {
        for job in (0..<jobs).shuffled(using: &random) {
            body(job, Int.random(in: 0..<count, using: &random))
            if random.oneIn(4) { whileWaiting() }
        }
    }

    func yield(worker: Int) {}
}
