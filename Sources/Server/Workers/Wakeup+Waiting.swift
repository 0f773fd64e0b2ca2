import Glibc
import GrepvineDistCore
package import GrepvineTransport

extension Wakeup {
    /// Blocks until the wakeup is signalled, `timeout` has passed or the process handles a signal.
    /// Returns whether the wakeup was signalled, and clears it. A nil timeout is no limit.
    @discardableResult
    package func wait(for timeout: Duration?) -> Bool {
        let milliseconds = timeout.map { max(0, $0.wholeMilliseconds + 1) }
        var entry = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        guard poll(&entry, 1, Int32(clamping: milliseconds ?? -1)) > 0 else { return false }
        clear()
        return true
    }
}
