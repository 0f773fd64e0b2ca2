import CPOSIX
import Synchronization

/// Lets any thread wake a thread that is waiting in a `Poller`. Until the woken thread calls
/// `clear`, further signals cost one atomic exchange and no system call.
package final class Wakeup: Sendable {
    /// The descriptor to register with the poller for `.read`.
    package var descriptor: Int32 { ends.reader }
    private let ends: grepvine_wakeup
    private let isSignalled = Atomic(false)

    package init() throws(SocketError) {
        var ends = grepvine_wakeup()
        _ = try checked(grepvine_wakeup_create(&ends), .wake)
        self.ends = ends
    }

    deinit { grepvine_wakeup_destroy(ends) }

    package func signal() {
        if isSignalled.exchange(true, ordering: .acquiringAndReleasing) { return }
        let code = grepvine_wakeup_signal(ends)
        precondition(code == 0, "wakeup write: error \(-code)")
    }

    /// Resets the signal. Call this immediately after waking and before checking for work: work
    /// posted later then signals again, so no wakeup is lost.
    package func clear() {
        let code = grepvine_wakeup_clear(ends)
        precondition(code == 0, "wakeup read: error \(-code)")
        isSignalled.store(false, ordering: .sequentiallyConsistent)
    }
}
