import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineScan
import GrepvineTransport

/// Executes the effects that the node's state machine returns.
extension Server {
    /// Executes all pending effects in order, then sends the resulting frames, replies and
    /// datagrams in batched system calls.
    func settle() {
        repeat {
            hasResumed = false
            carryOutEffects()
            sendFrames()
            flushTouched()
            if touched.isEmpty { syncAnswers() }
        } while !node.context.isSettled || !touched.isEmpty || hasResumed
        datagrams.flush()
    }

    /// Flushes the dirty sessions. A session that is marked dirty during the flush is left for the
    /// next pass.
    private func flushTouched() {
        let count = touched.count
        for index in 0..<count { flush(touched[index]) }
        touched.removeFirst(count)
    }

    private func carryOutEffects() {
        var rounds = 0
        while !node.context.isSettled, rounds < 16 {
            rounds += 1
            var effects: [Effect] = []
            swap(&effects, &node.context.effects)
            for effect in effects { carryOut(effect) }
            handOver()
            latest = nil
        }
    }

    private func handOver() {
        guard !node.context.replies.plain.isEmpty else { return }
        swap(&replies, &node.context.replies.plain)
        var next = 0
        while next < replies.replies.count {
            let run = replies.run(from: next)
            next = run.upperBound
            guard let session = sessions[replies.replies[run.lowerBound].session] else { continue }
            session.deliver(run, of: replies, node: &node)
            touch(session)
        }
        replies.removeAll()
    }

    private func carryOut(_ effect: Effect) {
        switch effect {
        case .reply(let response, let id): answer(response, id)
        case .keys(let page, let id):
            guard let session = sessions[id.session] else { return }
            session.deliver(page, id.number, node: &node)
            touch(session)
        case .message(let message, let client):
            guard let session = sessions[client] else { return }
            session.deliver(message)
            touch(session)
        case .line(let line, let client):
            guard let session = sessions[client] else { return }
            session.deliver(line: line)
            touch(session)
        case .names(let pattern, let id):
            sessions[id.session]?.find(pattern, for: id.number, node: &node)
        case .clients(let filter, let id): list(filter, to: id)
        case .disconnect(let filter, let id): disconnect(filter, for: id)
        case .datagram(let bytes, let address): sendDatagram(bytes, to: address)
        case .keyring(let effect): carryOut(effect)
        case .peers(let peers): want(peers)
        case .dial(let peer): dial(peer)
        case .search(let task):
            if !search.open(task) { node.handle(.searched(.refusal(task.id)), at: now) }
        case .searchNext(let id): _ = search.next(id)
        case .searchCancel(let id): search.cancel(id)
        case .index(let task):
            if !indexThread.index(task) { node.handle(.indexed(task.refusal), at: now) }
        case .persist(let remembered): persist(remembered)
        case .log(let event): note(event)
        case .resolve(let name): resolveSeed(name)
        case .inquire(let seeds): inquire(seeds)
        case .chaos(let request, let id): answer(carryOut(request), id)
        case .halt(let reason): halt(reason)
        }
    }

    private func answer(_ response: Response, _ id: RequestID) {
        if latest?.id != id.session { latest = sessions[id.session] }
        guard let session = latest else { return }
        session.deliver(response, id.number, node: &node)
        touch(session)
    }

    private func list(_ filter: ClientFilter, to id: RequestID) {
        guard let session = sessions[id.session] else { return }
        let subscriptions = node.publishing.subscriptions
        let lines = found(filter).compactMap { $0.summary(subscriptions, now: now.instant) }
        session.deliver(lines.joined(), id.number, node: &node)
        touch(session)
    }

    private func found(_ filter: ClientFilter) -> [Session] {
        sessions.keys.sorted().compactMap { sessions[$0] }.filter { session in
            session.face == .resp && !session.isEnding
                && filter.accepts(session.id, session.connection.peer.description)
        }
    }

    /// Implements CLIENT KILL: replies to the requester, then closes the matching clients once
    /// their pending replies are sent.
    private func disconnect(_ filter: ClientFilter, for id: RequestID) {
        guard let asker = sessions[id.session] else { return }
        let clients = found(filter)
        asker.deliver(.operated(.count(clients.count), .zero), id.number, node: &node)
        touch(asker)
        for session in clients {
            session.isEnding = true
            touch(session)
        }
    }

    /// Resolves a seed's host name on a separate thread, because a DNS lookup can take seconds.
    private func resolveSeed(_ name: Address) {
        let commands = commands
        _ = WorkerThread("resolve") {
            let found = (try? Resolver.resolve(name)) ?? []
            _ = commands.post(.resolvedSeed(name, found.map(\.address)))
        }
    }

    private func inquire(_ seeds: [Address]) {
        let commands = commands
        let inquiry = SeedInquiry(cluster: configuration.node.cluster, node: node.id)
        _ = WorkerThread.detach("seed-check") {
            _ = commands.post(.inquired(inquiry.findings(seeds)))
        }
    }

    private func halt(_ reason: String) {
        failure = reason
        stopDeadline = now.instant
    }

    private func persist(_ remembered: PersistentState) {
        do {
            try state?.write(remembered)
            records?.owner = remembered.id
            countStateWrites()
        } catch {
            note(LogEvent(.error, "state-write-failed", ["reason": .text("\(error)")]))
        }
    }

    func countStateWrites() {
        node.context.metrics.stateWrites = state?.writes ?? 0
        node.context.metrics.stateSyncs = state?.syncs ?? 0
    }

    /// Bytes of unsent output at which a peer connection takes no more frames. Further frames stay
    /// in the peer's outbox, where they make the node apply backpressure.
    private static let mostBeforePeer = 1 << 20

    /// Moves frames from each peer's outbox to its connection. Without a connection the frames are
    /// discarded, because the node knows that the link is down, unless the peer has connected to
    /// this node and the reverse connection is still being established.
    private func sendFrames() {
        for place in node.context.peers.all.indices {
            let outbox = node.context.peers.all[place].outbox
            guard !outbox.isEmpty else { continue }
            let peer = node.context.peers.all[place].id
            guard let session = links[peer]?.session.flatMap({ sessions[$0] }),
                session.link?.state == .up
            else {
                if !node.context.peers.all[place].isAwaited { outbox.removeAll() }
                continue
            }
            guard session.connection.output.count < Self.mostBeforePeer else {
                outbox.hold()
                continue
            }
            if !screen(outbox: outbox, of: peer, on: session) {
                outbox.drain(into: &session.connection.output)
            }
            touch(session)
        }
    }
}
