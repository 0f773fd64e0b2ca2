import GrepvineDistCore
import GrepvineTransport

/// Sending, retrying and completing calls.
extension ClientEventLoop {
    /// Routes every call in the backlog. Routing may fail a link, which returns its calls to the
    /// backlog; the loop ends because each call has a bounded number of nodes to try.
    func routeBacklog() {
        var calls: [PendingCall] = []
        while !backlog.isEmpty {
            swap(&calls, &backlog)
            for call in calls { route(call) }
            calls.removeAll(keepingCapacity: true)
        }
        swap(&calls, &backlog)
    }

    private func route(_ call: PendingCall) {
        if call.isFinished { return }
        call.stage = .unrouted
        if call.isCancelled { return finish(call, .taskCancelled) }
        if call.deadline <= now { return expire(call) }
        // A node that is not ready is asked only once, so the number of nodes bounds these sends.
        if call.sendCount >= Self.maxSends, call.lastFailure?.code != .notReady {
            return finish(call, finalFailure(call))
        }
        applyDefaultLevel(to: call)
        if call.failsFast, isClusterDown(for: call) { return finish(call, .clusterDown) }
        if needsTopology(call) { return awaitTopology(call) }
        resolveLocalQuorum(of: call)
        if tryFanOut(call) { return }
        if case .connection(let token) = call.target { return route(call, onConnection: token) }
        guard let link = selectLink(for: call) else { return finish(call, finalFailure(call)) }
        enqueue(call, on: link)
    }

    /// Gives a read or write without a consistency level the cluster's default, so that it takes
    /// the same route as one that names the level.
    private func applyDefaultLevel(to call: PendingCall) {
        switch call.request {
        case .get(_, nil, _): if let level = defaultLevels.read { call.setLevel(level) }
        case .set(let key, _, _, _, nil, _), .delete(let key, nil, _), .expire(let key, _, nil):
            guard let level = defaultLevels.write else { return }
            call.setLevel(nearCache?.writeLevel(of: key, default: level) ?? level)
        default: break
        }
    }

    private func route(_ call: PendingCall, onConnection token: UInt64) {
        if let link = linksByToken[token], link.state == .ready { return enqueue(call, on: link) }
        finish(call, Failure(.disconnected, "the connection of the stream was closed"))
    }

    private func enqueue(_ call: PendingCall, on link: NodeLink) {
        guard call.isInternal || link.load < configuration.maxInFlight else {
            return finish(
                call,
                Failure(
                    .overloaded,
                    "\(link.load) calls are in flight to \(link.address), the limit is"
                        + " \(configuration.maxInFlight) (maxInFlight); nothing was sent"))
        }
        wake(at: call.deadline)
        guard link.state != .ready else { return send(call, on: link) }
        // A node that has just rejected the credentials is not worth waiting for. Others are still
        // tried, because this one may not have heard of a new user or token yet.
        if link.state == .idle, now < link.retryAt, let failure = link.lastFailure,
            failure.code == .unauthenticated
        {
            call.tried.append(link.address)
            call.connectionFailures.append(failure)
            return backlog.append(call)
        }
        call.stage = .queued(link)
        link.queue.append(call)
        if link.state == .idle {
            if link.retryAt <= now { connect(link) } else { wake(at: link.retryAt) }
        }
    }

    /// Appends the call's request frame to the output buffer of a connected link.
    func send(_ call: PendingCall, on link: NodeLink) {
        guard let connection = link.connection else { return }
        writer.clear()
        let request = wireRequest(of: call, on: link)
        request.encode(into: &writer)
        let size = FrameHeader.size + writer.count
        guard size <= configuration.maxFrame else {
            return finish(
                call,
                Failure(
                    .tooLarge,
                    "the request is \(size) bytes, the limit is \(configuration.maxFrame) "
                        + "(maxFrame); nothing was sent"))
        }
        guard connection.output.count + size <= connection.outputLimit else {
            return finish(
                call,
                Failure(
                    .overloaded,
                    "the output buffer for \(link.address) is full"
                        + " (\(connection.output.count) bytes); nothing was sent"))
        }
        lastRequestID += 1
        call.sendCount += 1
        if call.sendCount > 1 {
            instruments?.retrying(call, reason: call.lastFailure?.code.rawValue ?? "rerouted")
        }
        call.stage = .sent(
            link, id: lastRequestID, start: connection.bytesSent + UInt64(connection.output.count))
        link.inFlight[lastRequestID] = call
        link.health.recordCall(at: now)
        if link.health.silentSince == nil { checkLiveness(at: link.health.nextPing) }
        if call.opensFeed { call.tried.append(link.address) }
        var floor = call.timestampFloor
        // The versions of a batch must exceed those that another node gave to the one before it.
        if case .ingest = request { floor = clock.latest }
        let header = FrameHeader(
            kind: FrameKind.request.rawValue, requestID: lastRequestID, epoch: topology?.epoch ?? 0,
            clock: floor?.rawValue ?? 0,
            deadline: Self.wireDeadline(call.deadline - now), trace: call.trace)
        unsafe writer.withBytes { unsafe connection.output.appendFrame(header, body: $0) }
        markDirty(link)
        recordCacheMiss(of: call, sentAs: request, lastRequestID)
    }

    /// Returns the deadline to send to the node, in milliseconds. It is slightly shorter than the
    /// client's, so that the node's more detailed timeout error arrives in time.
    static func wireDeadline(_ remaining: Duration) -> UInt32 {
        let nanoseconds = remaining.wholeNanoseconds
        let margin = min(nanoseconds / 10, 50_000_000)
        return UInt32(clamping: max(1, (nanoseconds - margin) / 1_000_000))
    }

    /// Completes a call with a node's response, or retries it if the failure allows that.
    func handleResponse(_ call: PendingCall, _ response: Response, from link: NodeLink) {
        guard case .failure(let failure) = response else {
            return finish(call, .init(result: .success(response), connection: link.token))
        }
        call.lastFailure = failure
        switch failure.code {
        // Another node may be ready, or have a correct clock.
        case .notReady where failure.isDefinite || call.isRead, .clockSkew where failure.isDefinite:
            call.tried.append(link.address)
            backlog.append(call)
        case .notOwner where failure.isDefinite || call.isRead:
            call.tried.append(link.address)
            if isStale(comparedTo: failure.epoch) {
                awaitTopology(call, first: link.address)
            } else {
                backlog.append(call)
            }
        case .conflict where failure.isDefinite && call.unpinVersion(): backlog.append(call)
        case .conflict where call.isAutomaticRetry:
            let cause = "the key was overwritten before enough owners had confirmed this write"
            finish(
                call,
                Failure(.unavailable, cause: cause, outcome: .unknown, version: failure.version))
        default: finish(call, failure)
        }
    }

    /// Handles a sent call whose connection was lost. The call is retried only if it is a read or
    /// none of its bytes were transmitted (rule W4).
    func handleDisconnect(
        _ call: PendingCall, start: UInt64, on link: NodeLink, _ connection: Connection,
        _ cause: Failure
    ) {
        call.stage = .unrouted
        let wasTransmitted = connection.bytesSent > start
        let failure = Failure(
            .disconnected,
            "the connection to \(link.address) closed before the reply arrived: \(cause.cause)")
        call.lastFailure = failure
        if case .connection = call.target { return finish(call, failure) }
        guard call.isRead || !wasTransmitted else { return finish(call, failure.indefinite) }
        backlog.append(call)
    }

    func expire(_ call: PendingCall) {
        let failure: Failure
        switch call.stage {
        case .sent(let link, _, _):
            failure = Failure(
                .timedOut, "\(link.address) did not reply within \(call.timeout.clamped)",
                isDefinite: call.isRead)
        case .queued(let link):
            let reason = link.lastFailure.map { ": \($0.cause)" } ?? ""
            failure = Failure(
                .timedOut,
                "timed out after \(call.timeout.clamped), \(link.address) is not connected\(reason)"
            )
        case .fannedOut(let fanOut):
            failure = Failure(
                .timedOut, "too few owners replied within \(call.timeout.clamped)",
                isDefinite: call.isRead, version: fanOut.write?.version)
        default:
            let reason = call.lastFailure.map { ": \($0.cause)" } ?? ""
            let missing = topology == nil ? ", no topology yet" : ""
            failure = Failure(
                .timedOut, "timed out after \(call.timeout.clamped)\(missing)\(reason)")
        }
        finish(call, call.isRead || failure.isDefinite ? failure : failure.indefinite)
    }

    /// Fails a call whose task was cancelled. A write that was already sent may have been applied.
    func handleCancellation(_ call: PendingCall) {
        var failure = Failure.taskCancelled
        switch call.stage {
        case .sent where !call.isRead, .fannedOut where !call.isRead: failure = failure.indefinite
        default: break
        }
        finish(call, failure)
    }

    func finish(_ call: PendingCall, _ failure: Failure) {
        var failure = failure
        // Routing is the client's task, so the caller only learns that no node served the key.
        if failure.code == .notOwner, case .owner = call.target { failure.code = .unavailable }
        // If the client already sent this write directly to the replicas, one may have stored it,
        // so the failure must say that the outcome is unknown.
        if failure.isDefinite, call.timestampFloor != nil { failure = failure.indefinite }
        finish(call, .init(result: .failure(failure)))
    }

    func finish(_ call: PendingCall, _ reply: consuming PendingCall.Reply) {
        detach(call)
        if call.isFinished { return }
        reply.time = clusterTime
        if let nearCache { nearCache.complete(call.request, response: try? reply.result.get()) }
        completed.append(call)
        guard call === refreshCall else { return call.finish(with: reply) }
        call.finish(with: copy reply)
        handleRefreshResult(reply.result)
    }

    /// Removes a call from the queue, link or fan-out that holds it. A late reply is then ignored.
    func detach(_ call: PendingCall) {
        switch call.stage {
        case .unrouted, .done: return
        case .fannedOut(let fanOut): retire(fanOut)
        case .awaitingTopology: topologyWaiters.removeAll { $0 === call }
        case .queued(let link): link.queue.removeAll { $0 === call }
        case .sent(let link, let id, _):
            if link.inFlight.removeValue(forKey: id) != nil, call.opensGrep || call.opensFeed {
                link.abandonedOpens.insert(id)
            }
        }
        call.stage = .unrouted
    }

    /// Returns the failure to report for a call that has no nodes or attempts left.
    private func finalFailure(_ call: PendingCall) -> Failure {
        // A revocation first shows as a closed connection, and then as a rejected handshake.
        if let rejection = call.connectionFailures.first(where: { $0.code == .unauthenticated }),
            call.lastFailure == nil || call.lastFailure?.code == .disconnected
        {
            return rejection
        }
        if let failure = call.lastFailure { return failure }
        if let decisive = call.connectionFailures.first(where: { $0.code != .unavailable }) {
            return decisive
        }
        let detail = call.connectionFailures.map(\.cause).joined(separator: "; ")
        return Failure(.unreachable, "no node could be reached: \(detail); nothing was sent")
    }
}
