import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
package import GrepvineNodeCore
import GrepvineServices
package import GrepvineTransport

/// The writes of a tracking connection, from their submission until their invalidations are sent.
struct OwnWrites {
    /// The keys of the writes in flight, by request number.
    fileprivate var inFlight: [UInt64: GrepvineKey] = [:]
    /// The keys whose invalidations directly follow the replies to these requests.
    fileprivate var finished: [UInt64: GrepvineKey] = [:]

    var hasInFlight: Bool { !inFlight.isEmpty }
    var hasFinished: Bool { !finished.isEmpty }
}

/// Client-side caching: tracked requests, and invalidation messages.
///
/// An invalidation never precedes the reply of the read that it concerns, because the client would
/// then cache that reply for ever.
extension RedisConnection {
    /// Sends an invalidation message, after the replies to all earlier commands.
    package func deliver(_ message: CacheInvalidation, output: inout IOBuffer) {
        var message = message
        switch message {
        case .redirectBroken(let target):
            guard state.tracking?.options.redirect == target else { return }
            state.tracking?.isRedirectBroken = true
        case .keys(let keys, isRedirected: true):
            // The connection that has read the keys may have more rights than this one.
            if let scope = caller.scope(for: TrackingState.rule),
                !keys.allSatisfy({ scope.contains($0.bytes) })
            {
                message = .allKeys
            }
        case .keys, .allKeys: break
        }
        guard hasRoomForPush(output) else { return }
        // A blocked command has read nothing yet, and may not be answered for a long time.
        if isBlocked { return append(message, to: &output) }
        push(&output, waitsForExec: true) { append(message, to: &$0) }
    }

    /// Returns the request to submit in place of `request`, and announces it if it is a write.
    func tracked(_ request: Request, _ id: RequestID, node: Node) -> Request {
        switch request {
        case .get(let key, _, _, _) where state.cachesReply: return .trackedGet(key)
        case .set(let key, _, _, _, _, _), .delete(let key, _, _, _):
            beginOwnWrite(of: key, id, node: node)
        case .atomic(let key, let command):
            if state.cachesReply { trackBeforeCommand(key, id, node: node) }
            if command.parts.contains(where: \.mayWrite) {
                beginOwnWrite(of: key, id, node: node)
            }
        default: break
        }
        return request
    }

    /// Handles the response to a request, if that is a write of a tracking connection.
    func finishOwnWrite(_ response: Response, _ number: UInt64, node: Node) {
        guard let key = ownWrites.inFlight.removeValue(forKey: number),
            node.finishOwnWrite(of: key, by: id, response)
        else { return }
        ownWrites.finished[number] = key
    }

    /// Writes the invalidations for the writes whose replies have been written, so that no later
    /// command of a pipeline delays them.
    func appendOwnInvalidations(to output: inout IOBuffer) {
        let numbers = (ownWrites.finished.keys.filter { $0 < queue.headNumber }).sorted()
        let keys = numbers.compactMap { ownWrites.finished.removeValue(forKey: $0) }
        if !keys.isEmpty { append(.keys(keys, isRedirected: false), to: &output) }
    }

    /// Invalidates all keys if the connection's rights have changed, so that it neither keeps nor
    /// receives the names of keys that it may no longer read.
    func revalidateTracking(node: Node) {
        guard state.tracking?.adoptRights(of: caller) == true, let options = state.tracking?.options
        else { return }
        node.startTracking(id, options)
        node.invalidateTrackedKeys(of: id)
    }

    /// Reads a key just before an atomic command, whose reply is then at least as new as the
    /// tracked version. The number of this read is not in the reply queue.
    private func trackBeforeCommand(_ key: GrepvineKey, _ command: RequestID, node: Node) {
        let read = RequestID(session: id, number: command.number | 1 << 63)
        node.handle(.request(.trackedGet(key), read, deadline: nil), at: node.now)
    }

    private func beginOwnWrite(of key: GrepvineKey, _ request: RequestID, node: Node) {
        ownWrites.inFlight[request.number] = key
        node.beginOwnWrite(of: key, by: id)
    }

    private func append(_ message: CacheInvalidation, to output: inout IOBuffer) {
        let version = state.version
        if case .redirectBroken(let target) = message {
            guard version == .three else { return }
            output.appendPushHeader(2, version)
            output.appendBulk("tracking-redir-broken")
            return output.appendInteger(Int64(clamping: target))
        }
        if version == .three {
            output.appendPushHeader(2, version)
            output.appendBulk("invalidate")
        } else {
            // Only a subscribed RESP2 client can tell a message from a reply.
            guard state.isSubscribed else { return }
            output.appendPushHeader(3, version)
            output.appendBulk("message")
            output.appendBulk("__redis__:invalidate")
        }
        guard case .keys(let keys, _) = message else { return output.appendNull(version) }
        output.appendArrayHeader(keys.count)
        for key in keys {
            let start = DatabaseKeyPrefix.split(key.bytes.span.bytes).nameStart
            output.appendBulk(Array(key.bytes[start...]))
        }
    }
}
