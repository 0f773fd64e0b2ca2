import Testing

@Suite("Public names")
struct PublicNamesTests {
    private static let kinds = ["struct", "enum", "class", "protocol", "typealias", "func", "let"]

    /// Returns the name that `line` declares if it is a public top-level declaration.
    private static func name(declaredBy line: String) -> String? {
        guard line.trimmingPrefix("@nonexhaustive ").hasPrefix("public ") else { return nil }
        let words = line.split { !$0.isLetter && !$0.isNumber && $0 != "_" }.map(String.init)
        guard let kind = words.firstIndex(where: kinds.contains), kind + 1 < words.count else {
            return nil
        }
        return words[kind + 1]
    }

    @Test("public top-level names begin with Grep or Node, except the with functions")
    func names() {
        let names = Repository.swiftFiles.filter { $0.path.hasPrefix("Sources/") }.flatMap {
            $0.file.lines.compactMap { Self.name(declaredBy: String($0)) }
        }
        #expect(names.contains("GrepvineClient") && names.contains("GrepvineServer"))
        let others = names.filter { !$0.hasPrefix("Grep") && !$0.hasPrefix("Node") }
        #expect(others.sorted() == ["withGrepvineClient", "withServer", "withTestCluster"])
    }

    /// The public top-level names of the client's modules. Add one only if applications need it.
    private static let clientNames = """
        GrepCount GrepEvent GrepFilter GrepGrouping GrepHit GrepQuery GrepStream GrepSummary
        GrepComparison GrepDeletion GrepSyntax GrepvinePage GrepvineEntryOptions GrepvineTestClock
        GrepvineAddress GrepvineClient GrepvineClientConfiguration GrepvineCredentials
        GrepvineError GrepvineSecretKey GrepvineTLSConfiguration withGrepvineClient
        GrepvineKeyspace GrepvineKeyspaceProtocol GrepvineBytesConvertible GrepvineComputePolicy
        GrepvineBatchResult GrepvineCondition GrepvineConsistency GrepvineContentType
        GrepvineEntry GrepvineExpiration GrepvineKey GrepvineLease GrepvineSession GrepvineTime
        GrepvineVersion GrepvineWriteReceipt GrepvineID GrepvineCodec
        GrepvineNearCacheConfiguration GrepvineNearCacheStatistics
        GrepvineHooks GrepvineLogEvent GrepvineLogger GrepvineMetricsRecorder
        GrepvineSpan GrepvineSpanAttribute GrepvineTracer
        GrepvineChange GrepvineFeedEvent GrepvineFeedStart GrepvineMessage GrepvineReply
        """.split(whereSeparator: \.isWhitespace).map(String.init)

    @Test("the client and the modules below it export only the listed names")
    func clientNamesAreListed() {
        let folders = ["Sources/Client/", "Sources/DistCore/", "Sources/Transport/"]
        let files = Repository.swiftFiles.filter { folders.contains(where: $0.path.hasPrefix) }
        let names = files.flatMap { $0.file.lines.compactMap { Self.name(declaredBy: String($0)) } }
        #expect(Set(names).symmetricDifference(Self.clientNames).sorted() == [])
    }

    @Test("no public asynchronous call of the client has typed throws, which exclude cancellation")
    func plainThrows() {
        let files = Repository.swiftFiles.filter { $0.path.hasPrefix("Sources/Client/") }
        #expect(files.flatMap(Self.publicTypedThrows) == [])
        let planted = "public static func f(\n) async throws(E) {}\nfunc g() async throws(E) {}"
        #expect(
            Self.publicTypedThrows(in: SwiftFile(TextFile(path: "a", text: planted))).count == 1)
    }

    private static func publicTypedThrows(in file: SwiftFile) -> [Violation] {
        let tokens = file.tokens
        return tokens.indices.dropLast(2).compactMap { index in
            guard tokens[index].isWord("async"), tokens[index + 1].isWord("throws"),
                tokens[index + 2].isMark("("),
                let keyword = tokens[..<index].lastIndex(where: {
                    $0.isWord("func") || $0.isWord("init") || $0.isWord("var")
                }),
                tokens[..<keyword].suffix(2).contains(where: { $0.isWord("public") })
            else { return nil }
            return Violation(path: file.path, line: tokens[index].line, reason: "typed throws")
        }
    }
}
