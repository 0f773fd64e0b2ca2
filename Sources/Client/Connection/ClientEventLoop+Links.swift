import GrepvineDistCore
import GrepvineTransport

/// Opening, polling and closing connections.
extension ClientEventLoop {
    func connect(_ link: NodeLink) {
        lastToken += 1
        link.token = lastToken
        linksByToken[link.token] = link
        link.attemptDeadline = now + configuration.connectTimeout
        wake(at: link.attemptDeadline)
        link.health.recordProbe(at: now)
        checkLiveness(at: now)
        if let node = configuration.inProcessNode, node.isAt(link.address) {
            return connect(link, inProcess: node)
        }
        if let numeric = SocketAddress(link.address) {
            link.remainingAddresses = [numeric]
            return open(link)
        }
        link.state = .resolving
        let (address, token, resolutions) = (link.address, link.token, resolutions)
        let isStarted = WorkerThread.detach("resolve") {
            let result = Result { () throws(SocketError) in try Resolver.resolve(address) }
            _ = resolutions.post(DNSResolution(token: token, result: result))
        }
        if !isStarted {
            fail(link, Failure(.unavailable, "\(address): cannot start a DNS resolver thread"))
        }
    }

    func handleResolution(_ resolution: DNSResolution) {
        guard let link = linksByToken[resolution.token], link.state == .resolving else { return }
        switch resolution.result {
        case .success(let addresses):
            link.remainingAddresses = addresses
            open(link)
        case .failure(let error): fail(link, Self.unreachable(link, "\(error)"))
        }
    }

    /// Starts connecting to the host's next resolved address, and fails the link if none is left.
    private func open(_ link: NodeLink) {
        var reason = "the host name resolved to no address"
        while !link.remainingAddresses.isEmpty {
            let peer = link.remainingAddresses.removeFirst()
            do throws(SocketError) {
                let connection = try Connection(
                    to: peer, inputLimit: 2 * configuration.maxFrame,
                    outputLimit: 4 * configuration.maxFrame)
                try poller.add(connection.descriptor, token: link.token, interest: .write)
                link.interest = .write
                link.connection = connection
                link.state = .connecting
                return
            } catch {
                reason = "\(error)"
            }
        }
        fail(link, Self.unreachable(link, reason))
    }

    func handle(_ readiness: PollEvent) {
        guard let link = linksByToken[readiness.token], let connection = link.connection
        else { return }
        if link.state == .connecting {
            if readiness.isWritable || readiness.isHungUp { finishConnecting(link, connection) }
            return
        }
        if readiness.isReadable || readiness.isHungUp { receive(link, connection) }
        guard link.connection === connection else { return }
        // A read can complete the TLS handshake, for which the hello waits. A pipe is also
        // readable when it has space again.
        if readiness.isWritable || (tls != nil || connection.isInProcess) && connection.needsFlush {
            markDirty(link)
        }
    }

    private func finishConnecting(_ link: NodeLink, _ connection: Connection) {
        do throws(SocketError) {
            try connection.finishConnecting()
            tls?.start(on: connection, to: link.address, at: now)
            link.state = .handshaking
            link.remainingAddresses = []
            sendHello(link, connection)
        } catch {
            closeSocket(link)
            if link.remainingAddresses.isEmpty {
                fail(link, Self.unreachable(link, "\(error)"))
            } else {
                open(link)
            }
        }
    }

    /// Handles a link's timer: fails an attempt that timed out, or reconnects after the backoff.
    func handleTimer(_ link: NodeLink) {
        switch link.state {
        case .idle: connect(link)
        case .resolving, .connecting, .handshaking:
            // A node delays its answer after repeated failed logins.
            if link.state == .handshaking, let last = link.lastFailure,
                last.code == .unauthenticated
            {
                return fail(link, last)
            }
            var reason = "connection timed out after \(configuration.connectTimeout)"
            if link.state == .handshaking {
                reason += " in the handshake; the node is hung, or \(Self.wrongPortAdvice)"
            }
            fail(link, Self.unreachable(link, reason))
        case .ready: break
        }
    }

    /// Closes a failed connection or attempt and starts its backoff. Its calls are rerouted if that
    /// is safe.
    func fail(_ link: NodeLink, _ failure: Failure) {
        instruments?.failing(link, failure)
        let wasReady = link.state == .ready
        let sent = link.inFlight.sorted { $0.key < $1.key }
        let pendingFanOuts = fanOuts.all.compactMap { fanOut in
            fanOut.endRequest(on: link).map { (fanOut, $0) }
        }
        let queued = link.queue
        let connection = link.connection
        close(link)
        link.failures += 1
        link.lastFailure = failure
        link.retryAt = now + backoff(link.failures)
        if let connection {
            for (_, call) in sent {
                guard case .sent(_, _, let start) = call.stage else { continue }
                handleDisconnect(call, start: start, on: link, connection, failure)
            }
            for (fanOut, index) in pendingFanOuts {
                handleDisconnect(
                    fanOut, at: index, wasTransmitted: fanOut.id < link.firstUnsentFanOutID)
            }
        }
        for call in queued {
            call.stage = .unrouted
            call.tried.append(link.address)
            call.connectionFailures.append(failure)
            backlog.append(call)
        }
        if wasReady {
            updateMemberLinks()
            refreshIfStale(epoch: .max, at: nil)
        } else if link.failures.isMultiple(of: 8),
            links.values.contains(where: { $0.state == .ready })
        {
            // The member may have come back with another address for clients.
            refreshIfStale(epoch: .max, at: nil)
        }
        removeIfUnused(link)
    }

    /// Closes the connection and resets the link, without completing its calls.
    func close(_ link: NodeLink) {
        instruments?.closing(link)
        closeSocket(link)
        endTracking(on: link)
        linksByToken[link.token] = nil
        link.state = .idle
        link.node = nil
        link.attemptDeadline = .distantFuture
        link.remainingAddresses = []
        link.queue = []
        link.inFlight = [:]
        link.writes.removeAll()
        link.reads.removeAll()
        link.gets.removeAll()
        link.health.recordClose()
        (link.abandonedOpens, link.openGreps, link.suspects) = ([], [], [])
    }

    /// Closes the connections to nodes outside the topology once their calls and greps have ended.
    /// The client keeps them as long as it has no connection to a member.
    func closeOutsideLinks() {
        guard memberLinks.contains(where: { $0.state == .ready }) else { return }
        for link in Array(links.values) where link.state == .ready && link.membership == .outside {
            if link.isUnused {
                close(link)
                removeIfUnused(link)
            } else {
                wake(at: now + .milliseconds(100))
            }
        }
    }

    private func closeSocket(_ link: NodeLink) {
        guard let connection = link.connection else { return }
        // Removal fails only for an unregistered descriptor, and closing unregisters it anyway.
        try? poller.remove(connection.descriptor)
        connection.close()
        link.connection = nil
    }

    private func backoff(_ failures: Int) -> Duration {
        Backoff(from: configuration.minBackoff, to: configuration.maxBackoff)
            .delay(doublings: failures - 1).jittered(by: 0.5, using: &random)
    }

    static let wrongPortAdvice = "this is not its RPC port (--port, 7946 by default)"

    static func unreachable(_ link: NodeLink, _ reason: String) -> Failure {
        Failure(.unavailable, "\(link.address): \(reason)")
    }
}

/// Output batching: each connection is flushed at the end of an event loop iteration, not per call.
extension ClientEventLoop {
    func markDirty(_ link: NodeLink) {
        guard !link.isDirty else { return }
        link.isDirty = true
        dirty.append(link)
    }

    func flushAll() {
        readRotation = Int(fanOuts.nextID / PartitionOwnerLinks.callsPerRotation)
        fanOuts.closeGroup()
        // Links that are marked dirty meanwhile are left for the next call.
        let count = dirty.count
        for index in 0..<count {
            let link = dirty[index]
            link.isDirty = false
            if let connection = link.connection { flush(link, connection) }
        }
        dirty.removeFirst(count)
    }

    /// Moves the batched replica reads and writes for this node into the connection's output
    /// buffer.
    func flushBatches(of link: NodeLink) {
        guard let connection = link.connection else { return }
        let (epoch, timestamp) = (link.batchEpoch, clock.latest)
        link.writes.flush(to: &connection.output, epoch: epoch, clock: timestamp)
        link.reads.flush(to: &connection.output, epoch: epoch, clock: timestamp)
        link.gets.flush(to: &connection.output, epoch: epoch, clock: timestamp)
    }

    /// Prepares the link's batches for a request that was routed in `epoch`. A frame has one epoch
    /// for all of its items.
    func useBatches(of link: NodeLink, for epoch: UInt64) {
        guard link.batchEpoch != epoch else { return }
        flushBatches(of: link)
        link.batchEpoch = epoch
    }

    private func flush(_ link: NodeLink, _ connection: Connection) {
        flushBatches(of: link)
        let before = connection.bytesSent
        let outcome = connection.flush()
        if connection.bytesSent > before { link.firstUnsentFanOutID = fanOuts.nextID }
        switch outcome {
        case .done, .withheld: setInterest(link, connection, .read)
        case .wouldBlock: setInterest(link, connection, [.read, connection.writeInterest])
        case .failed: fail(link, failure(of: connection, link, "connection failed while sending"))
        }
    }

    private func setInterest(_ link: NodeLink, _ connection: Connection, _ interest: PollInterest) {
        guard link.interest != interest else { return }
        do throws(SocketError) {
            try poller.modify(connection.descriptor, token: link.token, interest: interest)
            link.interest = interest
        } catch {
            fail(link, Self.unreachable(link, "\(error)"))
        }
    }
}
