import Foundation
import Glibc
import Synchronization
import Testing

/// The nodes of the current test. Every wait fails as soon as one of them has failed.
final class CrashWatch: Sendable {
    @TaskLocal static var current: CrashWatch?

    private let nodes = Mutex<[pid_t: (name: String, log: String)]>([:])

    func add(_ pid: pid_t, name: String, log: String) { nodes.withLock { $0[pid] = (name, log) } }

    func remove(_ pid: pid_t) { nodes.withLock { $0[pid] = nil } }

    /// Throws if a signal has ended a node, or if one has exited with a status other than 0, which
    /// follows SIGTERM and `grepvine leave`. The process is not reaped.
    func check() throws(ProcessEnded) {
        for (pid, node) in nodes.withLock({ $0 }) {
            var info = siginfo_t()
            guard waitid(P_PID, id_t(pid), &info, WEXITED | WNOHANG | WNOWAIT) == 0 else {
                continue
            }
            let status = info._sifields._sigchld.si_status
            if info.si_code == CLD_KILLED || info.si_code == CLD_DUMPED {
                throw ProcessEnded(node.name, signal: status)
            }
            if info.si_code == CLD_EXITED, status != 0 {
                throw ProcessEnded(node.name, exitCode: status, log: node.log)
            }
        }
    }
}

/// The trait that gives each test of a suite its own `CrashWatch`.
struct CrashWatchTrait: SuiteTrait, TestTrait, TestScoping {
    var isRecursive: Bool { true }

    func provideScope(
        for test: Test, testCase: Test.Case?,
        performing function: @concurrent @Sendable () async throws -> Void
    ) async throws {
        try await CrashWatch.$current.withValue(CrashWatch()) { try await function() }
    }
}

/// The error that ends a wait at once, because a process that it depends on has ended.
struct ProcessEnded: Error, CustomStringConvertible {
    let description: String

    init(_ name: String, signal: Int32) {
        description = "\(name) was ended by signal \(signal)"
    }

    /// - Parameter log: The path of the process's output, whose last line the error quotes.
    init(_ name: String, exitCode: Int32, log: String) {
        let text = (try? String(contentsOfFile: log, encoding: .utf8)) ?? ""
        let lastLine = text.split(separator: "\n").last ?? "no output"
        description = "\(name) exited with status \(exitCode): \(lastLine)"
    }
}
