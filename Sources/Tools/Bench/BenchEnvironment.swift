import FoundationEssentials
import GrepvineDistCore
import GrepvineJSON

/// The build and the machine that run a benchmark. The nodes' may differ.
struct BenchEnvironment {
    var commit: String
    var isOptimised: Bool
    /// The processor, its cores and the operating system.
    var machine: String

    var text: String {
        "build: grepvine \(ServerVersion.version) (commit \(commit)), \(build)\nhost:  \(machine)\n"
    }

    var warnings: [String] {
        isOptimised ? [] : ["this is a debug build, which is many times slower; use `make bench`"]
    }

    private var build: String { isOptimised ? "optimised" : "debug" }

    func writeMembers(to json: inout JSONWriter) {
        json.member("version", ServerVersion.version)
        json.member("commit", commit)
        json.member("build", build)
        json.member("machine", machine)
    }
}

extension BenchEnvironment {
    /// Describes this process.
    init(commit: String) {
        let parts = [
            Self.processorName, ProcessInfo.processInfo.activeProcessorCount.counted("core"),
            Self.lines(of: "/proc/sys/kernel/osrelease").first.map { "Linux \($0)" },
        ]
        self.init(
            commit: commit, isOptimised: !_isDebugAssertConfiguration(),
            machine: parts.compactMap(\.self).joined(separator: ", "))
    }

    /// Nil if the kernel does not name the processor, as on ARM.
    private static var processorName: String? {
        let line = lines(of: "/proc/cpuinfo").first { $0.hasPrefix("model name") }
        return line.map { String($0.drop { $0 != ":" }.dropFirst(2)) }
    }

    private static func lines(of path: String) -> [Substring] {
        guard let bytes = try? InputFile(RawArgument(path)).readAll(limit: 16 << 20) else {
            return []
        }
        return String(decoding: bytes, as: UTF8.self).split(separator: "\n")
    }
}
