package import GrepvineDistCore
package import GrepvineDocuments
package import GrepvineNodeCore
import GrepvineQueries
package import GrepvineServices

/// Checks that a front end makes before it starts a request.
extension Node {
    /// Returns the failure for a key that clients may not use, or nil if the key is valid.
    package func failure(ofKey key: [UInt8]) -> GrepvineError? { context.failure(ofKey: key) }

    package func sizeFailure(ofValue count: Int) -> GrepvineError? {
        context.sizeFailure(ofValue: count)
    }

    package func valueTooLarge(_ count: Int) -> GrepvineError { context.valueTooLarge(count) }

    package var prefixRules: PrefixRules { context.prefixRules }

    /// The interpreter of this node's scripts; nil if scripting is off.
    package var scriptEngine: (any ScriptEngine)? { context.scriptEngine }

    /// Applies changed users and tokens to a caller. Returns false if it has lost its credentials.
    package func revalidate(_ caller: inout Caller) -> Bool { access.revalidate(&caller, context) }

    package func failure(for denial: AccessDenial, of caller: Caller) -> GrepvineError {
        access.failure(for: denial, of: caller, context)
    }

    /// Adds a denial to the ACL log.
    package func record(_ denial: AccessDenial, of caller: Caller, in scene: String) {
        access.record(denial, of: caller, in: scene, context)
    }
}

/// The replies and options of a connection.
extension Node {
    /// Ends a request with a response that the front end has determined.
    package func reply(_ response: Response, to id: RequestID) { context.reply(response, to: id) }

    /// Holds back the reply to a write until the key's local quorum has its version (rule R4).
    package func waitForZone(of key: GrepvineKey, beforeReplyingTo id: RequestID) {
        context.waitForZone(of: key, beforeReplyingTo: id)
    }

    /// Ends a request that has got its result without a reply of its own, as part of a pipeline.
    package func forgetLostAttempt(of id: RequestID) { context.replies.forgetLostAttempt(of: id) }

    /// Sets whether eviction ignores the reads of a connection.
    package func setNoTouch(_ isOn: Bool, for session: UInt64) {
        if isOn {
            context.noTouchSessions.insert(session)
        } else {
            context.noTouchSessions.remove(session)
        }
    }
}

/// Commands that concern other connections, which the runtime carries out.
extension Node {
    package func listClients(_ filter: ClientFilter, _ id: RequestID) {
        context.perform(.listClients(filter, id))
    }

    package func disconnectClients(_ filter: ClientFilter, _ id: RequestID) {
        context.perform(.disconnect(filter, id))
    }

    package func send(monitorLine line: [UInt8], to client: UInt64) {
        context.perform(.monitorLine(line, to: client))
    }
}

/// The front ends' entry points to `PubSub`, which documents them.
extension Node {
    package func publish(_ payload: [UInt8], to channel: [UInt8], _ id: RequestID) {
        pubSub.publish(payload, to: channel, id, context)
    }

    package func subscribe(_ client: UInt64, to kind: Subscriptions.Kind, _ name: [UInt8]) {
        pubSub.subscribe(client, to: kind, name, context, replica)
    }

    package func pollSubscribers(_ query: SubscribersQuery, _ id: RequestID) {
        pubSub.pollSubscribers(query, id, context)
    }

    package func submit(_ request: SubscriptionRequest, _ permissions: Permissions, _ id: RequestID)
    {
        pubSub.handle(request, permissions, id, context, replica)
    }
}

/// The front ends' entry points to `IngestQueue` and `GrepCoordinator`, which document them.
extension Node {
    package func admitIngestRequest() -> GrepvineError? { ingest.admitRequest(context) }

    package func nextIngestKeyStem(tag: [UInt8]? = nil) -> [UInt8] {
        ingest.nextKeyStem(tag: tag, context)
    }

    package func mustHoldIngest(size: Int, count: Int, reserved: Int, isStream: Bool)
        throws(GrepvineError) -> Bool
    {
        try ingest.mustHold(
            size: size, count: count, reserved: reserved, isStream: isStream, context, replica)
    }

    package func grepCursor(at position: GrepPosition, of query: GrepQuery) -> String? {
        greps.cursor(at: position, of: query, context)
    }
}
