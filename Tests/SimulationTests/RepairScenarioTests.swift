import GrepvineDistCore
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineSimulation

@Suite("Anti-entropy and read repair scenarios", .long)
struct RepairScenarioTests {
    /// Returns a scenario without hints, so that only repair delivers missed writes.
    private static func scenario(
        configure: (Int, inout NodeConfiguration) -> Void = { _, _ in }
    ) throws -> KeyScenario {
        try KeyScenario(.scripted(nodes: 4, hintMemory: 0), configure: configure)
    }

    /// Counter-example: A `SET` reaches only C, and times out. A `DEL` finds no value on A and B.
    /// If it left nothing there, repair would later copy the value from C, and the deleted key
    /// would appear.
    @Test("a timed-out write does not reappear after a delete that found no value")
    func deleteOfNothing() throws {
        let scenario = try Self.scenario()
        let isolated = scenario.owners[2]
        for owner in scenario.owners.prefix(2) {
            scenario.simulator.network.block(from: scenario.nonOwner, to: owner)
            scenario.simulator.network.block(from: isolated, to: owner)
            scenario.simulator.network.block(from: owner, to: isolated)
        }
        // Only the isolated owner stores the value, and the client gets an unknown outcome.
        scenario.call(.set(value: [1], expiry: nil), at: scenario.nonOwner)
        scenario.advance(9_000)
        try #require(
            scenario.version(isolated) != nil && scenario.version(scenario.owners[0]) == nil)
        scenario.call(.delete, at: scenario.owners[0])
        scenario.advance(500)
        scenario.call(.get, at: scenario.owners[0])
        scenario.advance(500)
        #expect(scenario.simulator.checker.succeeded == 2)
        scenario.simulator.endFaults()
        scenario.advance(20_000)
        scenario.call(.get, at: scenario.owners[0])
        scenario.advance(500)
        #expect(scenario.simulator.checker.violations == [])
        #expect(scenario.simulator.checker.succeeded == 3)
        for owner in scenario.owners { #expect(scenario.version(owner) == nil) }
        #expect(scenario.simulator.quiescenceBlocker() == nil)
    }

    /// Counter-example: D coordinates a `SET` that C misses, and has no memory left for the hint. A
    /// and B have long agreed with C, and have backed off. Unless D tells them, C can lack the
    /// write for ten minutes after it returns.
    @Test("a non-owner coordinator notifies the owners when one of them missed a write (H1)")
    func nonOwnerCoordinator() throws {
        let scenario = try Self.scenario()
        let missed = scenario.owners[2]
        scenario.cut(off: missed)
        scenario.call(.set(value: [1], expiry: nil), at: scenario.nonOwner)
        scenario.advance(10_000)
        #expect(scenario.node(scenario.nonOwner) { $0.pendingWork.dirtyPartitions } == 0)
        for owner in scenario.owners.prefix(2) {
            #expect(scenario.node(owner) { $0.pendingWork.dirtyPartitions } == 1)
        }
        scenario.simulator.endFaults()
        scenario.advance(5_000)
        #expect(scenario.version(missed) != nil)
        #expect(scenario.simulator.quiescenceBlocker() == nil)
    }

    @Test("anti-entropy backs off from an owner that is out of memory")
    func fullOwner() throws {
        let scenario = try KeyScenario(.scripted(nodes: 4)) { machine, configuration in
            configuration.limits.maxMemory = machine == 0 ? 512 << 10 : nil
        }
        try #require(scenario.owners.contains(0))
        for number in 0..<200 {
            let value = Array("\(number)\n".utf8) + [UInt8](repeating: 46, count: 8000)
            scenario.call(
                .set(value: value, expiry: nil), GrepvineKey("{k}\(number)"), at: scenario.owners[1]
            )
            scenario.advance(20)
        }
        scenario.advance(60_000)
        func sent() -> UInt64 {
            scenario.owners.reduce(0) {
                $0 + (scenario.node($1) { $0.metrics.antiEntropy.sentBytes } ?? 0)
            }
        }
        let before = sent()
        scenario.advance(120_000)
        // Each of the two other owners sends two pages per backoff of eight seconds.
        #expect(sent() - before <= 64 * UInt64(TransferKind.pageBytes))
        #expect(scenario.simulator.checker.violations == [])
    }

    @Test("owners that have filled up at different moments converge while they are full")
    func fullOwners() throws {
        let scenario = try KeyScenario(.scripted(nodes: 3)) { machine, configuration in
            configuration.limits.maxMemory = (2048 + 40 * machine) << 10
        }
        for number in 0..<300 {
            let value = Array("\(number)\n".utf8) + [UInt8](repeating: 46, count: 8000)
            scenario.call(.set(value: value, expiry: nil), GrepvineKey("{k}\(number)"), at: 2)
            scenario.advance(20)
        }
        try #require((100..<300).contains(scenario.simulator.checker.succeeded))
        scenario.advance(60_000)
        #expect(scenario.node(0) { $0.store.room < -8000 } == true)
        #expect(scenario.simulator.quiescenceBlocker() == nil)
        #expect(scenario.simulator.checker.violations == [])
    }

    @Test("concurrent reads that find a stale owner trigger only one read repair (R2)")
    func sharedRepair() throws {
        let scenario = try Self.scenario()
        let missed = scenario.owners[2]
        scenario.simulator.network.block(from: scenario.nonOwner, to: missed)
        scenario.call(.set(value: [1], expiry: nil), at: scenario.nonOwner)
        scenario.advance(200)
        try #require(scenario.version(missed) == nil)
        for _ in 0..<20 { scenario.call(.get, "k", .all, at: scenario.owners[0]) }
        scenario.advance(100)
        #expect(scenario.simulator.checker.succeeded == 21)
        #expect(scenario.version(missed) != nil)
        #expect(scenario.node(scenario.owners[0]) { $0.metrics.readRepairs } == 1)
        #expect(scenario.simulator.checker.violations == [])
    }

    @Test("a minimum-version read of a purged key succeeds with an owner down (R4, T4)")
    func purgedKey() throws {
        let scenario = try Self.scenario()
        scenario.call(.set(value: [1], expiry: nil), at: scenario.nonOwner)
        scenario.advance(500)
        scenario.call(.delete, at: scenario.nonOwner)
        scenario.advance(10_000)
        for owner in scenario.owners { try #require(scenario.version(owner) == nil) }
        scenario.cut(off: scenario.owners[2])
        scenario.advance(10_000)
        scenario.call(.get, "k", .one, at: scenario.owners[0], usesMinVersion: true)
        scenario.advance(5_000)
        #expect(scenario.simulator.checker.succeeded == 3)
        #expect(scenario.simulator.checker.violations == [])
    }

    /// Counter-example: A and B acknowledge a `SET` that C misses. A finds its record corrupt and
    /// drops it, while B is unreachable. If A went on voting, a read of A and C would report that
    /// the key does not exist.
    @Test("an owner with a corrupt record joins no quorum until it has recovered (R5, A3)")
    func corruption() throws {
        let scenario = try Self.scenario()
        let corrupted = scenario.owners[0]
        let missed = scenario.owners[2]
        scenario.cut(off: missed)
        scenario.call(.set(value: Array("good".utf8), expiry: nil), at: corrupted)
        scenario.advance(500)
        try #require(scenario.corruptValue(corrupted))
        // The only other owner with the write is unreachable when the scrub finds the corruption.
        scenario.simulator.network.heal()
        scenario.cut(off: scenario.owners[1])
        scenario.simulator.drive(corrupted) { node, _ in
            node.antiEntropy.scrub(Partition(of: "k"), node.context, node.replica)
            node.dispatchEvents()
        }
        scenario.advance(2_000)
        #expect(scenario.version(corrupted) == nil)
        #expect(scenario.node(corrupted) { $0.replica.recoveringCount } == 1)
        scenario.call(.get, at: missed)
        scenario.advance(9_000)
        #expect(
            scenario.simulator.checker.succeeded == 1,
            "the read must fail rather than return a wrong result")
        scenario.simulator.endFaults()
        scenario.advance(30_000)
        scenario.call(.get, at: missed)
        scenario.advance(500)
        #expect(scenario.simulator.checker.succeeded == 2)
        #expect(scenario.simulator.checker.violations == [])
        #expect(scenario.simulator.quiescenceBlocker() == nil)
    }
}

extension KeyScenario {
    /// Overwrites one byte of the stored value of `k` to simulate memory corruption.
    fileprivate func corruptValue(_ machine: Int) -> Bool {
        let key = GrepvineKey("k")
        return node(machine) { node in
            key.bytes.withUnsafeBytes { bytes in
                let hash = node.store.hash(of: bytes, partition: Partition(of: key))
                guard let value = node.store.find(bytes, hash)?.value.baseAddress else {
                    return false
                }
                UnsafeMutableRawPointer(mutating: value).storeBytes(of: 0, as: UInt8.self)
                return true
            }
        } ?? false
    }
}
