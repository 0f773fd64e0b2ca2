import GrepvineDistCore
import GrepvineJSON

/// Accumulates the per-file results of `load` and produces its summary and exit code.
struct LoadReport: Sendable {
    private(set) var documents = 0
    private(set) var bytes = 0
    /// The error that ended the load early, if any.
    private(set) var abortError: CommandError?
    private let total: Int
    private let missing: [RejectedPath]
    private let skipped: [RejectedPath]
    private var failed: [RejectedPath]
    /// The number of writes rejected as overloaded since the last successful one.
    private var consecutiveOverloads = 0

    /// After this many consecutive overloaded writes the cluster is considered full and the load
    /// stops.
    private static let maxConsecutiveOverloads = 8
    /// The number of paths that are listed individually; the rest are only counted.
    private static let maxListedPaths = 20

    init(_ walk: DocumentWalk) {
        missing = walk.missing
        failed = walk.failed
        skipped = walk.skipped
        total = walk.files.count + walk.failed.count + walk.missing.count
    }

    mutating func add(_ outcome: LoadRun.Outcome) {
        switch outcome {
        case .stored(let bytes):
            documents += 1
            self.bytes += bytes
            consecutiveOverloads = 0
        case .rejected(let path): failed.append(path)
        case .overloaded(let path):
            failed.append(path)
            consecutiveOverloads += 1
            if consecutiveOverloads == Self.maxConsecutiveOverloads {
                abortError = CommandError(
                    "the cluster is not accepting more documents: \(path.reason)", .partial)
            }
        case .aborted(let error): abortError = error
        }
    }

    var exitCode: ExitCode {
        if let abortError { return abortError.code }
        if !missing.isEmpty { return .failure }
        return failed.isEmpty ? .success : .partial
    }

    private var failures: Int { total - documents }

    /// The lines for standard error: failed paths first, then skipped ones.
    var lines: [String] {
        let sorted = failed.sorted { $0.path.lexicographicallyPrecedes($1.path) }
        var lines = Self.lines("failed", missing + sorted) + Self.lines("skipped", skipped)
        if let abortError {
            lines.append(
                "grepvine: \(abortError.message); \(failures.grouped) of"
                    + " \(total.counted("document was", "documents were", grouped: true))"
                    + " not stored")
        }
        return lines
    }

    /// Lists the first paths individually and groups the rest by reason, most frequent first.
    private static func lines(_ label: String, _ paths: [RejectedPath]) -> [String] {
        let rest = Dictionary(grouping: paths.dropFirst(maxListedPaths), by: \.reason)
            .map { (count: $0.value.count, reason: $0.key) }
            .sorted { ($1.count, $0.reason) < ($0.count, $1.reason) }
        return paths.prefix(maxListedPaths).map {
            "\(label) \(String(decoding: $0.path, as: UTF8.self)): \($0.reason)"
        }
            + rest.prefix(maxListedPaths).map {
                "\(label) \($0.count.grouped) more: \($0.reason)"
            }
    }

    func json(seconds: Double) -> String {
        JSONWriter.line { json in
            json.member("documents", documents)
            json.member("bytes", bytes)
            json.member("skipped", skipped.count)
            json.member("failed", failures)
            json.member("seconds", seconds)
        }
    }

    func summary(seconds: Double) -> String {
        let rate = Int(Double(documents) / max(seconds, 1e-3))
        return "loaded \(documents.counted("document", grouped: true))"
            + " (\(ByteSizeFormat.approximate(bytes))) in \((seconds * 100).rounded() / 100) s,"
            + " \(rate.counted("document", grouped: true))/s; skipped \(skipped.count),"
            + " failed \(failures)\n"
    }
}
