import CLinux
import Glibc
import GrepvineDistCore
import GrepvineTransport

/// The command of `grepvine lock` with all its descendants. A supervisor process ends them before
/// the lease expires, even if this process is stopped or killed (docs/design/client.md).
final class LockedJob: @unchecked Sendable {
    // Sendable: `handle` and `confirmedAt` are accessed only under `lock`.
    private let lock = Lock()
    private var handle: OpaquePointer?
    private var confirmedAt = Instant.start
    private let ttl: Duration

    /// The longest time from SIGTERM to SIGKILL after a renewal was refused. Another client may
    /// already have a lease that was flushed.
    private static let maxGracePeriod = Duration.seconds(10)

    init(ttl: Duration) { self.ttl = ttl }

    deinit { if let handle { grepvine_job_destroy(handle) } }

    private var stopAt: Instant { confirmedAt + ttl * 4 / 5 }
    private var killAt: Instant { confirmedAt + ttl * 9 / 10 }

    /// Records that the lease lasts for its TTL from `time`.
    func confirm(at time: Instant) {
        lock.withLock {
            confirmedAt = time
            if let handle {
                grepvine_job_set_deadlines(handle, stopAt.nanoseconds, killAt.nanoseconds)
            }
        }
    }

    /// Runs the command with this process's terminal, open files and environment, and returns its
    /// exit code once all its descendants have ended. Cancellation ends them.
    func run(_ commandLine: [[UInt8]], on console: Console) async throws -> ExitCode {
        let name = String(decoding: commandLine[0], as: UTF8.self)
        func failure(_ number: Int32) -> CommandError {
            CommandError("\(name): \(String(cString: strerror(number)))")
        }
        let status = start(commandLine)
        try require(status != -ENOTSUP, "cannot supervise \(name), because /proc is not mounted")
        guard status == 0 else { throw failure(-status) }
        while true {
            let event = await withTaskCancellationHandler {
                await nextEvent()
            } onCancel: {
                self.stop()
            }
            switch event.kind {
            case grepvine_job_lingers:
                console.warn("\(name) has exited; the lock is held until its other processes end")
            case grepvine_job_exited: return ExitCode(rawValue: event.number)
            case grepvine_job_failed: throw failure(event.number)
            case grepvine_job_stopped:
                throw CommandError(
                    "\(name) was stopped, because its lease was not renewed in time", .negative)
            default: throw CommandError("\(name) was killed, because its supervisor had ended")
            }
        }
    }

    /// Returns 0 or -errno.
    private func start(_ commandLine: [[UInt8]]) -> Int32 {
        let words: [UnsafeMutablePointer<CChar>?] = commandLine.map { $0.withPath { strdup($0) } }
        defer { for word in words { free(word) } }
        return lock.withLock {
            grepvine_job_start(words + [nil], stopAt.nanoseconds, killAt.nanoseconds, &handle)
        }
    }

    private func stop() {
        lock.withLock {
            let now = SystemClock.instant()
            let end = min(killAt, now + min(ttl / 10, Self.maxGracePeriod))
            if let handle { grepvine_job_set_deadlines(handle, now.nanoseconds, end.nanoseconds) }
        }
    }

    private func nextEvent() async -> grepvine_job_event {
        await withCheckedContinuation { continuation in
            @Sendable func wait() {
                let job = self.lock.withLock { self.handle }
                continuation.resume(returning: grepvine_job_next_event(job))
            }
            if !WorkerThread.detach("child-process", body: wait) { wait() }
        }
    }
}
