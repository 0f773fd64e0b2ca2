/// Finds nondeterminism in pure modules: system imports, concurrency, clocks, unseeded randomness
/// and anything else that differs between processes.
enum PurityCheck {
    static func covers(_ path: String) -> Bool {
        folders.contains { path.hasPrefix("Sources/\($0)/") }
    }

    private static let folders = [
        "DistCore", "JSON", "Documents", "DataTypes", "Gossip", "Search", "Scan", "Reports",
        "NodeCore", "Queries", "Services", "Engine", "Frontends", "HTTP", "Sessions", "Scripting",
    ]
    private static let modules: Set = [
        "Foundation", "FoundationEssentials", "Glibc", "Musl", "Darwin", "Dispatch",
        "Synchronization", "CLinux", "CPOSIX", "COpenSSL", "CZlib",
    ]
    private static let words: [String: String] = [
        "async": "concurrency", "await": "concurrency", "Task": "concurrency",
        "TaskGroup": "concurrency", "withTaskGroup": "concurrency", "AsyncStream": "concurrency",
        "ContinuousClock": "a clock", "SuspendingClock": "a clock", "clock_gettime": "a clock",
        "gettimeofday": "a clock", "Date": "a clock", "DispatchTime": "a clock",
        "SystemRandomNumberGenerator": "unseeded randomness",
        "hashValue": "a hash that differs per process",
        "UUID": "unseeded randomness", "getenv": "the environment",
        "ProcessInfo": "the environment", "CommandLine": "the environment",
    ]
    /// Methods that use the system's random generator unless they are passed `using:`.
    private static let randomMethods: Set = ["random", "randomElement", "shuffle", "shuffled"]

    static func violations(in file: SwiftFile) -> [Violation] {
        var found = file.imports.filter { modules.contains($0.text) }
            .map { Violation(path: file.path, line: $0.line, reason: "imports \($0.text)") }
        for (index, token) in file.tokens.enumerated() where token.kind == .word {
            if let reason = reason(against: token, at: index, in: file.tokens) {
                found.append(Violation(path: file.path, line: token.line, reason: reason))
            }
        }
        return found
    }

    private static func reason(
        against token: SwiftToken, at index: Int, in tokens: [SwiftToken]
    ) -> String? {
        if let what = words[token.text], !isLabel(index, tokens) {
            return "`\(token.text)` is \(what)"
        }
        guard index + 1 < tokens.count, tokens[index + 1].isMark("(") else { return nil }
        if token.text == "Hasher" { return "`Hasher` differs per process" }
        if randomMethods.contains(token.text), index > 0, tokens[index - 1].isMark("."),
            !hasGenerator(tokens[(index + 1)...])
        {
            return "`\(token.text)` without `using:` is unseeded randomness"
        }
        return nil
    }

    /// Returns whether the token is an argument or parameter label rather than a reference.
    private static func isLabel(_ index: Int, _ tokens: [SwiftToken]) -> Bool {
        index + 1 < tokens.count && tokens[index + 1].isMark(":") && index > 0
            && (tokens[index - 1].isMark("(") || tokens[index - 1].isMark(","))
    }

    /// Returns whether the argument list at the start of `call` has a top-level `using:`.
    private static func hasGenerator(_ call: ArraySlice<SwiftToken>) -> Bool {
        var depth = 0
        for token in call {
            if token.isMark("(") { depth += 1 }
            if token.isMark(")") {
                depth -= 1
                if depth == 0 { return false }
            }
            if depth == 1, token.isWord("using") { return true }
        }
        return false
    }
}
