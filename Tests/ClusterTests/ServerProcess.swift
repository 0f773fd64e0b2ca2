import Foundation
import Glibc
import TestSupport

/// A child process, `grepvine` by default, whose output goes to a file. The process is killed on
/// deinit.
final class ServerProcess {
    let pid: pid_t
    private let log: String
    private var status: Int32? {
        didSet { stopWatching() }
    }
    private var crashWatch: CrashWatch?

    static let binary = ChildProcessStream.binary

    /// - Parameter environment: Variables to add to this process's environment, from which the
    ///   `GREPVINE_` variables are removed first.
    init(
        _ arguments: [String], environment: [String: String] = [:], log: String,
        executable: String = ServerProcess.binary
    ) throws {
        self.log = log
        var variables = ProcessInfo.processInfo.environment.filter {
            !$0.key.hasPrefix("GREPVINE_")
        }
        variables.merge(environment) { $1 }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(&actions, 1, log, O_WRONLY | O_CREAT | O_APPEND, 0o644)
        posix_spawn_file_actions_adddup2(&actions, 1, 2)
        var argv = ([executable] + arguments).map { strdup($0) } + [nil]
        var pairs = variables.map { strdup("\($0.key)=\($0.value)") } + [nil]
        defer { for text in argv + pairs { free(text) } }
        var pid: pid_t = 0
        let code = posix_spawn(&pid, executable, &actions, nil, &argv, &pairs)
        guard code == 0 else {
            throw HarnessError("cannot start \(executable): \(String(cString: strerror(code)))")
        }
        self.pid = pid
    }

    deinit { kill9() }

    var logText: String { (try? String(contentsOfFile: log, encoding: .utf8)) ?? "" }

    /// The exit code, or 128 plus the signal number; nil while the process runs.
    var exitCode: Int32? {
        if let status { return status }
        var raw: Int32 = 0
        guard waitpid(pid, &raw, WNOHANG) == pid else { return nil }
        status = raw & 0x7f == 0 ? raw >> 8 & 0xff : 128 + raw & 0x7f
        return status
    }

    /// Makes every wait of the current test fail as soon as this process has failed.
    func watch(as name: String) throws {
        guard let current = CrashWatch.current else {
            throw HarnessError("\(name) was started outside the suite ClusterTests")
        }
        crashWatch = current
        current.add(pid, name: name, log: log)
    }

    /// Ends the effect of `watch(as:)`. Call it before a step in which the process should fail.
    func stopWatching() {
        crashWatch?.remove(pid)
        crashWatch = nil
    }

    func signal(_ number: Int32) { if exitCode == nil { kill(pid, number) } }

    func kill9() {
        guard exitCode == nil else { return }
        kill(pid, SIGKILL)
        var raw: Int32 = 0
        waitpid(pid, &raw, 0)
        status = 128 + SIGKILL
    }

    /// Waits until `/readyz` returns 200. Throws at once if the process exits, and after `limit`
    /// with the last answer.
    func waitReady(
        _ name: String, httpPort: UInt16, within limit: Duration = harnessTimeout
    ) async throws {
        try await eventually("\(name) is ready", within: limit) { () -> Bool in
            if let exitCode { throw ProcessEnded(name, exitCode: exitCode, log: log) }
            let (status, body) = try ProcessCluster.http(port: httpPort, "/readyz")
            guard status == 200 else { throw HarnessError("/readyz answers \(status) \(body)") }
            return true
        }
    }

    /// Whether a signal such as SIGSTOP has stopped the process.
    var isStopped: Bool {
        (try? String(contentsOfFile: "/proc/\(pid)/stat", encoding: .utf8))?.contains(") T ")
            == true
    }

    /// The resident set size in bytes.
    var residentBytes: Int {
        let text = (try? String(contentsOfFile: "/proc/\(pid)/statm", encoding: .utf8)) ?? ""
        let pages = text.split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0
        return pages * Int(sysconf(Int32(_SC_PAGESIZE)))
    }

    /// Runs a command to completion and returns its exit code and output.
    static func run(
        _ executable: String, _ arguments: [String], within limit: Duration = harnessTimeout
    ) async throws -> (code: Int32, output: String) {
        let directory = try TemporaryDirectory()
        let process = try ServerProcess(
            arguments, log: directory.path + "/output", executable: executable)
        let code = try await eventually("\(executable) ends", within: limit) { process.exitCode }
        return (code, process.logText)
    }

    /// Returns the path of an executable on `PATH`, or nil if it is not installed.
    static func find(_ program: String) -> String? {
        (ProcessInfo.processInfo.environment["PATH"] ?? "").split(separator: ":")
            .map { "\($0)/\(program)" }
            .first { FileManager.default.isExecutableFile(atPath: $0) }
    }
}

/// A temporary directory that is deleted on deinit.
final class TemporaryDirectory {
    let path: String

    init() throws {
        let url = FileManager.default.temporaryDirectory
            .appendingPathComponent("grepvine-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
        path = url.path
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }
}

/// The limit of a wait that is expected to succeed, even on a busy machine.
let harnessTimeout = Duration.seconds(120)

/// Polls until the closure returns a value. Throws if `limit` elapses first, with the error of the
/// last poll, and at once if a watched node has failed.
func eventually<Value>(
    _ expectation: String, within limit: Duration = harnessTimeout,
    _ poll: () async throws -> Value?
) async throws -> Value {
    let clock = ContinuousClock()
    let end = clock.now + limit
    var last = ""
    var isLate = false
    repeat {
        // The last poll begins after the deadline, because a busy test run may resume a task late.
        isLate = clock.now >= end
        try CrashWatch.current?.check()
        do {
            if let poll = try await poll() { return poll }
            last = ""
        } catch let error as ProcessEnded {
            throw error
        } catch {
            last = ": \(error)"
        }
        try await Task.sleep(for: .milliseconds(20))
    } while !isLate
    throw HarnessError("not within \(limit): \(expectation)\(last)")
}

/// Polls until `condition` holds. Throws if `limit` elapses first.
func eventually(
    _ expectation: String, within limit: Duration = harnessTimeout,
    _ condition: () async throws -> Bool
) async throws {
    let _: Bool = try await eventually(expectation, within: limit) {
        try await condition() ? true : nil
    }
}
