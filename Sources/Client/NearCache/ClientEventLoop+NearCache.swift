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
}

/// Tracked reads and polls for invalidations (docs/design/client.md).
extension ClientEventLoop {
    /// Returns the request to send for a call. A tracked read becomes an ordinary one if the node
    /// cannot track it, or if another read is about to store its key.
    @inline(__always)
    func wireRequest(of call: PendingCall, on link: NodeLink) -> Request {
        guard let nearCache, case .trackedGet(let key, let atLeast) = call.request else {
            return call.request
        }
        guard link.tracking?.reads.count ?? 0 < LinkTracking.maxReads,
            nearCache.withShard(of: key, { $0.wantsFill(of: key, at: now) })
        else { return .get(key, .quorum, atLeast: atLeast) }
        return call.request
    }

    /// Records that a call which missed the near cache was sent as `request`, with this ID.
    func recordCacheMiss(of call: PendingCall, sentAs request: Request, _ id: UInt64) {
        guard let nearCache, case .trackedGet(let key, let atLeast) = request,
            case .sent(let link, _, _) = call.stage
        else { return }
        if link.tracking == nil { link.tracking = LinkTracking() }
        link.tracking?.reads[id] = key
        nearCache.withShard(of: key) {
            $0.beginFill(of: key, atLeast: atLeast, request: id, on: link.token, at: now)
        }
    }

    /// Passes a response to the near cache if it answers a poll or a tracked read.
    func track(_ response: Response, to id: UInt64, on link: NodeLink) {
        guard let nearCache else { return }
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
