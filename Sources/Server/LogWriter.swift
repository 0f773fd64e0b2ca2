import Glibc
package import GrepvineDistCore
package import GrepvineNodeCore

/// Writes log events to a file descriptor, one per line, without blocking. If the reader falls
/// behind or the disk is full, lines are dropped and a later line reports how many.
///
/// A writer belongs to one thread. Several writers can share a descriptor without interleaving,
/// because each line is a single write of at most `PIPE_BUF` bytes.
package struct LogWriter: Sendable {
    /// The format of log lines.
    package enum Format: String, Sendable {
        case text
        /// One JSON object per line.
        case json
    }

    /// `PIPE_BUF`, in bytes. A longer write to a pipe is not atomic and could block.
    private static let maxLineLength = 4096

    private let descriptor: Int32
    private let format: Format
    private let minimum: GrepvineLogEvent.Level
    private let node: String
    private var dropped: Int64 = 0
    /// If set, receives the events instead of the descriptor.
    private var logger: GrepvineLogger?

    /// Creates a writer for `descriptor`. A nil `format` selects text on a terminal and JSON
    /// otherwise.
    package init(
        node: String, format: Format? = nil, minimum: GrepvineLogEvent.Level = .info,
        descriptor: Int32 = STDERR_FILENO
    ) {
        self.descriptor = descriptor
        self.format = format ?? (isatty(descriptor) == 1 ? .text : .json)
        self.minimum = minimum
        self.node = node
    }

    /// Creates a writer that passes events to `logger`, on the thread that logs them.
    package init(node: String, logger: GrepvineLogger) {
        self.init(node: node, format: .text, minimum: .debug)
        self.logger = logger
    }

    /// Returns whether events of this level are logged. Check this before building an expensive
    /// event.
    package func isEnabled(_ level: GrepvineLogEvent.Level) -> Bool {
        logger?.isEnabled(level) ?? (level >= minimum)
    }

    package mutating func write(_ event: LogEvent, at time: GrepvineTime) {
        guard isEnabled(event.level) else { return }
        if let logger {
            return logger.log(
                GrepvineLogEvent(
                    time: time, level: event.level, source: node, name: event.name,
                    fields: event.fields.map { ($0.name, $0.value.plain) }))
        }
        guard isWritable else {
            dropped += 1
            return
        }
        if dropped > 0 {
            let warning = LogEvent(.warning, "log-lines-dropped", ["count": .integer(dropped)])
            if emit(warning, at: time) { dropped = 0 }
        }
        if !emit(event, at: time) { dropped += 1 }
    }

    /// False also if the reader has gone. A write would then raise SIGPIPE, which ends an
    /// application that embeds the node and does not ignore that signal.
    private var isWritable: Bool {
        var entry = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
        return poll(&entry, 1, 0) == 1 && entry.revents == Int16(POLLOUT)
    }

    /// Returns whether the line was written.
    private func emit(_ event: LogEvent, at time: GrepvineTime) -> Bool {
        let text =
            switch format {
            case .text: LogLineFormatter.text(event, node: node, at: time)
            case .json:
                LogLineFormatter.json(event, node: node, at: time, limit: Self.maxLineLength - 1)
            }
        let line = Array(text.prefix(Self.maxLineLength - 1)) + [UInt8(ascii: "\n")]
        return line.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) } > 0
    }
}
