import GrepvineDistCore
import GrepvineTransport

/// The near cache's requests on one connection. They are matched by request ID, apart from any
/// call: a poll must not count towards `maxInFlight`, and a read whose caller has gone still makes
/// the node hold its key.
struct LinkTracking {
    /// The limit on `reads`, which outlive their calls while a node does not respond.
    static let maxReads = 4096

    var poll = InvalidationPoll()
    /// The key of each tracked read that awaits its response.
    var reads: [UInt64: Key] = [:]
    /// The arrival of the latest response. A running node answers a poll several times a second.
    var heardAt = Instant.start
}

/// Tracked reads and polls for invalidations (design decision 0098).
extension ClientEventLoop {
    /// Returns the request to send for a call. A tracked read becomes an ordinary one if the node
    /// cannot track it, or if another read is about to store its key.
    @inline(__always)
    func wireRequest(of call: PendingCall, on link: NodeLink) -> Request {
        guard let nearCache, case .trackedGet(let key, let atLeast) = call.request else {
            return call.request
        }
        // Epochs and tracking both came with protocol version 8.
        guard link.enforcesEpochs, link.tracking?.reads.count ?? 0 < LinkTracking.maxReads,
            nearCache.withShard(of: key, { $0.wantsFill(of: key, at: now) })
        else { return .get(key, .quorum, atLeast: atLeast) }
        return call.request
    }

    /// Records that a call which missed the near cache was sent as `request`, with this ID.
    func recordCacheMiss(of call: PendingCall, sentAs request: Request, _ id: UInt64) {
        guard let nearCache, case .trackedGet = call.request,
            case .sent(let link, _, _) = call.stage
        else { return }
        if case .trackedGet(let key, let atLeast) = request {
            if link.tracking == nil { link.tracking = LinkTracking() }
            link.tracking?.reads[id] = key
            nearCache.withShard(of: key) {
                $0.beginFill(of: key, atLeast: atLeast, request: id, on: link.token, at: now)
            }
        }
        guard let deadline = rerouteDeadline(of: call, on: link) else { return }
        wake(at: deadline)
        for owner in ownerLinks(of: call) where owner.state == .idle && owner.retryAt <= now {
            connect(owner)
        }
    }

    /// Passes a response to the near cache if it answers a poll or a tracked read.
    func track(_ response: Response, to id: UInt64, on link: NodeLink) {
        guard let nearCache else { return }
        link.tracking?.heardAt = now
        if link.tracking?.poll.request == id {
            guard let update = link.tracking?.poll.end(response, at: now) else { return }
            nearCache.apply(update, from: link.token)
            // After a failure nothing is cached, and the next tracked read polls again.
            if case .invalidations = response { poll(on: link) }
        } else if let key = link.tracking?.reads.removeValue(forKey: id) {
            let time = clusterTime ?? SystemClock.wall()
            nearCache.withShard(of: key) {
                $0.endFill(of: key, request: id, response: response, clusterTime: time)
            }
            if case .tracked = response, link.tracking?.poll.request == nil { poll(on: link) }
        }
    }

    /// Drops the keys that a closing connection holds.
    func endTracking(on link: NodeLink) {
        guard link.tracking != nil else { return }
        link.tracking = nil
        nearCache?.disconnect(link.token)
    }

    /// Sends the misses of an owner that has been silent for `ownerTimeout` to another owner. One
    /// node coordinates each miss, so a paused node would otherwise hold it until its deadline.
    func rerouteSlowCacheMisses() {
        guard nearCache != nil else { return }
        for link in Array(links.values) {
            for (id, call) in link.inFlight {
                guard case .trackedGet = call.request,
                    let deadline = rerouteDeadline(of: call, on: link)
                else { continue }
                guard deadline <= now else {
                    wake(at: deadline)
                    continue
                }
                let hasOtherOwner = ownerLinks(of: call).contains {
                    $0 !== link && $0.state == .ready && !$0.isUnresponsive
                }
                guard hasOtherOwner else { continue }
                (link.isUnresponsive, link.inFlight[id], call.stage) = (true, nil, .unrouted)
                backlog.append(call)
            }
        }
    }

    /// The time at which a miss moves to another owner. A node that still answers keeps it: that
    /// node may itself be waiting for a paused owner, which must not get the call next.
    private func rerouteDeadline(of call: PendingCall, on link: NodeLink) -> Instant? {
        guard call.sendCount < Self.maxSends - 1, routesDirectly else { return nil }
        let wait = configuration.ownerTimeout
        return max(
            call.deadline - call.timeout + wait * call.sendCount,
            (link.tracking?.heardAt ?? .start) + wait)
    }

    private func ownerLinks(of call: PendingCall) -> [NodeLink] {
        guard let topology, let partition = call.partition else { return [] }
        return topology.ownerIndexes(of: partition).map { memberLinks[Int($0)] }
    }

    /// Sends the next poll. It needs no timeout: while it is unanswered, the keys stop being
    /// served. The output buffer may exceed its limit by this one frame.
    private func poll(on link: NodeLink) {
        lastRequestID += 1
        guard let connection = link.connection,
            let request = link.tracking?.poll.begin(request: lastRequestID, at: now)
        else { return }
        let header = FrameHeader(
            kind: FrameKind.request.rawValue, requestID: lastRequestID, epoch: topology?.epoch ?? 0)
        connection.output.appendFrame(header, body: request.encoded())
        markDirty(link)
    }
}
