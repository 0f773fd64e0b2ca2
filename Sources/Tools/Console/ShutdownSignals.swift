import Glibc
import GrepvineTransport

/// Handles shutdown signals. The first SIGINT or SIGTERM starts a graceful shutdown, and a second
/// exits immediately. SIGHUP does the same when running on a terminal, and otherwise requests a
/// reload. SIGUSR1 and SIGUSR2 are ignored.
package enum ShutdownSignals {
    /// The self-pipe through which the signal handler passes each signal number as one byte.
    private static let (writeEnd, readEnd): (Int32, Int32) = {
        var ends: [Int32] = [-1, -1]
        precondition(pipe(&ends) == 0, "cannot create the signal pipe: \(systemError)")
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        return (ends[1], ends[0])
    }()

    /// Installs the handlers. The closures run on a dedicated thread, `stop` at the first signal.
    /// This works even if the parent process blocked or ignored the signals, as shells do with
    /// SIGINT for background jobs.
    package static func install(
        reload: (@Sendable () -> Void)? = nil, stop: @escaping @Sendable () -> Void
    ) {
        let stopsOnHangUp = isatty(STDERR_FILENO) == 1 && !isHangUpIgnored
        let handled = [SIGINT, SIGTERM] + (stopsOnHangUp || reload != nil ? [SIGHUP] : [])
        for other in [SIGUSR1, SIGUSR2, SIGHUP] where !handled.contains(other) {
            signal(other, SIG_IGN)
        }
        let writeEnd = writeEnd
        let readEnd = readEnd
        precondition(writeEnd >= 0)
        for number in handled {
            signal(number) { received in
                let savedErrno = errno
                var byte = UInt8(truncatingIfNeeded: received)
                _ = write(ShutdownSignals.writeEnd, &byte, 1)
                errno = savedErrno
            }
        }
        let isStarted = WorkerThread.detach("signals") {
            var signals = sigset_t()
            sigemptyset(&signals)
            for number in handled { sigaddset(&signals, number) }
            pthread_sigmask(SIG_UNBLOCK, &signals, nil)
            var isStopping = false
            while true {
                var byte: UInt8 = 0
                while read(readEnd, &byte, 1) != 1 {}
                let number = Int32(byte)
                if number == SIGHUP, !stopsOnHangUp {
                    reload?()
                } else if isStopping {
                    _exit(128 + number)
                } else {
                    isStopping = true
                    stop()
                }
            }
        }
        // Nothing would read the pipe, so the signals must end the process themselves.
        if !isStarted { for number in handled { signal(number, SIG_DFL) } }
    }

    /// Whether SIGHUP is currently ignored, as it is under `nohup`.
    private static var isHangUpIgnored: Bool {
        var action = sigaction()
        sigaction(SIGHUP, nil, &action)
        let handler = action.__sigaction_handler.sa_handler
        return unsafeBitCast(handler, to: Int.self) == unsafeBitCast(SIG_IGN, to: Int.self)
    }
}
