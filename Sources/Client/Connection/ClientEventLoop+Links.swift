package import GrepvineDistCore
package import GrepvineTransport
import Synchronization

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
            link.knownAddresses = [numeric]
            return openKnownAddresses(of: link, otherwise: "the address is invalid")
        }
        link.state = .resolving
        let address = link.address
        let token = link.token
        let resolutions = resolutions
        let isStarted = WorkerThread.detach("resolve") {
            let result = Result { () throws(SocketError) in try Resolver.resolve(address) }
            _ = resolutions.post(DNSResolution(token: token, result: result))
        }
        if !isStarted {
            openKnownAddresses(of: link, otherwise: "cannot start a DNS resolver thread")
        }
    }

    func handleResolution(_ resolution: DNSResolution) {
        guard let link = linksByToken[resolution.token], link.state == .resolving else { return }
        switch resolution.result {
        case .success(let addresses):
            // The address that has worked comes first, unless the name no longer leads there.
            let last = link.knownAddresses.first
            link.knownAddresses = addresses.filter { $0 == last } + addresses.filter { $0 != last }
            openKnownAddresses(of: link, otherwise: "the host name resolved to no address")
        case .failure(let error): openKnownAddresses(of: link, otherwise: "\(error)")
        }
    }

    private func openKnownAddresses(of link: NodeLink, otherwise reason: String) {
        link.remainingAddresses = link.knownAddresses
        open(link, after: Self.unreachable(link, reason))
    }

    /// Starts connecting to the host's next address. Fails the link if none is left, with
    /// `failure` unless there is a later one.
    private func open(_ link: NodeLink, after failure: GrepvineError) {
        var failure = failure
        closeSocket(link)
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
                // An address that drops packets must leave time for the next one.
                let share = link.remainingAddresses.isEmpty ? 1 : 2
                link.attemptDeadline = now + configuration.connectTimeout / share
                return wake(at: link.attemptDeadline)
            } catch {
                failure = Self.unreachable(link, "\(error)")
            }
        }
        fail(link, failure)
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
            if !link.remainingAddresses.isEmpty {
                link.attemptDeadline = now + configuration.connectTimeout
            }
            sendHello(link, connection)
        } catch {
            fail(link, Self.unreachable(link, "\(error)"))
        }
    }

    /// Handles a link's timer: fails an attempt that timed out, or reconnects after the backoff.
    func handleTimer(_ link: NodeLink) {
        switch link.state {
        case .idle: connect(link)
        case .resolving:
            let reason =
                "the lookup of the host name timed out after \(configuration.connectTimeout)"
            openKnownAddresses(of: link, otherwise: reason)
        case .connecting, .handshaking:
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
    /// is safe. An attempt first goes on to the host's next address, unless the login has failed.
    func fail(_ link: NodeLink, _ failure: GrepvineError) {
        if link.state == .handshaking { link.handshakeFailure = failure }
        if !link.remainingAddresses.isEmpty, failure.code != .unauthenticated {
            return open(link, after: failure)
        }
        let failure = link.handshakeFailure ?? failure
        instruments?.failing(link, failure)
        let wasReady = link.state == .ready
        let sent = link.inFlight.sorted { $0.key < $1.key }
        let pendingFanOuts = fanOuts.all.compactMap { fanOut in
            fanOut.endRequest(on: link).map { (fanOut, $0) }
        }
        let queued = link.queue.takeAll()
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
        link.handshakeFailure = nil
        link.inFlight = [:]
        link.polls = []
        link.writes.removeAll()
        link.reads.removeAll()
        link.gets.removeAll()
        link.health.recordClose()
        link.abandonedOpens = []
        link.openGreps = []
        link.suspects = []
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
        let range = configuration.reconnectDelay
        let backoff = Backoff(from: range.lowerBound, to: range.upperBound)
        return backoff.delay(doublings: failures - 1).jittered(by: 0.5, using: &random)
    }

    private static let wrongPortAdvice = "this is not its RPC port (--port, 7946 by default)"

    static func unreachable(_ link: NodeLink, _ reason: String) -> GrepvineError {
        GrepvineError.notApplied(.unavailable, "\(link.address): \(reason)")
    }

    func connect(_ link: NodeLink, inProcess node: any InProcessNode) {
        do {
            let (pipe, id) = try node.connect(certificateName: tls?.certificateName)
            let connection = Connection(
                pipe, inputLimit: 2 * configuration.maxFrame,
                outputLimit: 4 * configuration.maxFrame)
            try poller.add(connection.descriptor, token: link.token, interest: .read)
            link.connection = connection
            link.interest = .read
            link.state = .handshaking
            inProcessConnection.store(id, ordering: .relaxed)
            sendHello(link, connection)
        } catch {
            fail(link, Self.unreachable(link, (error as? GrepvineError)?.message ?? "\(error)"))
        }
    }

    /// Completes a read that the node in this process can serve at once, and returns whether it
    /// did. It runs on the caller's thread, before the call is submitted.
    func completeInProcess(_ call: PendingCall) -> Bool {
        guard let node = configuration.inProcessNode, case .owner = call.target,
            case .get(let key, let level, let atLeast, let mode) = call.request, mode != .header,
            let (entry, time) = node.read(
                key, level, atLeast: atLeast, on: inProcessConnection.load(ordering: .relaxed))
        else { return false }
        nearCache?.complete(call.request, response: .entry(entry))
        call.finish(with: PendingCall.Reply(result: .success(.entry(entry)), time: time))
        call.complete()
        return true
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
        if fanOuts.closeGroup() { completionDelay.recordSend(at: now) }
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
        let epoch = link.batchEpoch
        let timestamp = clock.latest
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

/// The connection handshake and the handling of incoming frames.
extension ClientEventLoop {
    private func sendHello(_ link: NodeLink, _ connection: Connection) {
        var hello = HandshakeHello(
            role: .client, cluster: configuration.cluster ?? "", name: configuration.name)
        hello.credentials = configuration.credentials?.value
        hello.isNoTouch = configuration.isNoTouch
        let header = FrameHeader(kind: FrameKind.hello.rawValue, requestID: 0)
        connection.output.appendFrame(header, body: hello.encoded())
        markDirty(link)
    }

    func receive(_ link: NodeLink, _ connection: Connection) {
        switch connection.fill(expecting: Self.readSize) {
        case .read: link.health.recordInput()
        case .wouldBlock: return
        case .full: return fail(link, Self.unreachable(link, "input buffer limit exceeded"))
        case .closed:
            return fail(link, failure(of: connection, link, "connection closed by the node"))
        case .failed:
            return fail(link, failure(of: connection, link, "connection failed while receiving"))
        }
        while link.connection === connection, readFrame(link, connection) {}
        // Release the memory of an unusually large reply instead of holding it until the connection
        // closes.
        connection.shrink(keeping: Self.retainedBufferSize)
        decompressor.shrink(keeping: Self.retainedBufferSize)
    }

    /// The size of a read, which holds the replies to several full frames of small requests.
    private static let readSize = 64 << 10
    private static let retainedBufferSize = 1 << 20

    /// Decodes and handles one frame. Returns false if the next frame is incomplete or invalid.
    private func readFrame(_ link: NodeLink, _ connection: Connection) -> Bool {
        // Safe: `readable` is valid until the input changes, which only `consume` below does.
        let bytes = unsafe UnsafeRawBufferPointer(connection.input.readable)
        switch unsafe decoder.decode(bytes) {
        case .needMore: return false
        case .invalid where link.state == .handshaking:
            let reason = "the reply is not a Grepvine RPC frame, so \(Self.wrongPortAdvice)"
            fail(link, Self.unreachable(link, reason))
            return false
        case .invalid(let error):
            fail(link, Self.unreachable(link, "invalid Grepvine RPC frame: \(error)"))
            return false
        case .frame(let header, let body, let length):
            do {
                let body = unsafe try decompressedBody(header, body)
                unsafe try handleFrame(header, body, link)
            } catch {
                fail(link, Self.unreachable(link, "malformed message: \(error)"))
            }
            connection.input.consume(length)
            return true
        }
    }

    private func decompressedBody(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer
    ) throws(DecompressionError) -> UnsafeRawBufferPointer {
        guard header.flags.contains(.compressed) else { return unsafe body }
        return unsafe try decompressor.decompress(body, limit: configuration.maxFrame)
    }

    private func handleFrame(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, _ link: NodeLink
    ) throws(MsgpackError) {
        switch (link.state, FrameKind(rawValue: header.kind)) {
        case (.handshaking, .welcome):
            handleWelcome(link, unsafe try HandshakeWelcome(decoding: body), clock: header.clock)
        case (.handshaking, .rejected):
            var failure = unsafe try GrepvineError(decoding: body)
            failure.message = "\(link.address) rejected the handshake: \(failure.message)"
            fail(link, failure)
        case (.ready, .response):
            let response = unsafe try Response(decoding: body)
            recordClusterTime(header.clock)
            track(response, to: header.requestID, on: link)
            matchResponse(response, to: header.requestID, on: link)
            observe(header.clock)
            refreshIfStale(epoch: header.epoch, at: link.address)
        case (.ready, .pong):
            guard let suspects = unsafe [NodeID](wireBytes: body.bytes) else {
                throw .invalid("a pong")
            }
            handlePong(suspects, header, on: link)
        case (.ready, .writeReply), (.ready, .readReply), (.ready, .writeBatchReply),
            (.ready, .versionBatchReply),
            (.ready, .readBatchReply):
            guard unsafe handleOwnerFrame(header, body, on: link) else {
                throw .invalid("a replica reply")
            }
        default: throw .invalid("a frame kind other than \(header.kind)")
        }
    }

    private func matchResponse(_ response: Response, to id: UInt64, on link: NodeLink) {
        switch response {
        case .topology(let announced) where id == 0: return handleAnnouncement(announced)
        case .hits(let batch) where batch.summary == nil: link.openGreps.insert(batch.stream)
        case .hits(let batch): link.openGreps.remove(batch.stream)
        default: break
        }
        if let call = link.takeCall(id) {
            call.stage = .unrouted
            return handleResponse(call, response, from: link)
        }
        // The call has already ended, but a stream that it opened on the node must be closed.
        guard link.abandonedOpens.remove(id) != nil, let cancel = response.cancellation else {
            return
        }
        backlog.append(
            PendingCall(
                cancel, to: .connection(link.token),
                timeout: configuration.timeout, at: now, isInternal: true))
    }

    private func handleWelcome(_ link: NodeLink, _ welcome: HandshakeWelcome, clock: UInt64) {
        if let failure = handshakeFailure(for: welcome, from: link) { return fail(link, failure) }
        recordClusterTime(clock)
        instruments?.connected(to: link.address, welcome)
        link.state = .ready
        link.recordWorkingAddress()
        link.attemptDeadline = .distantFuture
        link.failures = 0
        link.lastFailure = nil
        link.node = welcome.node
        link.supportsBatches = configuration.maxFrame >= ClientRequestBatcher.maxReplySize
        link.keepsAllInMemory = welcome.keepsAllInMemory
        updateMemberLinks()
        // Calls that wait for an unresponsive node may now have an alternative.
        checkLiveness(at: now)
        sendQueuedCalls(on: link)
        refreshIfStale(epoch: welcome.epoch, at: link.address)
    }

    /// Returns a failure if a member's host name has resolved to another member because of an
    /// outdated DNS record. The client's only connection is kept, because the topology may be
    /// outdated instead.
    private func staleNameFailure(reaching node: NodeID, on link: NodeLink) -> GrepvineError? {
        guard let topology, let reached = topology.member(node), reached.address != link.address,
            topology.members.contains(where: { $0.address == link.address }),
            SocketAddress(link.address) == nil, links.values.contains(where: { $0.state == .ready })
        else { return nil }
        return Self.unreachable(link, "the name resolves to another member, \(reached.name)")
    }

    /// Checks a node's protocol version, cluster name and cluster ID. Returns nil if they are
    /// acceptable.
    private func handshakeFailure(for welcome: HandshakeWelcome, from link: NodeLink)
        -> GrepvineError?
    {
        guard ProtocolVersion.supported.contains(welcome.protocolVersion) else {
            let supported = ProtocolVersion.supported
            return GrepvineError.notApplied(
                .unsupportedProtocol,
                "\(link.address) chose protocol version \(welcome.protocolVersion), this"
                    + " client supports \(supported.lowerBound) to \(supported.upperBound)")
        }
        if let expected = configuration.cluster, expected != welcome.cluster {
            return GrepvineError.notApplied(
                .wrongCluster,
                "\(link.address) belongs to cluster \"\(welcome.cluster)\", this client expects "
                    + "cluster \"\(expected)\"")
        }
        let isConnected = links.values.contains { $0.state == .ready }
        if welcome.clusterID == nil, !isConnected { mayHaveReformed = true }
        guard let topology, let id = welcome.clusterID, id != topology.clusterID else {
            return staleNameFailure(reaching: welcome.node, on: link)
        }
        // A re-formed cluster has a new ID. Reject it while any node of the old cluster is
        // connected; otherwise discard the old topology and accept it.
        guard isConnected else {
            self.topology = nil
            memberLinks = []
            return nil
        }
        return GrepvineError.notApplied(
            .wrongCluster,
            "\(link.address) belongs to cluster \"\(welcome.cluster)\" (\(id)), this"
                + " client is connected to cluster \"\(topology.cluster)\""
                + " (\(topology.clusterID))")
    }
}

/// Detects nodes that are hung, dead or cut off, and moves calls away from them
/// (docs/design/client.md).
extension ClientEventLoop {
    /// The silence after which calls that have a fallback stop waiting for a node.
    private var outageSilence: Duration { max(.seconds(1), configuration.ownerTimeout) }

    /// Sends the pings that are due, and handles the nodes that have not answered.
    func checkLiveness() {
        nextLivenessCheck = .distantFuture
        // No call connects to a hung node, so only this shows that it has resumed.
        for link in knownLinks where link.state == .idle && link.health.isUnresponsive {
            if link.retryAt <= now { connect(link) } else { checkLiveness(at: link.retryAt) }
        }
        let active = links.values.filter { $0.state != .idle }.sorted { $0.address < $1.address }
        for link in active { checkHealth(of: link) }
        for link in active where link.health.isAvoided { rerouteCalls(from: link) }
        guard links.values.contains(where: isDown) else { return }
        for call in waitingCalls where call.failsFast && isClusterDown(for: call) {
            finish(call, .clusterDown)
        }
    }

    func checkLiveness(at time: Instant) { nextLivenessCheck = min(nextLivenessCheck, time) }

    private func checkHealth(of link: NodeLink) {
        if link.health.silentSince == nil, link.health.nextPing <= now {
            link.health.recordProbe(at: now)
            if link.state == .ready {
                let header = FrameHeader(kind: FrameKind.ping.rawValue, requestID: 0)
                link.connection?.output.appendFrame(header, body: [])
                markDirty(link)
            }
        }
        guard link.health.silentSince != nil else { return checkLiveness(at: link.health.nextPing) }
        checkLiveness(at: now + min(configuration.ownerTimeout, LinkHealth.pingInterval / 2))
        let silence = link.health.silence(at: now)
        guard silence >= configuration.ownerTimeout else { return }
        if !link.health.isUnresponsive { instruments?.avoiding(link) }
        link.health.isUnresponsive = true
        // A new connection may get through, but would end the calls that still want to wait.
        if link.state == .ready,
            silence >= max(configuration.timeout, configuration.connectTimeout),
            link.openGreps.isEmpty || silence >= configuration.grepTimeout,
            link.inFlight.values.allSatisfy({ $0.timeout < silence })
        {
            fail(link, GrepvineError.notApplied(.unavailable, "\(link.address) is not responding"))
        }
    }

    /// Routes a node's unsent and repeatable calls again, if a better node can take them.
    private func rerouteCalls(from link: NodeLink) {
        let sent = link.inFlight.sorted { $0.key < $1.key }.map(\.value).filter(\.isRepeatable)
        for call in link.queue.all + sent.filter({ $0.sendCount < Self.maxSends - 1 })
        where selectLink(for: call)?.isPreferred == true {
            detach(call)
            backlog.append(call)
        }
    }

    private func handlePong(_ suspects: [NodeID], _ header: FrameHeader, on link: NodeLink) {
        recordClusterTime(header.clock)
        observe(header.clock)
        refreshIfStale(epoch: header.epoch, at: link.address)
        link.suspects = Set(suspects)
        // A node that is cut off from its peers suspects all of them, so one report is not enough.
        let witnesses = memberLinks.filter { $0.state == .ready && !$0.health.isUnresponsive }
        for member in memberLinks
        where member.health.isSuspected || link.suspects.contains(member.member) {
            let others = witnesses.filter { $0 !== member }
            member.health.isSuspected =
                2 * others.count { $0.suspects.contains(member.member) } > others.count
        }
    }

    /// Whether every known node is down, or so many owners hang that the call can only time out.
    func isClusterDown(for call: PendingCall) -> Bool {
        guard memberLinks.isEmpty || memberLinks.contains(where: isDown) else { return false }
        if knownLinks.allSatisfy(isDown) { return true }
        guard let topology, let partition = call.partition else { return false }
        let owners = topology.ownerIndexes(of: partition).map { memberLinks[Int($0)] }
        // Other nodes may reach an owner to which the client cannot connect.
        let lost = owners.count { isDown($0) && ($0.state == .ready || $0.health.isSuspected) }
        let needsMajority = [nil, .quorum, .all].contains(call.request.consistency)
        return needsMajority ? 2 * lost >= owners.count : lost == owners.count
    }

    /// Whether a node is silent, or has just failed to accept a connection.
    private func isDown(_ link: NodeLink) -> Bool {
        // A node that rejects the client is not an outage.
        guard link.lastFailure?.code ?? .unavailable == .unavailable else { return false }
        return !link.isAvailable(at: now) || link.health.silence(at: now) >= outageSilence
    }
}

extension GrepvineError {
    static let clusterDown = GrepvineError.notApplied(.unreachable, "too few nodes are responding")
}

/// A node in the client's own process, which the client reaches without a socket
/// (docs/design/client.md).
package protocol InProcessNode: Sendable {
    func isAt(_ address: GrepvineAddress) -> Bool

    /// Opens a connection, on which the usual handshake follows. `certificateName` is the common
    /// name of the client's certificate, if it has one.
    func connect(certificateName: String?) throws(GrepvineError) -> (pipe: MemoryPipe, id: UInt64)

    /// Reads a key on the calling thread, with the rights of the connection `id`. Returns the
    /// entry and the cluster time, or nil if the read must be sent as a request.
    func read(
        _ key: GrepvineKey, _ level: GrepvineConsistency?, atLeast: GrepvineVersion?, on id: UInt64
    )
        -> (entry: StoredEntry?, time: GrepvineTime)?
}
