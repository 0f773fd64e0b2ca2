import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore

/// The writes of one client before a power failure. They are numbered in their order, and take
/// turns in adding their number to a collection and storing it under three keys at once.
private struct NumberedWrites {
    let prefix: String
    let kind: RedisCollection.Kind
    /// The number of writes that were acknowledged, and how many of them every node has synced.
    var count = 0
    var synced = 0

    var collection: RedisCollection { RedisCollection(kind, keyCount: 1, allowsEviction: false) }
    var collectionKey: String { prefix + kind.rawValue }

    static func isTransaction(_ number: Int) -> Bool { number % 3 == 2 }

    func keys(of number: Int) -> [String] { ["x", "y", "z"].map { "\(prefix)\(number):\($0)" } }

    mutating func next(_ random: inout SeededGenerator) -> [String] {
        defer { count += 1 }
        guard Self.isTransaction(count) else {
            var command = collection.add(count..<count + 1, &random)
            command[1] = collectionKey
            return command
        }
        // The values cross sectors, and with little memory some batches get a file of their own.
        let padding = String(repeating: ".", count: random.pick([0, 300]))
        return ["MSET"]
            + keys(of: count).flatMap { [$0, RedisCollection.text(of: count) + padding] }
    }
}

/// Power failures of most nodes under `--fsync batch` or `off` (docs/design/storage.md). They lose
/// acknowledged writes, which no other check allows, so they come last and have their own keys.
extension Simulator {
    func checkPowerFailures() {
        if redisClients.isEmpty { redisClients = [SimulatedRedisClient(number: 0)] }
        selectiveLosses = []
        for machine in machinesInService { machine.wal?.isSynced = false }
        for round in 0..<2 where violations.isEmpty {
            var writes = NumberedWrites(
                prefix: "power\(round):", kind: random.pick([.list, .hash, .set, .sortedSet]))
            for _ in 0..<random.pick([3, 30]) { write(&writes) }
            wait(until: "the cluster to converge", atMost: 60) { $0.quiescenceBlocker() == nil }
            let partition = Partition(of: GrepvineKey(writes.collectionKey))
            let owners = owners(of: partition)
            let odd = random.pick(owners)
            writeWithoutSyncs(&writes, odd: odd, mayLag: owners.count > 2)
            if random.oneIn(4) { waitForPurge(of: partition) }
            let stable = stablePoint(of: partition)
            cutPower(sparing: owners.count > 2 && random.oneIn(2) ? odd : nil) {
                checkHorizons(of: partition, reach: stable)
            }
            check(writes)
        }
        checkChunks()
    }

    private func owners(of partition: Partition) -> [SimulatedMachine] {
        let owners = machinesInService[0].process?.node.topology?.owners(of: partition) ?? []
        return owners.compactMap { machine(of: $0) }
    }

    private func stablePoint(of partition: Partition) -> HybridTimestamp? {
        owners(of: partition).compactMap { $0.process?.node.replica.horizons[partition].stable }
            .max()
    }

    /// Runs until the first owner has purged the partition, or for two seconds.
    private func waitForPurge(of partition: Partition) {
        let before = stablePoint(of: partition)
        let end = now + 2 * Self.second
        while now < end, stablePoint(of: partition) == before { run(until: now + 1_000_000) }
    }

    /// Checks that no owner has forgotten a round whose result another one has applied (rule T4).
    private func checkHorizons(of partition: Partition, reach stable: HybridTimestamp?) {
        for owner in owners(of: partition) {
            guard let stable, let horizon = owner.process?.node.replica.horizons[partition].limit,
                horizon < stable
            else { continue }
            violations.append("power failure: \(owner.name) has forgotten a completed purge round")
        }
    }

    private func write(_ writes: inout NumberedWrites) {
        let command = writes.next(&random)
        perform("write before the power failure") { [RedisOperation(command)] }
    }

    /// Syncs all nodes and then writes on, while one node syncs at random. If the others are a
    /// majority, that node also misses some writes, so that it has roots without their chunks.
    private func writeWithoutSyncs(
        _ writes: inout NumberedWrites, odd: SimulatedMachine, mayLag: Bool
    ) {
        writes.synced = writes.count
        for machine in machinesInService {
            writeCheckpoint(of: machine, leavesFiles: false)
            machine.wal?.defersSyncs = true
        }
        let end = now + Self.second / 4
        for _ in 0..<Int.random(in: 3...24, using: &random) {
            let isLagging = mayLag && random.oneIn(3)
            selectiveLosses =
                isLagging
                ? [SelectiveLoss(kind: .incomingWrites, machine: odd.index, end: end)] : []
            write(&writes)
            guard now < end else { break }
            if random.oneIn(4) { odd.wal?.sync() }
            if random.oneIn(8) { writeCheckpoint(of: odd, leavesFiles: false) }
        }
        selectiveLosses = []
    }

    /// Restarts the nodes after a power failure, and sometimes again while they are recovering.
    private func cutPower(sparing survivor: SimulatedMachine?, afterRestart: () -> Void) {
        let failing = machinesInService.filter { $0 !== survivor }
        for machine in machinesInService { machine.wal?.defersSyncs = false }
        for _ in 0..<random.pick([1, 1, 2]) {
            log { "power failure" }
            count("power failure with unsynced writes")
            for machine in failing {
                countIfCompressed("power failure", on: machine)
                crash(machine.index)
                machine.wal?.losePower(&random)
            }
            // The survivor runs on while the other machines boot.
            if survivor != nil { run(until: now + 2 * Self.second) }
            for machine in failing { start(machine.index) }
            afterRestart()
            run(until: now + Int64.random(in: 0...Self.second, using: &random))
        }
        wait(until: "recovery from the power failure", atMost: 60) { $0.quiescenceBlocker() == nil }
    }

    /// Checks that the collection is one of its versions, and that no synced write is lost. A
    /// single node must have lost only its last writes, and no part of a transaction.
    private func check(_ writes: NumberedWrites) {
        func read(_ command: [String]) -> [Int] {
            perform("read after the power failure") { [RedisOperation(command)] }
            return redisClients[0].replies.last?.numbers ?? []
        }
        let all = Array(0..<writes.count)
        let transactions = all.filter(NumberedWrites.isTransaction)
        let elements = Set(read(writes.collection.read(writes.collectionKey)))
        let values = read(["MGET"] + transactions.flatMap(writes.keys))
        let whole = transactions.filter { number in values.count { $0 == number } == 3 }
        let kept = elements.union(whole)
        let isSingle = machinesInService.count == 1
        if isSingle, let torn = values.first(where: { !kept.contains($0) }) {
            violations.append("power failure: transaction \(torn) is partly applied")
        }
        let lost = all.filter { !kept.contains($0) }
        if !lost.isEmpty { count("write lost in a power failure", times: lost.count) }
        if let first = lost.first, first < writes.synced {
            violations.append("power failure: write \(first) was synced and is lost")
        }
        if let first = lost.first(where: { isSingle || !NumberedWrites.isTransaction($0) }),
            let last = (isSingle ? kept : elements).max(), first < last
        {
            violations.append("power failure: write \(last) is kept and write \(first) is lost")
        }
    }
}
