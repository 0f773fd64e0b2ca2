import Glibc

/// A call whose time is measured, one call at a time.
struct TimedCall {
    private static let rounds = 101

    let name: String
    /// The number of calls between two readings of the clock.
    let callsPerRound: Int
    /// Whether the time is the CPU time of the whole process, and not the wall time.
    var measuresCPU = false
    /// The number of operations in one call. The reported time is that of one operation.
    var operations = 1
    let call: (_ key: String) async throws -> Void

    /// Runs the calls in alternating rounds, and reports the time of each in its median round.
    static func compare(_ calls: TimedCall...) async throws {
        var times = calls.map { _ in [Duration]() }
        for round in 0..<rounds {
            for (index, call) in calls.enumerated() {
                times[index].append(try await call.meanTime(in: round))
            }
        }
        for (call, times) in zip(calls, times) {
            LibraryBench.report(call.name, times.sorted()[rounds / 2])
        }
    }

    private func meanTime(in round: Int) async throws -> Duration {
        let keys = LibraryBench.keys
        let start = ContinuousClock.now
        let startCPU = clock()
        for number in round * callsPerRound..<(round + 1) * callsPerRound {
            try await call(keys[number % keys.count])
        }
        let time = measuresCPU ? .microseconds(clock() - startCPU) : start.duration(to: .now)
        return time / (callsPerRound * operations)
    }
}
