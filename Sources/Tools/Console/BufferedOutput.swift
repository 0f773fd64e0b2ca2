import Glibc
import GrepvineDistCore
import GrepvineTransport

/// A buffered output stream that writes to a file descriptor, or to memory in tests. It has a
/// single writer. On a terminal it escapes control characters; a pipe or file gets the exact bytes.
///
/// `@unchecked Sendable`: the buffer and the flags are only accessed under `lock`.
package final class BufferedOutput: @unchecked Sendable {
    package let isTerminal: Bool
    private let descriptor: Int32?
    private let lock = Lock()
    private var pending: [UInt8] = []
    private var hasFailed = false
    /// Whether the reader closed the pipe early (EPIPE), as `head` does. This is not an error.
    private var isPipeBroken = false

    private static let bufferSize = 64 << 10

    init(descriptor: Int32) {
        self.descriptor = descriptor
        isTerminal = isatty(descriptor) == 1
    }

    /// Creates an in-memory stream, whose contents are available as `written`.
    init(isTerminal: Bool) {
        descriptor = nil
        self.isTerminal = isTerminal
    }

    /// The bytes written to an in-memory stream.
    var written: [UInt8] { lock.withLock { pending } }

    /// Whether a write has failed, so that the caller can stop producing output.
    package var isClosed: Bool { lock.withLock { hasFailed } }

    /// Whether the stream is a pipe, socket or terminal whose other end has been closed.
    var hasLostReader: Bool {
        guard let descriptor else { return false }
        var entry = pollfd(fd: descriptor, events: 0, revents: 0)
        return poll(&entry, 1, 0) > 0 && entry.revents & Int16(POLLERR | POLLHUP) != 0
    }

    package func write(_ text: String) { write(bytes: text.utf8) }

    package func write(bytes: some Collection<UInt8>) {
        guard isTerminal else { return write(formatted: bytes) }
        var escaped: [UInt8] = []
        TerminalText.append(Array(bytes)[...], as: .lines, to: &escaped)
        write(formatted: escaped)
    }

    /// Returns a key or name for use within a line, in which a terminal shows no line break of it.
    package func inline(_ text: String) -> String { isTerminal ? TerminalText.line(text) : text }

    /// Writes bytes with the command's own control sequences. The caller escapes foreign text.
    func write(formatted bytes: some Collection<UInt8>) {
        lock.withLock {
            pending.append(contentsOf: bytes)
            if pending.count >= Self.bufferSize { drain() }
        }
    }

    /// Writes out the buffer. Returns false if output was lost to an error other than a broken
    /// pipe.
    package func flush() -> Bool {
        lock.withLock {
            drain()
            return !hasFailed || isPipeBroken
        }
    }

    private func drain() {
        guard let descriptor else { return }
        var sent = 0
        while sent < pending.count, !hasFailed {
            let count = pending.withUnsafeBytes {
                Glibc.write(descriptor, $0.baseAddress! + sent, $0.count - sent)
            }
            if count >= 0 {
                sent += count
            } else if errno == EAGAIN {
                var entry = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                _ = poll(&entry, 1, -1)
            } else if errno != EINTR {
                isPipeBroken = errno == EPIPE
                hasFailed = true
            }
        }
        pending.removeAll(keepingCapacity: true)
    }
}
