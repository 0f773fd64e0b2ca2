import CLinux
import Glibc
import Grepvine
import GrepvineDistCore

extension Command {
    package static let lock = Command(
        "lock", arguments: "NAME -- COMMAND [ARG…]", arity: 2...10_000,
        summary: "Run a command while holding a distributed lock.",
        details: [
            "The lock is a lease that is renewed while the command or any process that it has"
                + " started runs, and is then released; the exit code is the command's. SIGINT,"
                + " SIGTERM, SIGHUP and SIGQUIT are passed on to all these processes.",
            "If the lease cannot be renewed, for example because no majority of replicas is"
                + " reachable, they get SIGTERM with a fifth of --lease left, and SIGKILL with a"
                + " tenth. If `grepvine lock` is killed, so are they.",
            "GREPVINE_LEASE_TOKEN gives the command a fencing token, higher than that of"
                + " every earlier lease of this name. Systems that the command writes to can"
                + " reject lower tokens.",
            "Exit code 1 can also mean that the lock was not acquired within --wait, or was lost.",
        ]
    ) { invocation in
        let values = invocation.values
        let commandLine = invocation.arguments.dropFirst().map(\.bytes)
        let name = invocation.key
        let ttl = values[.lease]
        let wait = values[.lockWait]
        let console = invocation.console
        let job = LockedJob(ttl: ttl)
        let events: @Sendable (LeaseEvent) -> Void = { event in
            switch event {
            case .confirmed(let time): job.confirm(at: time)
            case .releaseFailed:
                console.warn("lease \(name) may not have been released; it ends when it expires")
            }
        }
        let description = "process \(getpid()) on \(console.hostName)"
        return try await invocation.cluster.use { client in
            do {
                return try await cancellingOnSignal {
                    try await client.holdLease(
                        name, ttl: ttl, acquireTimeout: wait, description: description,
                        events: events
                    ) { lease in
                        if let code = deferredSignalExitCode() { return code }
                        setenv("GREPVINE_LEASE_TOKEN", lease.token.description, 1)
                        return try await job.run(commandLine, on: console)
                    }
                }
            } catch let failure as GrepvineError
                where [.conflict, .leaseLost].contains(failure.code)
            {
                console.warn(failure.message)
                return .negative
            }
        }
    }
}

/// Runs `body`, and cancels it if a signal arrives before there is a child process to forward the
/// signal to. Exiting at once could leave a lease held that was just acquired.
private func cancellingOnSignal(
    _ body: @escaping @Sendable () async throws -> ExitCode
) async throws -> ExitCode {
    grepvine_defer_signals()
    return try await withThrowingTaskGroup(of: ExitCode.self) { group in
        group.addTask { try await body() }
        group.addTask {
            while true {
                if let code = deferredSignalExitCode() { return code }
                try await Task.sleep(for: .milliseconds(50))
            }
        }
        defer { group.cancelAll() }
        return try await group.next() ?? .negative
    }
}

/// Returns the exit code that shells use for the deferred signal, or nil if none has arrived.
private func deferredSignalExitCode() -> ExitCode? {
    let number = grepvine_deferred_signal()
    return number == 0 ? nil : ExitCode(rawValue: 128 + number)
}
