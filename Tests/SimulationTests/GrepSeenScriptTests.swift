import GrepvineDistCore
import Testing

@testable import GrepvineEngine
@testable import GrepvineSimulation

@Suite("Scripts of greps that name what was seen (G4)")
struct GrepSeenScriptTests {
    /// The owner that everybody asks first missed the newest write, and nobody knows.
    private static func script(bug: NodeConfiguration.PlantedBug? = nil) throws -> KeyScript {
        let script = try KeyScript(.scripted(nodes: 4, hintMemory: 0), bug: bug)
        script.call(.set(value: Array("old needle".utf8), expiry: nil), at: script.other)
        script.pass(500)
        script.cut(off: script.owners[0])
        script.call(.set(value: Array("new needle".utf8), expiry: nil), at: script.other)
        script.pass(300)
        let versions = script.owners.map { script.version($0) }
        try #require(versions[1] == versions[2] && versions[0] != versions[1])
        return script
    }

    /// Every machine is asked at once; what each answers.
    private static func grep(
        _ script: KeyScript, _ machines: [Int], names: Bool = true
    ) throws -> [ClientCall.Grep] {
        var query = GrepQuery("needle")
        let newest = try #require(script.version(script.owners[1]))
        if names { query.atLeast = [.init("k", newest)] }
        let first = script.simulator.calls.count
        for machine in machines {
            script.simulator.grep(query, of: 0, at: script.simulator.machines[machine])
        }
        script.pass(1_500)
        return script.simulator.calls[first...].compactMap { call in
            if case .grep(let grep) = call.purpose { grep } else { nil }
        }
    }

    private static func text(_ grep: ClientCall.Grep) -> String {
        grep.hits.map { hit in
            "\(hit.key):" + hit.lines.map { String(decoding: $0.text, as: UTF8.self) }.joined()
        }.joined(separator: " ")
    }

    @Test("an owner that is behind is passed over for another")
    func passedOver() throws {
        let script = try Self.script()
        script.simulator.endFaults()
        let before = script.version(script.owners[0])
        let greps = try Self.grep(script, [0, 1, 2, 3])
        #expect(greps.allSatisfy { $0.summary?.isComplete == true })
        #expect(greps.map(Self.text) == Array(repeating: "k:new needle", count: 4))
        #expect(before != script.version(script.owners[1]))
    }

    @Test("nobody has to name what an owner has missed while it was away (G2)")
    func unnamed() throws {
        let script = try Self.script()
        script.pass(10_000)
        script.simulator.endFaults()
        for _ in 0..<6 {
            for grep in try Self.grep(script, [0, 1, 2, 3], names: false) {
                let summary = try #require(grep.summary)
                #expect(Self.text(grep) == "k:new needle" || !summary.isComplete)
            }
        }
        let last = try Self.grep(script, [0, 1, 2, 3], names: false)
        #expect(last.allSatisfy { $0.summary?.isComplete == true })
        #expect(last.map(Self.text) == Array(repeating: "k:new needle", count: 4))
    }

    @Test("an owner that shows what it has got instead is found", arguments: [true, false])
    func planted(names: Bool) throws {
        let script = try Self.script(bug: .staleSearches)
        script.simulator.endFaults()
        let greps = try Self.grep(script, [0, 1, 2, 3], names: names)
        #expect(greps.map(Self.text).contains("k:old needle"))
    }

    @Test("who reaches no owner that has it says so, and after the faults has it again")
    func stale() throws {
        let script = try Self.script()
        script.pass(10_000)
        let alone = try Self.grep(script, [script.owners[0]])
        let summary = try #require(alone.first?.summary)
        #expect(summary.reasons == [.stale, .unreachable] && alone[0].hits.isEmpty)
        #expect(summary.missing.contains(Partition(of: "k")))
        script.simulator.endFaults()
        script.pass(10_000)
        let later = try Self.grep(script, [script.owners[0]])
        #expect(later.first?.summary?.isComplete == true)
        #expect(later.map(Self.text) == ["k:new needle"])
    }

    @Test("what is on its way is waited for")
    func waits() throws {
        let script = try Self.script()
        script.pass(10_000)
        var query = GrepQuery("needle")
        query.atLeast = [.init("k", try #require(script.version(script.owners[1])))]
        query.keyPrefix = Array("k".utf8)
        let owner = script.owners[0]
        let number = script.simulator.calls.count
        script.simulator.grep(query, of: 0, at: script.simulator.machines[owner])
        script.pass(50)
        // As a copy of another owner brings it.
        let record = Record(
            key: "k", version: try #require(script.version(script.owners[1])), contentType: .text,
            value: Array("new needle".utf8))
        script.simulator.drive(owner) { node, _ in
            _ = node.withReplica { $0.merge(record.encoded(), expected: nil, &$1) }
        }
        script.pass(1_000)
        guard case .grep(let grep) = script.simulator.calls[number].purpose else { return }
        // It hears of nobody, so there may be more that it lacks.
        #expect(grep.summary?.reasons == [.stale, .unreachable])
        #expect(Self.text(grep) == "k:new needle")
    }
}
