import GrepvineDistCore
import GrepvineServer
import TestSupport
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("Bulk writes into a node that evicts", .timeLimit(.minutes(5)))
struct EvictionCheckTests {
    @Test("a missing or reset counter is a problem, unless its member was down throughout")
    func missingCounter() {
        let id = NodeID(high: 1, low: 1)
        let read = EvictionCheck.Sample(counts: [id: 0], bootEpochs: [id: 1])
        let restarted = EvictionCheck.Sample(counts: [id: 0], bootEpochs: [id: 2])
        let silent = EvictionCheck.Sample(failures: [id: "no reply"])
        let dead = EvictionCheck.Sample(failures: [id: "no reply"], down: [id])
        #expect(read.problem(since: read) == nil)
        #expect(dead.problem(since: dead) == nil)
        #expect(silent.problem(since: silent) != nil)
        for after in [restarted, silent, dead, EvictionCheck.Sample()] {
            #expect(after.problem(since: read) != nil, "\(after)")
        }
    }

    @Test(
        "load, import and restore succeed only if nothing is evicted", .long, arguments: [1, 400])
    func exitCode(count: Int) async throws {
        let files = try ImportDirectory()
        let copies = try ImportDirectory()
        defer { withExtendedLifetime((files, copies)) {} }
        let value = [UInt8](repeating: 118, count: 50_000)
        for number in 0..<count { try files.write(value, to: "\(number)") }
        let folder = RawArgument(files.path)
        let lines = RawArgument(copies.path + "/lines")
        let backup = RawArgument(copies.path + "/backup")
        let source = try SingleNodeFixture()
        #expect(await source.run("load", folder).code == .success)
        #expect(await source.run("export", lines).code == .success)
        #expect(await source.run("backup", "create", backup).code == .success)
        let expected: ExitCode = count == 1 ? .success : .partial
        let commands: [(RawArgument, RawArgument)] = [
            ("load", folder), ("import", lines), ("restore", backup),
        ]
        for (command, path) in commands {
            let node = try SingleNodeFixture {
                $0.node.limits.maxMemory = 16 << 20
                $0.node.limits.valueCompression = .off
                $0.node.limits.eviction = .s3fifo
            }
            let run = await node.run(command, path)
            #expect(run.code == expected, "\(command): \(run.errors)")
            #expect(run.errors.contains("evicted") == (count > 1), "\(command): \(run.errors)")
        }
    }
}
