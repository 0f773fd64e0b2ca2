import Testing

@Suite("The structure of Node")
struct NodeStructureTests {
    /// The lines of `struct Node` and its extensions, for each source file that has any.
    private static let parts: [(path: String, lines: [Substring])] = Repository.files
        .filter { $0.path.hasPrefix("Sources/") && $0.fileExtension == "swift" }
        .map { (path: $0.path, lines: nodeLines(in: $0)) }.filter { !$0.lines.isEmpty }

    private static func nodeLines(in file: TextFile) -> [Substring] {
        let openings = ["package struct Node:", "extension Node ", "extension Node:"]
        var isInside = false
        return file.lines.filter { line in
            if openings.contains(where: { line.utf8.starts(with: $0.utf8) }) { isInside = true }
            defer { if line == "}" { isInside = false } }
            return isInside
        }
    }

    /// The properties that never hold work for a peer or a session.
    private static let passive = [
        "context", "replica", "started", "directClientHandler", "replySizes", "indexer", "reporter",
        "gossipFilter", "memoryMonitor", "scripts", "isBatching", "isHoldingRequests",
        "startupWait", "nextMaintenance", "peerBatches", "readWindow",
    ]

    /// The other components that need no call when a link or a session closes.
    private static let exempt = [
        "linkDown": [
            // These wait for requests that other components run, or check reachability themselves.
            "ingest", "jobs", "access", "transactions", "orphanChunks", "blocked",
            // These exchange messages periodically, and a lost one is repeated or times out.
            "tracker", "holders", "tombstoneGC", "clockSync", "register", "splitBrain",
        ],
        "sessionClosed": [
            // These finish their requests without the client; the runtime discards the replies.
            "writes", "reads", "flushes", "statusQueries", "jobs", "keyring", "rebalancer",
            "atomicCommands",
            // These serve only nodes.
            "holders", "journalService", "handoff", "antiEntropy", "recovery", "tombstoneGC",
            "clockSync", "formation", "register", "promiseResolver", "orphanChunks", "splitBrain",
        ],
    ]

    @Test("Node is extended only in its own folder")
    func location() {
        let outside = Self.parts.map(\.path).filter { !$0.hasPrefix("Sources/Engine/Node/") }
        #expect(!Self.parts.isEmpty)
        #expect(outside == [])
    }

    @Test(
        "each component handles a closed link or session, unless it is listed as exempt",
        arguments: ["linkDown", "sessionClosed"])
    func lifeCycle(_ method: String) {
        let declaration = Self.parts.filter { $0.path.hasSuffix("/Node.swift") }.flatMap(\.lines)
            .prefix { $0 != "}" }
        let properties = declaration.compactMap { line -> String? in
            guard !line.hasPrefix("     "), !line.hasPrefix("    //") else { return nil }
            let words = line.split { $0 == " " || $0 == ":" }
            return words.firstIndex { $0 == "var" || $0 == "let" }.map { String(words[$0 + 1]) }
        }
        let statements = Self.parts.flatMap(\.lines).map { line in line.drop { $0 == " " } }
        let uncalled = properties.filter { name in
            !statements.contains { $0.hasPrefix("\(name).\(method)(") }
        }
        let listed = Self.passive + Self.exempt[method, default: []]
        #expect(Set(uncalled).symmetricDifference(listed) == [])
    }
}
