import Glibc
import GrepvineTransport

/// The poller's refusal of a new connection.
struct WatchShortage: Error, CustomStringConvertible {
    let cause: SocketError

    var description: String {
        // The system's text for ENOSPC blames a disk.
        let reason =
            cause.code == ENOSPC
            ? "the limit on epoll entries (fs.epoll.max_user_watches) is reached" : cause.reason
        return "cannot watch another connection: \(reason)"
    }
}

extension SocketError {
    /// Whether the system lacks descriptors or memory, which says nothing about the other end.
    var isShortage: Bool { isOutOfDescriptors || code == ENOBUFS || code == ENOMEM }
}
