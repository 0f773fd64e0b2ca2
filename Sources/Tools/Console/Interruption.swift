import Synchronization

/// A flag that the first SIGINT or SIGTERM sets, so that a command can stop cleanly.
package final class Interruption: Sendable {
    private let isRequested = Atomic(false)
    private let isInstalled = Atomic(false)

    package init() {}

    package func set() { isRequested.store(true, ordering: .relaxed) }

    /// A function that returns whether the signal has arrived.
    package var test: @Sendable () -> Bool { { self.isRequested.load(ordering: .relaxed) } }

    /// Makes the signals set the flag instead of ending the process. Further calls do nothing.
    func install(on console: Console) {
        guard !isInstalled.exchange(true, ordering: .relaxed) else { return }
        console.onInterrupt { self.set() }
    }
}
