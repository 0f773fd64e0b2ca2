import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineReplication
import GrepvineScan
import GrepvineServices
import GrepvineTransport

/// Executes a node's effects and sends its frames on the simulated network and disk, as the server
/// does on real ones.
extension Simulator {
    func drainEffects(_ machine: SimulatedMachine) {
        guard let process = machine.process, persist(machine, process) else { return }
        repeat {
            process.countClientMemory()
            process.node.context.slice.begin()
            process.node.grantMemory()
            while !process.node.context.isDrained {
                var effects: [NodeEffect] = []
                swap(&effects, &process.node.effects)
                for effect in effects { perform(effect, of: machine, process) }
                deliverFastPathReplies(process)
                process.countClientMemory()
                process.node.grantMemory()
            }
        } while resumeRedisSessions(process)
        if !process.redisSessions.isEmpty {
            // A Redis connection that receives a reply may run further commands.
            guard persist(machine, process) else { return }
            sendRedisOutput(process)
        }
        collectSpans(of: process)
        followers.logStoredVersions(of: machine, process)
        sendFrames(of: process)
        guard !process.isStopping else { return crash(machine.index) }
        let wake = max(now, process.node.nextWake.nanoseconds)
        guard process.wakeTime.map({ wake < $0 }) ?? true, wake < .max else { return }
        process.wakeTime = wake
        queue.add(.wake(machine: machine.index, boot: machine.boot), at: wake)
    }

    /// Writes the node's new records to its disk. Returns false if a failure stopped the node.
    private func persist(_ machine: SimulatedMachine, _ process: SimulatedProcess) -> Bool {
        guard let wal = machine.wal else { return true }
        if wal.failsNextSync, areFaultsEnabled, process.node.replica.hasUnpersisted,
            process.node.topology != nil
        {
            failSync(of: machine, process)
            return false
        }
        if !machine.configuration.plantedBugs.contains(.repliesBeforePersist) {
            wal.write(&process.node)
        }
        // A disk with a backlog of unsynced writes is slow to write a checkpoint.
        if process.node.replica.needsCheckpoint(process.node.context),
            !wal.defersSyncs || random.oneIn(8)
        {
            writeCheckpoint(of: machine, leavesFiles: false)
        }
        guard !wal.defersSyncs else { return true }
        // Checkpoint and sync at random times. Some checkpoints leave obsolete files behind, as a
        // crash would.
        switch Int.random(in: 0..<100, using: &random) {
        case 0: writeCheckpoint(of: machine, leavesFiles: Bool.random(using: &random))
        case 1..<20: wal.sync()
        default: break
        }
        return true
    }

    private func perform(
        _ effect: NodeEffect, of machine: SimulatedMachine, _ process: SimulatedProcess
    ) {
        switch effect {
        case .reply(let response, let id) where id.session >= SimulatedRedisSession.firstID:
            if let client = process.stalledClient(id.session), client.requestCount > 0 {
                return stalledClients.receive(response, by: client)
            }
            guard let session = process.redisSession(id.session) else { return }
            session.connection.deliver(
                response, id.number, node: &process.node, output: &session.output)
        case .reply(let response, let id) where id.session == SimulatedOperator.session:
            handleOperatorReply(response)
        case .reply(let response, let id):
            if let connection = followers.connections[id.session] {
                let event = FollowerEvent.response(response, number: id.number, connection)
                return queue.add(.follower(event), at: now + clientLatency())
            }
            guard let link = nearCaches.links[id.session] else {
                return reply(response, to: id, from: machine)
            }
            nearCaches.reply(response, id.number, on: link, from: process)
        case .keys(let page, let id):
            guard let session = process.redisSession(id.session) else { return }
            session.connection.deliver(
                page, id.number, node: &process.node, output: &session.output)
        case .listKeys(let selection, let id):
            process.redisSession(id.session)?.connection
                .scanKeys(selection, for: id.number, node: &process.node)
        case .message(let message, let id):
            guard let session = process.redisSession(id) else { return }
            let payloads = process.node.context.budget.shared
            session.connection.deliver(message, payloads, output: &session.output)
        case .resume(let id): process.stalledClient(id)?.budget.resume(process.node.context.budget)
        case .invalidation, .monitorLine, .listClients, .disconnect: break
        case .datagram(let bytes, let address):
            send(process.vault?.encrypt(bytes) ?? bytes, to: address, from: machine)
        case .keyring(let effect):
            guard let event = process.vault?.perform(effect) else { return }
            process.node.handle(.keyring(event), at: moment(machine))
        case .peers(let peers): updatePeers(peers, machine, process)
        case .dial(let peer):
            guard process.links[peer]?.connection == nil else { return }
            queue.add(.connect(machine: machine.index, boot: machine.boot, peer: peer), at: now)
        case .search(let task):
            countIfCompressed("grep", on: machine)
            process.searches.submit(task, now: moment(machine).instant)
            scheduleSearch(machine, process)
        case .searchNext(let id, let allowance):
            process.searches.requestBatch(id, allowance: allowance)
            scheduleSearch(machine, process)
        case .searchCancel(let id):
            guard let report = process.searches.cancel(id) else { return }
            process.node.handle(.searched(report), at: moment(machine))
        case .match(let command):
            process.matcher.submit(command)
            scheduleSearch(machine, process)
        case .index(let task):
            // Indexing takes a fixed 200 ms, as for a full segment, and consumes no random numbers.
            queue.add(
                .index(machine: machine.index, boot: machine.boot, task), at: now + 200_000_000)
        case .compress(let job):
            // Some jobs take so long that their records are overwritten, moved or evicted.
            let longest: Int64 = compressionRandom.oneIn(8) ? 500_000_000 : 5_000_000
            let delay = Int64.random(in: 50_000...longest, using: &compressionRandom)
            queue.add(.compress(machine: machine.index, boot: machine.boot, job), at: now + delay)
        case .persist(let state):
            if state.topology?.plan != nil { countIfCompressed("move", on: machine) }
            if machine.hasDisk { machine.persistedState = state }
            observe(state, of: machine, process)
        case .resolve, .diagnoseSeeds, .chaos, .credentials, .decode, .accessChanged: break
        case .shutDown: requestStop(of: machine, process, haltReason: nil)
        case .halt(let reason): requestStop(of: machine, process, haltReason: reason)
        case .log(let event):
            log {
                String(
                    decoding: LogLineFormatter.text(event, node: machine.name, at: wall),
                    as: UTF8.self)
            }
        }
    }

    private func send(_ bytes: [UInt8], to address: Address, from machine: SimulatedMachine) {
        guard let target = addresses.firstIndex(of: address) else { return }
        for copy in network.copies(from: machine.index, to: target) {
            let event = SimulatedEvent.datagram(bytes, from: machine.index, to: target)
            queue.add(event, at: now + copy.delay)
        }
    }

    private func scheduleSearch(_ machine: SimulatedMachine, _ process: SimulatedProcess) {
        guard process.searches.hasWork || process.matcher.hasWork, !process.isSearchScheduled
        else { return }
        process.isSearchScheduled = true
        let delay = Int64.random(in: 50_000...5_000_000, using: &random)
        queue.add(.search(machine: machine.index, boot: machine.boot), at: now + delay)
    }

    /// Runs an index task and delivers its result to the node.
    func index(_ index: Int, boot: Int, _ task: TrigramIndexTask) {
        guard boot == machines[index].boot, machines[index].process != nil else { return }
        let report = task.run()
        drive(index) { $0.handle(.indexed(report), at: $1) }
        checkPrefixLookup(on: machines[index])
    }

    func search(_ index: Int, boot: Int) {
        guard boot == machines[index].boot, let process = machines[index].process else { return }
        process.isSearchScheduled = false
        let time = moment(machines[index]).instant
        for report in process.searches.advance(clock: { time }) {
            drive(index) { $0.handle(.searched(report), at: $1) }
        }
        var matched: [[ChangeMatchReport]] = []
        process.matcher.advance(clock: { time }, exchange: { matched.append($0) })
        for reports in matched where !reports.isEmpty && machines[index].process === process {
            drive(index) { $0.handle(.matched(reports), at: $1) }
        }
        scheduleSearch(machines[index], process)
    }

    private func sendFrames(of process: SimulatedProcess) {
        for peer in process.node.peers.all where !peer.outbox.isEmpty {
            let connection = process.links[peer.id]?.connection
            // If the peer connected first, keep the frames for it queued until this node's own
            // connection to it is up.
            if peer.isDialingBack, connection?.link.state != .up { continue }
            peer.outbox.drain { bytes in
                guard let connection, connection.link.state == .up else { return }
                forEachFrame(bytes) { send($0, on: connection, toCallee: true) }
            }
        }
    }

    /// Splits `bytes` into frames, so that each can be dropped or delayed independently.
    private func forEachFrame(_ bytes: UnsafeRawBufferPointer, _ send: ([UInt8]) -> Void) {
        let decoder = FrameDecoder(limit: FrameHeader.maxFrameSize)
        var rest = bytes
        while !rest.isEmpty {
            guard case .frame(let header, _, let length) = decoder.decode(rest) else {
                violations.append("a node's outbox contains an invalid frame")
                return
            }
            switch PeerMessageKind(rawValue: header.kind) {
            case .deltaBatch: count("write sent as a delta")
            case .deltaBaseMissing: count("delta without its base")
            default: break
            }
            send(Array(rest[..<(rest.startIndex + length)]))
            rest = UnsafeRawBufferPointer(rebasing: rest[(rest.startIndex + length)...])
        }
    }

    private func isWrite(_ frame: [UInt8]) -> Bool {
        frame.withUnsafeBytes { bytes in
            guard case .frame(let header, _, _) = FrameDecoder().decode(bytes) else { return false }
            return [PeerMessageKind.write, .deltaBatch, .writeBatch, .acceptBatch].contains(
                PeerMessageKind(rawValue: header.kind))
        }
    }

    func send(_ bytes: [UInt8], on connection: SimulatedConnection, toCallee: Bool) {
        let ends = (connection.caller.machine, connection.callee.machine)
        let (source, target) = toCallee ? ends : (ends.1, ends.0)
        guard !isLostSelectively(bytes, from: source, to: target) else { return }
        var copies = network.copies(from: source, to: target)
        // Never duplicate a write frame, as TCP never would. Other frames tolerate duplication, but
        // reporting "nothing was written" relies on an owner not accepting a copy of a write that
        // it has rejected (rule W4). Retries already test writes that are sent twice.
        if copies.count > 1, isWrite(bytes) { copies.removeLast() }
        guard !copies.isEmpty, let sent = transmit(bytes.count, on: connection, toCallee: toCallee)
        else { return }
        for copy in copies {
            var time = sent + copy.delay
            if copy.keepsOrder {
                time = max(time, connection.lastArrival + 1)
                connection.lastArrival = time
            }
            queue.add(.frames(bytes, connection, toCallee: toCallee), at: time)
        }
    }
}
