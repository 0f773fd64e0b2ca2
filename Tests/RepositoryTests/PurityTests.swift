import Testing

@Suite("Pure code stays pure")
struct PurityTests {
    @Test("pure modules use no system imports, concurrency, clocks or unseeded randomness")
    func sourcesArePure() {
        let pure = Repository.swiftFiles.filter { PurityCheck.covers($0.path) }
        #expect(pure.count > 10, "the walk found the sources")
        #expect(pure.flatMap(PurityCheck.violations) == [])
    }

    static let planted = [
        "import Foundation", "public import Glibc", "@_exported import Dispatch",
        "import func Glibc.close", "import Synchronization", "import CLinux",
        "func f() async {}", "let x = await g()", "Task { }", "let c = ContinuousClock()",
        "let t = SuspendingClock.now", "clock_gettime(CLOCK_REALTIME, &spec)", "let d = Date()",
        "var g = SystemRandomNumberGenerator()", "let n = Int.random(in: 0..<3)",
        "let e = list.randomElement()", "let s = list.shuffled()", "list.shuffle()",
        "var h = Hasher()", "let v = key.hashValue",
        "let s = \"\\(Int.random(in: 0..<3))\"",
        "let s = #\"\\#(list.shuffled())\"#",
        "let n = Int.random(in: 0..<pick(using: &g))",
    ]

    @Test("the check finds every planted violation", arguments: planted)
    func findsPlanted(_ source: String) {
        let file = SwiftFile(TextFile(path: "Sources/DistCore/Planted.swift", text: source))
        #expect(PurityCheck.violations(in: file).count == 1, "\(PurityCheck.violations(in: file))")
    }

    static let allowed = [
        "// import Foundation and await", "/* Task { /* Date() */ } async */",
        "let s = \"await Task Date()\"", "let s = #\"a \" await \"#",
        "let s = \"\"\"\n  await \" Date()\n  \"\"\"", "let n = Int.random(in: 0..<3, using: &g)",
        "let e = list.randomElement(using: &g)", "list.shuffle(using: &g)",
        "func hash(into hasher: inout Hasher) { hasher.combine(1) }",
        "import GrepvineDistCore", "f(Task: 1)", "import func Glibc.sin",
    ]

    @Test("the check ignores comments, strings and seeded randomness", arguments: allowed)
    func acceptsAllowed(_ source: String) {
        let file = SwiftFile(TextFile(path: "Sources/DistCore/Innocent.swift", text: source))
        #expect(PurityCheck.violations(in: file) == [])
    }

    @Test("the check covers the node's logic but not its I/O layer")
    func coversTheNode() {
        #expect(PurityCheck.covers("Sources/Engine/Node/Node.swift"))
        #expect(PurityCheck.covers("Sources/Frontends/RPC/RPCSession.swift"))
        #expect(!PurityCheck.covers("Sources/Server/GrepvineServer.swift"))
        #expect(!PurityCheck.covers("Sources/Transport/Frame.swift"))
    }
}
