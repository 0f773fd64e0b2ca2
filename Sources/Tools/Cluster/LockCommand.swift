import CLinux
import Glibc
import Grepvine
import GrepvineDistCore
import GrepvineTransport

extension Command {
    package static let lock = Command(
        "lock", arguments: "NAME -- COMMAND [ARG…]", arity: 2...10_000,
        summary: "Run a command while holding a distributed lock.",
        details: [
            "The lock is a lease that is renewed while the command runs and released when"
                + " it exits; the exit code is the command's. If the lease cannot be renewed,"
                + " for example because no majority of replicas is reachable, the command is"
                + " sent SIGTERM with a fifth of --lease left.",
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
        return try await invocation.cluster.use { client in
            do {
                return try await cancellingOnSignal {
                    try await client.withLease(name, ttl: ttl, acquireTimeout: wait) { lease in
                        if let code = deferredSignalExitCode() { return code }
                        setenv("GREPVINE_LEASE_TOKEN", lease.token.description, 1)
                        return try await runChildProcess(commandLine)
                    }
                }
            } catch let failure as GrepvineError
                where [.conflict, .leaseLost].contains(failure.code)
            {
                invocation.console.warn(failure.message)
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

/// Runs a process that inherits this one's terminal, open files and environment, until it exits.
/// If the task is cancelled, sends SIGTERM and keeps waiting.
private func runChildProcess(_ commandLine: [[UInt8]]) async throws -> ExitCode {
    let arguments: [UnsafeMutablePointer<CChar>?] = commandLine.map { $0.withPath { strdup($0) } }
    let process = grepvine_spawn_process(arguments + [nil])
    for argument in arguments { free(argument) }
    guard process > 0 else {
        let name = String(decoding: commandLine[0], as: UTF8.self)
        throw CommandError("\(name): \(String(cString: strerror(Int32(-process))))")
    }
    return await withTaskCancellationHandler {
        await withCheckedContinuation { continuation in
            @Sendable func wait() {
                continuation.resume(returning: ExitCode(rawValue: grepvine_wait_process(process)))
            }
            if !WorkerThread.detach("child-process", body: wait) { wait() }
        }
    } onCancel: {
        kill(pid_t(process), SIGTERM)
    }
}
