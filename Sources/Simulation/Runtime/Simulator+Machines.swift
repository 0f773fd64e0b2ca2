import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineScan
import GrepvineServices
import GrepvineTransport

/// Starts, crashes and resumes simulated processes.
extension Simulator {
    func start(_ index: Int) {
        let machine = machines[index]
        precondition(machine.process == nil, "n\(index) is already running")
        machine.boot += 1
        let moment = moment(machine)
        let state = loadState(machine, moment)
        log { "start n\(index), boot epoch \(state.bootEpoch)" }
        if machine.hasDisk { machine.persistedState = state }
        var configuration = machine.configuration
        let vault = plan.isEncrypted ? makeKeyVault(machine) : nil
        configuration.gossipEncryption = plan.isEncrypted ? .require : .off
        configuration.keyring = vault?.ring
        if plan.hasCompression {
            configuration.limits.valueCompression = compressionRandom.pick(plan.compressionModes)
        }
        let seed = random.next()
        machine.process = SimulatedProcess(
            configuration: configuration, state: state, vault: vault, seed: seed,
            now: moment, records: machine.wal)
        if plan.hasRandomSlices, seed % 4 == 0 { machine.process?.endSlicesAtRandom(seed: seed) }
        if plan.hasSearchWorkers {
            machine.process?.searches = SearchScheduler(workers: SimulatedSearchWorkers(seed: seed))
        }
        checkCompression(on: machine)
        startTracing(machine)
        writeCheckpoint(of: machine, leavesFiles: false)
        drainEffects(machine)
    }

    func restartIfDown(_ index: Int) {
        if machines[index].isInService, machines[index].process == nil { start(index) }
    }

    /// Creates a key vault with the real cipher, whose output is deterministic for a seed. Nonces
    /// come from a separate generator, so that encryption does not change the rest of the run.
    private func makeKeyVault(_ machine: SimulatedMachine) -> KeyVault {
        var random = SeededGenerator(
            seed: plan.seed ^ UInt64(machine.index) << 32 ^ UInt64(machine.boot))
        guard let key = SecretKey(Array(repeating: UInt8(7), count: SecretKey.size)),
            let ring = KeyringMetadata(number: 0, keys: [key.id], primary: key.id),
            let content = KeyringMaterial(ring, [key])
        else {
            preconditionFailure("cannot create a keyring from a key of \(SecretKey.size) bytes")
        }
        return KeyVault(
            cluster: machine.configuration.cluster, content,
            nonce: UInt128(random.next()) << 64 | UInt128(random.next()))
    }

    /// Returns the node's identity with a new boot epoch (the number of this run), as the server
    /// computes it (rule S1).
    private func loadState(_ machine: SimulatedMachine, _ moment: MonotonicAndWallTime)
        -> PersistedNodeState
    {
        let started = UInt64(max(1, moment.wall.milliseconds))
        guard var state = machine.persistedState else {
            return PersistedNodeState(id: machine.id, bootEpoch: started)
        }
        state.bootEpoch = max(state.bootEpoch + 1, started)
        return state
    }

    /// Kills a process, which loses its in-memory state. Its peers' connections are usually reset
    /// shortly afterwards, and the messages that it has already sent still arrive.
    func crash(_ index: Int) {
        let machine = machines[index]
        guard let process = machine.process else { return }
        log { "crash n\(index)" }
        checkCompression(on: machine)
        stopTracing(process)
        machine.process = nil
        machine.isPaused = false
        machine.backlog = []
        checker.recordCrash(index)
        countRareEvents(of: process)
        for (_, link) in process.links.sorted(by: { $0.key < $1.key }) {
            guard let connection = link.connection else { continue }
            connection.isCallerOpen = false
            queue.add(.closedAtCallee(connection), at: max(now, connection.lastArrival) + 1000)
        }
        // One crash in five also takes down the kernel, so inbound connections are not reset until
        // the machine is back.
        let isSilent = Int.random(in: 0..<5, using: &random) == 0
        if !isSilent { breakConnections(to: index) }
        failCalls(at: index)
        followers.disconnect(from: index)
        for session in process.redisSessions { abandon(session) }
    }

    /// Fails a sync. The node stops without sending its output, as the server does, and restarts
    /// after a random delay.
    func failSync(of machine: SimulatedMachine, _ process: SimulatedProcess) {
        log { "sync of n\(machine.index) fails" }
        failedSyncs += 1
        let hasBug = machine.configuration.plantedBugs.contains(.checkpointAfterFailedSync)
        machine.wal?.failSync(of: &process.node, writesCheckpoint: hasBug)
        crash(machine.index)
        let pause = Int64.random(in: 50...500, using: &random) * 1_000_000
        queue.add(.powerOn(machine: machine.index), at: now + pause)
    }

    /// Crashes all machines at once and restarts each after a random delay. Unsynced data is
    /// destroyed only in runs that simulate `--fsync always`; in other runs that would lose
    /// acknowledged writes on all replicas, which only `checkPowerFailures` allows for.
    func blackout() {
        guard areFaultsEnabled,
            machinesInService.allSatisfy({ $0.process?.node.topology != nil })
        else { return }
        log { "blackout" }
        blackouts += 1
        if plan.rewindsClocks { rewindClocks() }
        for machine in machines where machine.process != nil {
            countIfCompressed("blackout", on: machine)
            crash(machine.index)
            if plan.isSynced { machine.wal?.losePower(&random) }
            let pause = Int64.random(in: 50...2_000, using: &random) * 1_000_000
            queue.add(.powerOn(machine: machine.index), at: now + pause)
        }
    }

    func writeCheckpoint(of machine: SimulatedMachine, leavesFiles: Bool) {
        guard let process = machine.process, let wal = machine.wal else { return }
        process.node.now = moment(machine)
        wal.writeCheckpoint(of: &process.node, leavesFiles: leavesFiles)
    }

    private func breakConnections(to index: Int) {
        for machine in machines {
            guard let process = machine.process else { continue }
            for (_, link) in process.links.sorted(by: { $0.key < $1.key }) {
                guard let connection = link.connection, connection.callee.machine == index
                else { continue }
                reset(connection)
            }
        }
    }

    /// Simulates a TCP reset, which reaches the node that opened the connection within a
    /// millisecond.
    func reset(_ connection: SimulatedConnection) {
        connection.isCalleeOpen = false
        let delay = Int64.random(in: 20_000...1_000_000, using: &random)
        queue.add(.closedAtCaller(connection), at: now + delay)
    }

    /// Resumes a paused process and delivers its queued events in order of arrival.
    func resume(_ index: Int) {
        let machine = machines[index]
        guard machine.isPaused else { return }
        log { "resume n\(index)" }
        machine.isPaused = false
        let backlog = machine.backlog
        machine.backlog = []
        for event in backlog { dispatch(event) }
    }
}
