import GrepvineDistCore
import GrepvineNodeCore
import Testing

@testable import GrepvineServer

@Suite("The turns of the event loop")
struct TurnMonitorTests {
    /// Runs a turn whose phases take these numbers of milliseconds.
    private static func turn(
        _ phases: KeyValuePairs<TurnMonitor.Phase, Int64>, _ monitor: inout TurnMonitor
    ) -> TurnMonitor.SlowTurn? {
        var time: Int64 = 0
        monitor.begin(at: Instant(nanoseconds: time), coarseTime: time)
        for (phase, milliseconds) in phases {
            time += milliseconds * 1_000_000
            monitor.finish(phase, coarseTime: time)
        }
        return monitor.end(at: Instant(nanoseconds: time))
    }

    @Test("a turn above 100 ms is reported with its slowest phase")
    func slowTurns() {
        var monitor = TurnMonitor()
        #expect(Self.turn([.input: 1, .commands: 99], &monitor) == nil)
        let expected = TurnMonitor.SlowTurn(
            duration: .milliseconds(130), slowestPhase: .timers, phaseDuration: .milliseconds(70))
        #expect(Self.turn([.input: 20, .timers: 70, .output: 40], &monitor) == expected)
    }

    @Test("the longest turn is remembered for a minute")
    func longestTurn() {
        var monitor = TurnMonitor()
        _ = Self.turn([.commands: 30], &monitor)
        let longest = (0..<61).map { _ in
            _ = Self.turn([.commands: 2], &monitor)
            return monitor.finishSecond()
        }
        #expect(longest == Array(repeating: .milliseconds(30), count: 60) + [.milliseconds(2)])
    }

    @Test("effects and events stay small, because each is copied several times")
    func sizes() {
        #expect(MemoryLayout<NodeEffect>.size <= 128 && MemoryLayout<ComponentEvent>.size <= 64)
    }
}
