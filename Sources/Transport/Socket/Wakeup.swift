import CLinux
import Synchronization

/// Lets any thread wake a thread that is waiting in a `Poller`. Until the woken thread calls
/// `clear`, further signals cost one atomic exchange and no system call.
package final class Wakeup: Sendable {
    /// The descriptor to register with the poller for `.read`.
    package let descriptor: Int32
    private let isSignalled = Atomic(false)

    package init() throws(SocketError) {
        descriptor = try checked(grepvine_wakeup_create(), .wake)
    }

    deinit { grepvine_close(descriptor) }

    package func signal() {
        if isSignalled.exchange(true, ordering: .acquiringAndReleasing) { return }
        let code = grepvine_wakeup_signal(descriptor)
        precondition(code == 0, "eventfd write: error \(-code)")
    }

    /// Resets the signal. Call this immediately after waking and before checking for work: work
    /// posted later then signals again, so no wakeup is lost.
    package func clear() {
        let code = grepvine_wakeup_clear(descriptor)
        precondition(code == 0, "eventfd read: error \(-code)")
        isSignalled.store(false, ordering: .sequentiallyConsistent)
    }
}
