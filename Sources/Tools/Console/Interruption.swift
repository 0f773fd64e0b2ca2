import Synchronization

/// A flag that the first SIGINT or SIGTERM sets, so that a command can stop cleanly.
final class Interruption: Sendable {
    private let isRequested = Atomic(false)

    /// A function that returns whether the signal has arrived.
    var test: @Sendable () -> Bool { { self.isRequested.load(ordering: .relaxed) } }

    /// Makes the signals set the flag instead of ending the process.
    func install(on console: Console) {
        console.onInterrupt { self.isRequested.store(true, ordering: .relaxed) }
    }
}
