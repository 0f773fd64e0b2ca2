import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineReplication
import GrepvineScan
import GrepvineServices
import GrepvineStorage
import GrepvineTransport

/// Executes the effects of the node's state machine: the actions, such as sending a reply, that it
/// asks the server to perform.
extension Server {
    /// Executes all pending effects in order, then sends the resulting frames, replies and
    /// datagrams in batched system calls.
    func drainEffects() {
        repeat {
            hasResumed = false
            performEffects()
            sendFrames()
            flushDirtySessions()
            if dirtySessions.isEmpty { withDisk { $0.beginGroupCommit(&node, now: now.instant) } }
        } while !node.context.isDrained || !dirtySessions.isEmpty || hasResumed
        datagrams.flush()
        if node.context.metrics.ingest.hasFinishedBatches {
            node.context.metrics.ingest.recordFinishedBatches(at: SystemClock.instant())
        }
    }

    /// Sends the pending output of the sessions marked dirty. A session that is marked dirty
    /// meanwhile is left for the next call.
    private func flushDirtySessions() {
        let count = dirtySessions.count
        for index in 0..<count { flush(dirtySessions[index]) }
        dirtySessions.removeFirst(count)
    }

    private func performEffects() {
        var rounds = 0
        while !node.context.isDrained, rounds < 16 {
            rounds += 1
            var effects: [NodeEffect] = []
            swap(&effects, &node.context.effects)
            for effect in effects { perform(effect) }
            // Growing the array again in every iteration would make malloc merge its free lists.
            if node.context.effects.isEmpty, effects.capacity < 1 << 14 {
                effects.removeAll(keepingCapacity: true)
                swap(&effects, &node.context.effects)
            }
            deliverFastPathReplies()
            lastRepliedSession = nil
        }
    }

    private func deliverFastPathReplies() {
        guard !node.context.replies.fastPath.isEmpty else { return }
        swap(&fastPathReplies, &node.context.replies.fastPath)
        var next = 0
        while next < fastPathReplies.replies.count {
            let run = fastPathReplies.sessionRange(from: next)
            next = run.upperBound
            guard let session = sessions[fastPathReplies.replies[run.lowerBound].session] else {
                continue
            }
            session.deliver(run, of: fastPathReplies, node: &node)
            markDirty(session)
        }
        fastPathReplies.removeAll()
    }

    private func perform(_ effect: NodeEffect) {
        switch effect {
        case .reply(let response, let id): reply(response, id)
        case .keys(let page, let id):
            guard let session = sessions[id.session] else { return }
            session.deliver(page, id.number, node: &node)
            markDirty(session)
        case .message(let message, let client):
            guard let session = sessions[client] else { return }
            session.deliver(message, node.context.budget.shared)
            if session.isClosing { node.pubSub.sessionClosed(client) }
            // Unlike payloads, names are copied for each receiver.
            let nameBytes = message.channel.count + (message.pattern?.count ?? 0)
            if nameBytes > 256 { countMemory(of: session) }
            finishPush(to: session)
        case .invalidation(let message, let client):
            guard let session = sessions[client] else { return }
            session.deliver(message)
            finishPush(to: session)
        case .monitorLine(let line, let client):
            guard let session = sessions[client] else { return }
            session.deliver(line: line)
            markDirty(session)
        case .listKeys(let selection, let id):
            sessions[id.session]?.find(selection, for: id.number, node: &node)
        case .listClients(let filter, let id): listClients(filter, to: id)
        case .disconnect(let filter, let id): disconnect(filter, for: id)
        case .datagram(let bytes, let address): sendDatagram(bytes, to: address)
        case .keyring(let effect): perform(effect)
        case .peers(let peers): updatePeers(peers)
        case .dial(let peer): dial(peer)
        case .search(let task):
            if !searchThread.open(task) { node.handle(.searched(.rejection(task.id)), at: now) }
        case .searchNext(let id, let allowance): _ = searchThread.next(id, allowance: allowance)
        case .searchCancel(let id): searchThread.cancel(id)
        case .match(let command): matchThread.submit(command)
        case .index(let task):
            let directory =
                node.replica.store.configuration.spills ? configuration.dataDirectory : nil
            if !indexThread.index(task, directory: directory) {
                node.handle(.indexed(task.failureReport), at: now)
            }
        case .compress(let job): _ = compressionThread.post { job.run() }
        case .persist(let persistentState): persist(persistentState)
        case .log(let event): logEvent(event)
        case .resolve(let name): resolveSeed(name)
        case .diagnoseSeeds(let seeds): checkSeeds(seeds)
        case .chaos(let request, let id): reply(perform(request), id)
        case .credentials(let task): _ = credentialThread.post { task.run() }
        case .decode(let task, let id): _ = decodeThread.post { (task(), id) }
        case .resume(let client):
            guard let session = sessions[client] else { return }
            session.resume(node.context.budget)
            markDirty(session)
        case .accessChanged: revalidateSessions()
        case .halt(let reason): halt(reason)
        case .shutDown:
            hasLeft = true
            beginShutdown()
        }
    }

    /// Push messages reserve no memory, and one turn can copy too many to wait for the eviction.
    private func finishPush(to session: ServerSession) {
        markDirty(session)
        guard node.context.budget.bytes / 2 > node.context.budget.limit,
            node.context.budget.bytes(ofSession: session.id) > MemoryBudget.largeSize
        else { return }
        disconnectSlow(session, "output-limit")
        session.connection.output.removeAll()
        session.connection.output.trim()
    }

    private func reply(_ response: Response, _ id: RequestID) {
        if lastRepliedSession?.id != id.session { lastRepliedSession = sessions[id.session] }
        guard let session = lastRepliedSession else {
            if id.session == Self.departureSession { handleDepartureReply(response) }
            return
        }
        session.deliver(response, id.number, node: &node)
        markDirty(session)
    }

    private func listClients(_ filter: ClientFilter, to id: RequestID) {
        guard let session = sessions[id.session] else { return }
        let subscriptions = node.pubSub.subscriptions
        let lines = matchingClients(filter).compactMap {
            $0.summary(subscriptions, now: now.instant)
        }
        session.deliver(lines.joined(), id.number, node: &node)
        markDirty(session)
    }

    private func matchingClients(_ filter: ClientFilter) -> [ServerSession] {
        sessions.keys.sorted().compactMap { sessions[$0] }.filter { session in
            session.frontend == .resp && !session.isClosing
                && filter.accepts(
                    session.id, session.connection.peer.description, node.pubSub.subscriptions)
        }
    }

    /// Implements CLIENT KILL: replies to the requester, then closes the matching clients once
    /// their pending replies are sent. A blocked client is closed at once.
    private func disconnect(_ filter: ClientFilter, for id: RequestID) {
        guard let requester = sessions[id.session] else { return }
        let clients = matchingClients(filter)
        requester.deliver(.atomic(.count(clients.count), .zero), id.number, node: &node)
        markDirty(requester)
        for session in clients {
            session.kill(node: &node)
            markDirty(session)
        }
    }

    /// Resolves a seed's host name on a separate thread, because a DNS lookup can take seconds.
    private func resolveSeed(_ name: Address) {
        let commands = commands
        // If no thread can be created, the next periodic lookup tries again.
        _ = WorkerThread.detach("resolve") {
            let found = (try? Resolver.resolve(name)) ?? []
            _ = commands.post(.resolvedSeed(name, found.map(\.address)))
        }
    }

    private func checkSeeds(_ seeds: [Address]) {
        let commands = commands
        let check = SeedConnectivityCheck(
            cluster: configuration.node.cluster, node: node.id, certificates: certificates)
        _ = WorkerThread.detach("seed-check") {
            _ = commands.post(.seedsChecked(check.findings(seeds)))
        }
    }

    /// Stops the node with a fatal error.
    func halt(_ reason: String) {
        failure = reason
        disk?.halt()
        stopDeadline = now.instant
    }

    private func persist(_ persistentState: PersistedNodeState) {
        do {
            try stateFile?.write(persistentState)
            try joinIDFile?.record(persistentState)
            disk?.wal.owner = persistentState.id
            updateStateFileMetrics()
        } catch {
            // The frames that are about to be sent may contain a vote, or rely on the new epoch.
            handleDiskFailure(error)
        }
    }

    func updateStateFileMetrics() {
        node.context.metrics.stateWrites = stateFile?.writes ?? 0
        node.context.metrics.stateSyncs = stateFile?.syncs ?? 0
    }

    /// Bytes of unsent output at which a peer connection takes no more frames. Further frames stay
    /// in the peer's outbox, where they make the node apply backpressure.
    private static let maxPeerOutputBytes = 1 << 20

    /// Moves the frames queued for each peer to the outbound connection to that peer. If the
    /// connection is not up, the frames are discarded, since the node knows that the link is down.
    /// They are kept only while this node is still connecting back to a peer that connected first.
    private func sendFrames() {
        for index in node.context.peers.all.indices {
            let outbox = node.context.peers.all[index].outbox
            guard !outbox.isEmpty else { continue }
            let peer = node.context.peers.all[index].id
            guard let session = links[peer]?.session.flatMap({ sessions[$0] }),
                session.link?.state == .up
            else {
                if !node.context.peers.all[index].isDialingBack { outbox.removeAll() }
                continue
            }
            guard session.connection.output.count < Self.maxPeerOutputBytes else {
                outbox.markBlocked()
                continue
            }
            if !injectFaults(outbox: outbox, of: peer, on: session) {
                outbox.drain(into: &session.connection.output)
            }
            markDirty(session)
        }
    }
}
