import GrepvineTransport

#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// Handles shutdown signals. The first SIGINT or SIGTERM starts a graceful shutdown, and a second
/// exits immediately. SIGHUP does the same when running on a terminal. Otherwise SIGHUP
/// conventionally means "reload"; a node has nothing to reload and ignores it, like SIGUSR1 and
/// SIGUSR2.
enum StopSignals {
    /// The self-pipe through which the signal handler passes each signal number as one byte.
    private static let (inlet, outlet): (Int32, Int32) = {
        var ends: [Int32] = [-1, -1]
        precondition(pipe(&ends) == 0, "cannot create the signal pipe: \(systemError)")
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        return (ends[1], ends[0])
    }()

    /// Installs the handlers; `stop` runs on a dedicated thread at the first signal. This works
    /// even if the parent process blocked or ignored the signals, as shells do with SIGINT for
    /// background jobs.
    static func watch(_ stop: @escaping @Sendable () -> Void) {
        let endsWithTerminal = isatty(STDERR_FILENO) == 1 && !isHangUpIgnored
        for other in [SIGUSR1, SIGUSR2] + (endsWithTerminal ? [] : [SIGHUP]) {
            signal(other, SIG_IGN)
        }
        let (inlet, outlet) = (inlet, outlet)
        precondition(inlet >= 0)
        let wanted = [SIGINT, SIGTERM] + (endsWithTerminal ? [SIGHUP] : [])
        for one in wanted {
            signal(one) { received in
                let reason = errno
                var byte = UInt8(truncatingIfNeeded: received)
                _ = write(StopSignals.inlet, &byte, 1)
                errno = reason
            }
        }
        _ = WorkerThread.detach("signals") {
            var signals = sigset_t()
            sigemptyset(&signals)
            for one in wanted { sigaddset(&signals, one) }
            pthread_sigmask(SIG_UNBLOCK, &signals, nil)
            _ = next(outlet)
            stop()
            _exit(128 + next(outlet))
        }
    }

    private static func next(_ outlet: Int32) -> Int32 {
        var byte: UInt8 = 0
        while read(outlet, &byte, 1) != 1 {}
        return Int32(byte)
    }

    /// Whether SIGHUP is currently ignored, as it is under `nohup`.
    private static var isHangUpIgnored: Bool {
        var action = sigaction()
        sigaction(SIGHUP, nil, &action)
        #if canImport(Darwin)
            let handler = action.__sigaction_u.__sa_handler
        #else
            let handler = action.__sigaction_handler.sa_handler
        #endif
        return unsafeBitCast(handler, to: Int.self) == unsafeBitCast(SIG_IGN, to: Int.self)
    }
}
