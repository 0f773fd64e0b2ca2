import GrepvineDistCore
import GrepvineEngine
import GrepvineTransport

/// Starts, crashes and resumes simulated processes.
extension Simulator {
    func start(_ index: Int) {
        let machine = machines[index]
        precondition(machine.process == nil, "n\(index) is already running")
        machine.life += 1
        let moment = moment(machine)
        let state = remembered(machine, moment)
        note { "start n\(index), boot epoch \(state.bootEpoch)" }
        if machine.hasDisk { machine.disk = state }
        var configuration = machine.configuration
        let vault = plan.isSealed ? vault(machine) : nil
        configuration.gossipEncryption = plan.isSealed ? .require : .off
        configuration.keyring = vault?.ring
        machine.process = Process(
            configuration: configuration, state: state, vault: vault, seed: dice.next(),
            now: moment, records: machine.records)
        keepMarks(of: machine, leavesFiles: false)
        settle(machine)
    }

    /// Creates a key vault with the real cipher, whose output is deterministic for a seed. Nonces
    /// come from a separate generator, so that encryption does not change the rest of the run.
    private func vault(_ machine: Machine) -> KeyVault {
        var dice = SeededGenerator(
            seed: plan.seed ^ UInt64(machine.index) << 32 ^ UInt64(machine.life))
        guard let key = SecretKey(Array(repeating: UInt8(7), count: SecretKey.size)),
            let ring = Keyring(number: 0, keys: [key.id], primary: key.id),
            let content = KeyringContent(ring, [key])
        else { preconditionFailure("cannot create a keyring from a key of \(SecretKey.size) bytes") }
        return KeyVault(
            cluster: machine.configuration.cluster, content,
            nonce: UInt128(dice.next()) << 64 | UInt128(dice.next()))
    }

    /// Returns the node's identity with a new boot epoch, as the server computes it (S1).
    private func remembered(_ machine: Machine, _ moment: Moment) -> PersistentState {
        let started = UInt64(max(1, moment.wall.milliseconds))
        guard var state = machine.disk else {
            return PersistentState(id: machine.id, bootEpoch: started)
        }
        state.bootEpoch = max(state.bootEpoch + 1, started)
        return state
    }

    /// Kills a process, which loses its in-memory state. Its peers' connections are usually reset
    /// shortly afterwards, and the messages that it has already sent still arrive.
    func crash(_ index: Int) {
        let machine = machines[index]
        guard let process = machine.process else { return }
        note { "crash n\(index)" }
        machine.process = nil
        machine.isPaused = false
        machine.backlog = []
        checker.crashed(index)
        for (_, link) in process.links.sorted(by: { $0.key < $1.key }) {
            guard let connection = link.connection else { continue }
            connection.isCallerOpen = false
            queue.add(.hungUp(connection), at: max(now, connection.lastArrival) + 1000)
        }
        // One crash in five also takes down the kernel, so inbound connections are not reset until
        // the machine is back.
        let isSilent = Int.random(in: 0..<5, using: &dice) == 0
        if !isSilent { breakConnections(to: index) }
        failCalls(at: index)
    }

    /// Crashes all machines at once and restarts each after a random delay. Unsynced data is
    /// destroyed only if the plan syncs every write, because acknowledged writes would otherwise be
    /// lost on all replicas.
    func blackout() {
        guard areFaultsOn, machines.allSatisfy({ $0.process?.node.topology != nil }) else {
            return
        }
        note { "blackout" }
        blackouts += 1
        for machine in machines {
            crash(machine.index)
            if plan.isSynced { machine.records?.losePower(&dice) }
            let pause = Int64.random(in: 50...2_000, using: &dice) * 1_000_000
            queue.add(.power(machine: machine.index), at: now + pause)
        }
    }

    func keepMarks(of machine: Machine, leavesFiles: Bool) {
        guard let process = machine.process else { return }
        machine.records?.keepMarks(
            of: &process.node, leavesFiles: leavesFiles, now: moment(machine))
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

    /// Simulates a TCP reset, which reaches the calling node within a millisecond.
    func reset(_ connection: SimulatedConnection) {
        connection.isCalleeOpen = false
        let delay = Int64.random(in: 20_000...1_000_000, using: &dice)
        queue.add(.broken(connection), at: now + delay)
    }

    /// Resumes a paused process and delivers its queued events in order of arrival.
    func resume(_ index: Int) {
        let machine = machines[index]
        guard machine.isPaused else { return }
        note { "resume n\(index)" }
        machine.isPaused = false
        let backlog = machine.backlog
        machine.backlog = []
        for occurrence in backlog { happen(occurrence) }
    }
}
