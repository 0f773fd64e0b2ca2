import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineTransport

/// Clients that coordinate their own reads and writes. The quorum coordinators, the handling of
/// replies and the choice of a node are the Swift client's own; its connections and timers are
/// modelled here.
extension Simulator {
    /// How long a client waits for an owner, in nanoseconds.
    private static let ownerTimeout: Int64 = 250_000_000

    /// Sends an operation directly to the owners if the client and the operation allow it, and
    /// returns whether it did. The client runs on `home`.
    func beginFanOut(
        _ operation: HistoryChecker.Operation, of client: Int, at home: SimulatedMachine
    ) -> Bool {
        guard let direct = directClients[client], let current = home.process?.node.topology
        else { return false }
        if plan.topologyScript == nil || direct.topology == nil || random.oneIn(4) {
            direct.topology = current
        }
        guard let topology = direct.topology, topology.isUniform(Partition(of: operation.key))
        else { return false }
        let owners = topology.owners(of: Partition(of: operation.key)).shuffled(using: &random)
        let ownerMachines = owners.compactMap { machine(of: $0)?.index }
        guard ownerMachines.count == owners.count, canFanOut(operation, direct, to: ownerMachines)
        else { return false }
        let number = checker.invoke(operation, at: expiryCheckTime)
        let minVersion = operation.usesMinVersion ? checker.committedVersion(of: number) : .zero
        let fanOut = SimulatedFanOut(
            call: calls.count, direct, operation.key, epoch: topology.epoch,
            owners: owners, machines: ownerMachines)
        log {
            "c\(client) \(fanOut.call) \(operation.verb) \(operation.key)"
                + " \(operation.level.rawValue) directly at \(ownerMachines)"
        }
        let request = request(for: operation, of: client, above: minVersion)
        register(.request(request), .key(number), of: client, at: home, start: now)
        fanOuts[fanOut.call] = fanOut
        calls[fanOut.call].epoch = min(topology.epoch, current.epoch)
        if topologies.latest?.changedAt(Partition(of: operation.key)) ?? 0 > topology.epoch {
            count("direct request by a stale topology")
        }
        queue.add(.direct(.ownerTimeout(call: fanOut.call)), at: now + Self.ownerTimeout)
        if operation.kind != .get {
            let version = direct.clock.next(at: wall + direct.skew)
            fanOut.write = DirectWrite(
                owners: owners, level: operation.level, version: version)
            var record = Record.tombstone(operation.key, version)
            if case .set(let value, let expiry) = operation.kind {
                record = Record(
                    key: operation.key, version: version, expiry: expiry, contentType: .text,
                    value: value)
            } else {
                count("direct delete")
            }
            for _ in owners { sendWrite(record.encoded(), of: fanOut) }
        } else {
            let read = DirectRead(
                operation.key, owners: owners, level: operation.level, atLeast: minVersion)
            fanOut.read = read
            fanOut.mayBatch = minVersion == .zero
            for index in 0..<read.initialRequests { sendRead(of: fanOut, wantsValue: index == 0) }
        }
        return true
    }

    /// Returns the node to which a direct client sends a call that it does not coordinate itself.
    func chooseNode(for key: GrepvineKey, of client: Int) -> SimulatedMachine? {
        guard let direct = directClients[client], let topology = direct.topology else { return nil }
        let owners = topology.owners(of: Partition(of: key))
        let nodes = (owners + topology.members.map(\.id).filter { !owners.contains($0) })
            .compactMap { machine(of: $0) }
        let candidates = nodes.map { node in
            NodeCandidate(
                node.process == nil ? .backingOff(until: .distantFuture) : .ready,
                direct.health[node.index] ?? LinkHealth(), isOwner: owners.contains(node.id),
                isStaying: topology.member(node.id)?.state != .leaving)
        }
        guard let index = NodeCandidate.choose(from: candidates, using: &random),
            nodes[index].process != nil
        else { return nil }
        count(owners.contains(nodes[index].id) ? "call to an owner" : "call past silent owners")
        return nodes[index]
    }

    private func canFanOut(
        _ operation: HistoryChecker.Operation, _ client: SimulatedDirectClient, to owners: [Int]
    ) -> Bool {
        switch operation.kind {
        case .get: true
        case .set, .delete:
            operation.level != .one && client.timestampsResumeAt <= now
                && owners.allSatisfy {
                    machines[$0].process != nil && client.health[$0]?.isAvoided != true
                }
        case .expire, .exchange: false
        }
    }

    private func sendWrite(_ record: [UInt8], of fanOut: SimulatedFanOut) {
        var output = IOBuffer()
        if record.count <= ClientRequestBatcher.maxItemSize {
            appendBatch(.writeBatch, record, of: fanOut, to: &output)
        } else {
            output.appendWrite(header(.write, of: fanOut), record: record)
        }
        sendToNextOwner(output.bytes, of: fanOut, wantsValue: false)
    }

    /// Sends reads to owners that have not been contacted. A second request to the same owner means
    /// that read repair is needed, so the call falls back to a node.
    private func sendReads(
        _ requests: [ReadCoordinator.ReplicaRequest], of fanOut: SimulatedFanOut
    ) {
        for request in requests {
            guard fanOut.owners.firstIndex(of: request.owner) == fanOut.sentCount
            else { return fallBack(fanOut) }
            sendRead(of: fanOut, wantsValue: request.wantsValue)
        }
    }

    private func sendRead(of fanOut: SimulatedFanOut, wantsValue: Bool) {
        var output = IOBuffer()
        if fanOut.mayBatch {
            let kind: FrameKind = wantsValue ? .readBatch : .versionBatch
            appendBatch(kind, fanOut.key.bytes, of: fanOut, to: &output)
        } else {
            output.appendRead(
                header(.read, of: fanOut), wantsValue: wantsValue, key: fanOut.key.bytes)
        }
        sendToNextOwner(output.bytes, of: fanOut, wantsValue: wantsValue)
    }

    private func appendBatch(
        _ kind: FrameKind, _ item: [UInt8], of fanOut: SimulatedFanOut, to output: inout IOBuffer
    ) {
        var batcher = ClientRequestBatcher(kind)
        _ = batcher.add(UInt64(fanOut.call), item)
        batcher.flush(to: &output, epoch: fanOut.epoch, clock: fanOut.client.clock.latest)
    }

    private func header(_ kind: FrameKind, of fanOut: SimulatedFanOut) -> FrameHeader {
        FrameHeader(
            kind: kind.rawValue, requestID: UInt64(fanOut.call), epoch: fanOut.epoch,
            clock: fanOut.client.clock.latest.rawValue)
    }

    private func sendToNextOwner(_ bytes: [UInt8], of fanOut: SimulatedFanOut, wantsValue: Bool) {
        let owner = fanOut.machines[fanOut.sentCount]
        fanOut.sentCount += 1
        fanOut.pending[owner] = wantsValue
        send(bytes, toOwner: owner, call: fanOut.call)
    }

    /// Handles a frame from the owner on machine `owner`. Returns false if it is malformed.
    private func handleOwnerFrame(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, from owner: Int, call: Int
    ) -> Bool {
        directClients[calls[call].client]?.health[owner]?.recordInput()
        guard let fanOut = fanOuts[call], let index = fanOut.machines.firstIndex(of: owner),
            let wantsValue = fanOut.pending.removeValue(forKey: owner)
        else { return true }
        observe(HybridTimestamp(rawValue: header.clock), by: fanOut.client)
        // A reply from a newer epoch counts, because the owner has checked the request's (rule M1).
        return FanOutReplies.decode(
            header, body, write: { handleWriteReply($1, of: fanOut, at: index) },
            read: { handleReadReply($1(wantsValue), of: fanOut, at: index) })
    }

    private func handleDisconnect(from owner: Int, call: Int) {
        guard let fanOut = fanOuts[call], let index = fanOut.machines.firstIndex(of: owner),
            fanOut.pending.removeValue(forKey: owner) != nil
        else { return }
        guard let step = fanOut.read?.disconnect(at: index) else {
            return handleWriteReply(.lost, of: fanOut, at: index)
        }
        proceed(fanOut, step)
    }

    private func handleOwnerTimeout(call: Int) {
        guard let fanOut = fanOuts[call] else { return }
        for owner in fanOut.pending.keys {
            fanOut.client.health[owner, default: LinkHealth()].isUnresponsive = true
        }
        guard !fanOut.isAcknowledged else { return reportMissedWrite(fanOut) }
        guard let hedge = fanOut.read?.hedge() else { return fallBack(fanOut) }
        sendReads([hedge], of: fanOut)
        queue.add(.direct(.ownerTimeout(call: call)), at: now + Self.ownerTimeout)
    }

    private func observe(_ timestamp: HybridTimestamp, by client: SimulatedDirectClient) {
        guard timestamp > client.clock.latest,
            !client.clock.observe(timestamp, at: wall + client.skew)
        else { return }
        client.timestampsResumeAt = now + Self.second
    }

    private func handleReadReply(
        _ reply: ReplicaReadReply?, of fanOut: SimulatedFanOut, at index: Int
    ) {
        guard let reply, let step = fanOut.read?.receive(reply, at: index) else {
            return fallBack(fanOut)
        }
        observe(reply.version.clock, by: fanOut.client)
        proceed(fanOut, step)
    }

    private func proceed(_ fanOut: SimulatedFanOut, _ step: DirectRead.Step) {
        switch step {
        case .wait: break
        case .send(let requests): sendReads(requests, of: fanOut)
        case .fallBack: fallBack(fanOut)
        case .finish(let entry):
            count("direct read")
            fanOuts[fanOut.call] = nil
            complete(fanOut, with: .entry(entry))
        }
    }

    private func handleWriteReply(
        _ reply: WriteCoordinator.Reply, of fanOut: SimulatedFanOut, at index: Int
    ) {
        switch reply {
        case .refused(.clockSkew): fanOut.client.timestampsResumeAt = now + Self.second
        case .superseded(let version): observe(version.clock, by: fanOut.client)
        default: break
        }
        if let receipt = fanOut.write?.receive(reply, at: index) {
            count("direct write")
            fanOut.isAcknowledged = true
            complete(fanOut, with: .written(receipt))
        }
        guard fanOut.pending.isEmpty else { return }
        if fanOut.isAcknowledged { reportMissedWrite(fanOut) } else { fallBack(fanOut) }
    }

    private func complete(_ fanOut: SimulatedFanOut, with response: Response) {
        let call = calls[fanOut.call]
        let id = RequestID(session: clients[call.client].session, number: UInt64(fanOut.call))
        reply(response, to: id, from: machines[call.machine])
    }

    /// Ends an acknowledged write, and asks an owner that has it to store hints for the others.
    private func reportMissedWrite(_ fanOut: SimulatedFanOut) {
        fanOuts[fanOut.call] = nil
        guard let write = fanOut.write?.coordinator, !write.missing.isEmpty,
            let holder = write.owners.firstIndex(where: write.holders.contains)
        else { return }
        count("direct write that an owner missed")
        var output = IOBuffer()
        for owner in write.missing {
            let message = MissedWriteMessage(owner: owner, version: write.version, key: fanOut.key)
            output.appendFrame(
                FrameHeader(kind: FrameKind.missedWrite.rawValue, requestID: 0),
                body: message.wireBytes)
        }
        send(output.bytes, toOwner: fanOut.machines[holder], call: fanOut.call)
    }

    /// Retries the call with a node as its coordinator. A write that a read may already have seen
    /// keeps its version; any other write gets a higher one.
    private func fallBack(_ fanOut: SimulatedFanOut) {
        let number = fanOut.call
        fanOuts[number] = nil
        count(fanOut.write == nil ? "fallback of a direct read" : "fallback of a direct write")
        if let node = chooseNode(for: fanOut.key, of: calls[number].client) {
            calls[number].machine = node.index
            calls[number].boot = node.boot
            calls[number].epoch = min(calls[number].epoch, node.process?.epoch ?? 0)
        }
        log { "c\(calls[number].client) \(number) falls back to n\(calls[number].machine)" }
        if let write = fanOut.write?.coordinator, !write.isCertainlyAbsent {
            calls[number].timestampFloor = write.version.clock
            calls[number].isRetry = true
            if fanOut.write?.mayUseNewVersion == false, let request = calls[number].request,
                let pinned = request.retried(write.version)
            {
                calls[number].unpinnedRequest = request
                calls[number].payload = .request(pinned)
            }
        }
        sendToNode(number)
    }

    /// Sends a write as a new one if the attempt whose version it reused turns out to have lost.
    /// Returns whether it did.
    func retryUnpinned(after response: Response, _ number: Int) -> Bool {
        guard case .failure(let failure) = response, failure.code == .conflict, failure.isDefinite,
            let request = calls[number].unpinnedRequest.take()
        else { return false }
        calls[number].payload = .request(request)
        calls[number].isRetry = false
        sendToNode(number)
        return true
    }

    private func sendToNode(_ number: Int) {
        queue.add(
            .request(machine: calls[number].machine, operation: number), at: now + clientLatency())
    }
}

/// Simulates the connections between the owners and the clients that coordinate. A client's frames
/// suffer the same network faults as those of the machine on which it runs.
extension Simulator {
    func dispatch(_ event: DirectClientEvent) {
        switch event {
        case .request(let bytes, let call, let machine, let boot):
            serve(bytes, call: call, at: machines[machine], boot: boot)
        case .reply(let bytes?, let call, let owner): receive(bytes, fromOwner: owner, call: call)
        case .reply(nil, let call, let owner): handleDisconnect(from: owner, call: call)
        case .ownerTimeout(let call): handleOwnerTimeout(call: call)
        }
    }

    func send(_ bytes: [UInt8], toOwner owner: Int, call: Int) {
        let event = DirectClientEvent.request(
            bytes, call: call, machine: owner, boot: machines[owner].boot)
        transmit(event, call: call, owner: owner)
    }

    /// Delivers the event at most once, and in order with the connection's earlier events.
    private func transmit(_ event: DirectClientEvent, call: Int, owner: Int) {
        let home = calls[call].machine
        let (source, target) = event.machine == nil ? (owner, home) : (home, owner)
        guard let client = directClients[calls[call].client],
            let copy = network.copies(from: source, to: target).first
        else { return }
        let arrival = max(now + copy.delay, client.lastArrivals[owner, default: 0] + 1)
        client.lastArrivals[owner] = arrival
        queue.add(.direct(event), at: arrival)
    }

    private func serve(_ bytes: [UInt8], call: Int, at machine: SimulatedMachine, boot: Int) {
        let owner = machine.index
        guard boot == machine.boot, let process = machine.process else {
            return transmit(.reply(nil, call: call, from: owner), call: call, owner: owner)
        }
        trace.fold(bytes)
        process.node.now = moment(machine)
        let client = calls[call].client
        let session = process.directSessions[client] ?? connect(client, to: process)
        var input = IOBuffer()
        var output = IOBuffer()
        input.append(bytes)
        session.receive(&input, node: process.node, output: &output, canDefer: false)
        let now = process.node.now.instant
        session.answered.record(in: &process.node.metrics.operations, at: now)
        process.directSessions[client] = session.state == .client ? session : nil
        drainEffects(machine)
        // The node stops without replying if it cannot persist a write.
        let reply = session.state == .client && machine.process != nil ? output.bytes : nil
        transmit(.reply(reply, call: call, from: owner), call: call, owner: owner)
    }

    /// Returns the node's end of a new connection, after the client's handshake.
    private func connect(_ client: Int, to process: SimulatedProcess) -> RPCSession {
        lastSessionID += 1
        let session = RPCSession(id: lastSessionID, address: "c\(client)")
        var input = IOBuffer()
        var output = IOBuffer()
        let hello = HandshakeHello(role: .client, cluster: "", name: "c\(client)")
        input.appendFrame(
            FrameHeader(kind: FrameKind.hello.rawValue, requestID: 0), body: hello.encoded())
        session.receive(&input, node: process.node, output: &output)
        return session
    }

    private func receive(_ bytes: [UInt8], fromOwner owner: Int, call: Int) {
        // A report of a missed write has no reply.
        guard !bytes.isEmpty else { return }
        let isValid = bytes.withUnsafeBytes { bytes in
            guard case .frame(let header, let body, bytes.count) = FrameDecoder().decode(bytes)
            else { return false }
            return handleOwnerFrame(header, body, from: owner, call: call)
        }
        if !isValid { violations.append("call \(call): n\(owner) sent an invalid reply") }
    }
}
