import GrepvineDistCore
import GrepvineEngine
import GrepvineNodeCore
import GrepvineServices
import GrepvineStorage
import GrepvineTransport

/// Decides who the other end of an RPC connection is, and which requests it may send.
struct RPCAuthorization {
    var caller: Caller
    var login = ResumableLogin()
    /// Whether the connection may have streams, which keep the scope that they began with.
    private var hasOpenedStream = false
    private var hasSubscribed = false

    init(_ origin: ConnectionOrigin, session: UInt64) {
        caller = Caller(origin: origin, session: session)
    }

    /// Authenticates the sender of a hello. A refusal says nothing about the cluster.
    mutating func authenticate(_ hello: HandshakeHello, from origin: ConnectionOrigin, node: Node)
        -> LoginResult
    {
        guard !hello.claimsMembership else {
            let isOpen = origin.certificate == nil && !node.configuration.requiresNodeCertificates
            if isOpen || origin.certificate == .node { return .accepted }
            let reason = "only the holder of a node's certificate may connect as a member"
            node.warn(
                "member-not-authenticated",
                ["address": .text(origin.address), "reason": .text(reason)])
            return .refused(GrepvineError.notApplied(.unauthenticated, reason))
        }
        caller = node.openCaller(origin, session: caller.session)
        if let credentials = hello.credentials {
            let id = RequestID(session: caller.session, number: 0)
            return login.logIn(&caller, credentials, id, node: node)
        }
        return caller.isAuthenticated
            ? .accepted
            : .refused(node.failure(for: .unauthenticated, of: caller))
    }

    /// Checks a request and limits a grep to the caller's keys. Returns the reason for a refusal.
    ///
    /// - Parameter clock: The timestamp in the request's frame.
    mutating func authorize(_ request: inout Request, clock: UInt64, node: Node) -> GrepvineError? {
        if !caller.isUnrestricted, let failure = refusal(of: request, clock: clock, node: node) {
            return failure
        }
        if case .grep(var query) = request {
            query.restriction = caller.grepRestriction
            request = .grep(query)
            hasOpenedStream = true
        } else if case .changes(var query) = request {
            query.restrict(to: caller)
            request = .changes(query)
            hasOpenedStream = true
        } else if case .statistics(var query) = request {
            query.restriction = caller.grepRestriction
            request = .statistics(query)
        } else if case .ingest(var batch) = request {
            batch.scope = caller.ingestScope
            request = .ingest(batch)
        } else if case .subscription = request {
            hasSubscribed = true
        } else if let action = request.auditedAction {
            node.audit(action, by: caller)
        }
        return nil
    }

    /// Returns whether `authorize` would allow a get of the key, and has no rate limit to count.
    func mayGet(_ key: GrepvineKey) -> Bool {
        caller.isUnrestricted
            || key.bytes.withUnsafeBytes {
                caller.plainAccess.gettable.contains(TagKey.authorizedName(of: $0).bytes)
            }
    }

    private mutating func refusal(of request: Request, clock: UInt64, node: Node)
        -> GrepvineError?
    {
        // These name a stream that the connection was allowed to open.
        if case .subscription(.next) = request { return nil }
        if case .subscription(.close) = request { return nil }
        let other = CommandRule.administrative("grepvine|atomic")
        guard
            let operations = request.operations
                ?? (caller.permissions.isUnrestricted ? [Operation(other)] : nil)
        else {
            node.record(.command(other.name), of: caller, in: "toplevel")
            return AccessDenial.command(other.name).failure(user: caller.name)
        }
        var timestamp = HybridTimestamp(rawValue: clock)
        var isRepeated = false
        switch request {
        case .grepNext, .grepCancel, .changesNext, .changesCancel, .invalidations:
            isRepeated = true
        case .set(_, _, _, _, _, let version?), .delete(_, _, let version?, _):
            timestamp = max(timestamp, version.clock)
        default: break
        }
        for operation in operations {
            if let denial = node.authorize(&caller, operation, isRepeated: isRepeated) {
                return denial.failure(user: caller.name)
            }
        }
        if case .grep(let query) = request, query.options.searchesAllOwners, !canListAll(query) {
            return GrepvineError.notApplied(
                .permissionDenied,
                "user \(caller.name) may not read all of the selected keys, so a complete listing"
                    + " is impossible; to select its own keys, use --prefix")
        }
        if case .grep(let query) = request, query.filter.contentType == .system,
            caller.permissions.scope(for: .grep) != nil
        {
            return GrepvineError.notApplied(
                .permissionDenied,
                "user \(caller.name) may not list leases, because it may not read all keys")
        }
        if let prefix = request.searchedPrefix,
            caller.permissions.scope(for: .grep)?.excludes(prefix: prefix) == true
        {
            return GrepvineError.notApplied(
                .permissionDenied,
                "user \(caller.name) may not read any key with the prefix '\(GrepvineKey(prefix))'")
        }
        guard !node.trusts(timestamp) else { return nil }
        return GrepvineError.notApplied(
            .badRequest,
            "the client's clock is more than \(Node.clientClockTolerance) ahead of this"
                + " node's; nothing was written")
    }

    /// Returns whether the caller's scope certainly has every key that the query selects. Backups
    /// and restores search all owners, and must not mistake a part of the keys for all of them.
    private func canListAll(_ query: GrepQuery) -> Bool {
        guard let scope = caller.permissions.scope(for: .grep) else { return true }
        let database = query.database ?? 0
        guard database < DatabaseKeyPrefix.count,
            let name = DatabaseKeyPrefix.name(of: query.keyPrefix, in: database)
        else { return false }
        // Without a database, only a prefix that cannot lead into a numbered one is considered.
        if query.database == nil, name.isEmpty || name.first == UInt8(ascii: "@") { return false }
        let patterns = (0...min(name.count, 1024)).map {
            KeyPattern(prefix: Array(name.prefix($0)))
        }
        return scope.entries.contains {
            $0.databases.contains(database: database) && patterns.contains($0.pattern)
        }
    }

    /// Applies a change of the users and tokens. Returns false if the connection must close.
    mutating func revalidate(node: Node) -> Bool {
        let scope = caller.permissions.scope(for: .grep)
        let selectors = caller.permissions.selectors
        guard node.revalidate(&caller) else { return false }
        if selectors != caller.permissions.selectors {
            guard !hasSubscribed else { return false }
            node.invalidateTrackedKeys(of: caller.session)
        }
        return !hasOpenedStream || scope == caller.permissions.scope(for: .grep)
    }
}

extension Request {
    fileprivate var searchedPrefix: [UInt8]? {
        switch self {
        case .grep(let query): query.keyPrefix
        case .changes(let query): query.grep?.keyPrefix ?? query.prefix
        default: nil
        }
    }
}

/// Authorisation of the frames that a restricted client sends directly to a key's owners.
///
/// A refused write is answered as refused, and a refused read as by a node that is not an owner.
/// The client then repeats the call as a request, whose response gives the reason.
extension RPCAuthorization {
    enum Verdict {
        case allowed
        /// The refused items have been answered. The associated value is a body with the others,
        /// and empty if there are none.
        case filtered([UInt8])
        case invalid
    }

    /// Checks each key of a replica read or write, and appends the refusals to `output`.
    mutating func screen(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: Node, output: inout IOBuffer
    ) -> Verdict {
        switch FrameKind(rawValue: header.kind) {
        case .read:
            guard let (_, key) = ReadMessage.decode(body) else { return .invalid }
            return allowsRead(of: key, header.requestID, node, &output) ? .allowed : .filtered([])
        case .write:
            guard let bytes = WriteMessage.record(in: body),
                let record = RecordView.validated(bytes, checkingCRC: false)
            else { return .invalid }
            return allowsWrite(of: record, header.requestID, node, &output)
                ? .allowed : .filtered([])
        case .readBatch, .versionBatch:
            return Self.filter(body) { rest in
                var reader = BatchFrameReader(rest)
                guard let (id, key) = reader.nextKey() else { return nil }
                return (10 + key.count, allowsRead(of: key, id, node, &output))
            }
        case .writeBatch:
            return Self.filter(body) { rest in
                var reader = BatchFrameReader(rest)
                guard let id = reader.word(),
                    let record = RecordView.validated(
                        UnsafeRawBufferPointer(rebasing: rest[8...]), checkingCRC: false)
                else { return nil }
                return (8 + record.size, allowsWrite(of: record, id, node, &output))
            }
        case .missedWrite:
            guard let key = MissedWriteMessage(wireBytes: body.bytes)?.key.bytes else {
                return .invalid
            }
            // The message does not say whether the write was a set or a delete.
            let set = Operation(.set, keys: [(key, .write)])
            let maySet = caller.permissions.denial(of: set) == nil
            let operation = maySet ? set : Operation(.delete, keys: [(key, .write)])
            return GrepvineKey.isValid(key) && node.authorize(&caller, operation) == nil
                ? .allowed : .filtered([])
        default: return .invalid
        }
    }

    /// Walks a batch. `check` judges the item at the start of its argument, or returns nil if that
    /// is malformed.
    private static func filter(
        _ body: UnsafeRawBufferPointer,
        _ check: (UnsafeRawBufferPointer) -> (size: Int, isAllowed: Bool)?
    ) -> Verdict {
        var offset = 0
        var count = 0
        var kept: [UInt8]?
        while offset < body.count {
            guard count < ClientRequestBatcher.maxItems,
                let item = check(UnsafeRawBufferPointer(rebasing: body[offset...]))
            else { return .invalid }
            if item.isAllowed {
                kept?.append(contentsOf: body[offset..<offset + item.size])
            } else if kept == nil {
                kept = Array(body[..<offset])
            }
            offset += item.size
            count += 1
        }
        return kept.map(Verdict.filtered) ?? .allowed
    }

    private mutating func allowsRead(
        of key: UnsafeRawBufferPointer, _ id: UInt64, _ node: Node, _ output: inout IOBuffer
    ) -> Bool {
        let name = TagKey.authorizedName(of: key)
        if caller.plainAccess.allowsGet(name.bytes)
            || node.authorize(&caller, Operation(.get, keys: [(Array(name), .read)])) == nil
        {
            return true
        }
        output.appendFrame(Self.header(.readReply, id, node), body: ReadReplyMessage(nil).encoded())
        return false
    }

    private mutating func allowsWrite(
        of record: RecordView, _ id: UInt64, _ node: Node, _ output: inout IOBuffer
    ) -> Bool {
        // Odd origins mark Paxos ballots.
        let isAllowed = record.version.origin & 1 == 0 && permits(record, node)
        if isAllowed, node.trusts(record.clock) { return true }
        let reply = WriteReplyMessage(.refused(isAllowed ? .clockSkew : .permissionDenied))
        output.appendFrame(Self.header(.writeReply, id, node), body: reply.encoded())
        return false
    }

    /// Whether the user may make the set or the delete that a record stands for.
    private mutating func permits(_ record: RecordView, _ node: Node) -> Bool {
        if !record.isTombstone, caller.plainAccess.allowsSet(record.key.bytes) { return true }
        let rule: CommandRule = record.isTombstone ? .delete : .set
        return node.authorize(&caller, Operation(rule, keys: [(Array(record.key), .write)])) == nil
    }

    private static func header(_ kind: FrameKind, _ id: UInt64, _ node: Node) -> FrameHeader {
        FrameHeader(
            kind: kind.rawValue, requestID: id, epoch: node.topology?.epoch ?? 0,
            clock: node.clockForClients.rawValue)
    }
}
