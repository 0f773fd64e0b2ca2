package import GrepvineDistCore
package import GrepvineEngine
package import GrepvineNodeCore
import GrepvineServices
import GrepvineStorage
package import GrepvineTransport

/// The server side of one RPC connection: a handshake, then either client requests or frames from a
/// peer. It does no I/O: it parses an input buffer, calls the node and fills an output buffer.
package final class RPCSession {
    package enum State: Hashable, Sendable {
        case handshake
        case client
        case peer(NodeID)
        /// No more input is read. Buffered output is still sent.
        case closing
    }

    private enum Reservation { case waiting, granted }

    package let id: UInt64
    /// The remote address, for logging.
    package let address: String
    /// The remote end. The server sets it before the first input.
    package var origin: ConnectionOrigin
    package private(set) var state = State.handshake
    /// Number of client requests that have no response yet.
    package var pendingRequests: Int { pending.count }
    private var pending = PendingRequestSizes()
    /// Whether the `MemoryBudget` was short when the latest request began.
    private var isShortOfMemory = false
    package var answered = AnsweredRequests(.rpc) { RPCOperation.allCases[$0].name }
    private var timers = RPCRequestTimers()
    /// The start time of the requests that are being handled.
    private var readTime = Instant.start
    /// True if the node had no capacity for the next request. The caller must call `receive` again
    /// when capacity is available.
    package private(set) var isThrottled = false
    /// Whether the next request has waited for this slice. It starts even if decoding takes it all.
    private var hasTurn = false
    /// Tracks the cold values that must be loaded from disk before the next frames are handled.
    package var coldValueWait = ColdValueWait()
    /// Number of upcoming frames that have already been checked for cold values.
    private var checkedFrames = 0
    /// Number of items in the current batch frame that have already been replied to.
    private var repliedItems = 0
    /// The state of the reservation for the next replica read; nil if it needs none.
    private var directRead: Reservation?
    /// How much of an incomplete frame the input held after the last call of `receive`.
    private var partialBytes = 0
    /// The boot epoch from the peer's handshake, and the value of `PeerTable.bootsSeen` when that
    /// epoch was last checked. The check for a restart is repeated only when that counter changes.
    private var peerBoot: (bootEpoch: UInt64, seen: UInt64) = (0, 0)
    /// The node's epoch at the handshake, or in the last call of `announceTopology`.
    private var announcedEpoch: UInt64 = 0
    private var authorization: RPCAuthorization
    /// The allowed items of the current batch frame, if it has paused and some were refused.
    private var allowedItems: [UInt8]?
    private var decoder = FrameDecoder(limit: RPCSession.maxHelloSize)
    /// Created on demand for the first compressed body.
    private var decompressor: BodyDecompressor?

    /// The limit on a frame until the handshake has authenticated the other end.
    private static let maxHelloSize = 8 << 10
    /// Reading from a client pauses when it has this many pending requests.
    static let maxPendingRequests = 4096
    /// Reading from a client pauses when its pending requests and their replies have this size.
    private static let maxPendingBytes = 16 << 20

    package init(id: UInt64, address: String) {
        self.id = id
        self.address = address
        origin = ConnectionOrigin(address: address)
        authorization = RPCAuthorization(origin, session: id)
    }

    /// Whether the handshake has admitted a client or a peer.
    package private(set) var isAuthenticated = false

    /// Returns whether a get of the key certainly passes the checks of this connection.
    package func mayGet(_ key: GrepvineKey) -> Bool {
        state == .client && authorization.mayGet(key)
    }

    /// Applies a change of the users and tokens. Returns false if the connection must close.
    package func revalidate(node: Node) -> Bool {
        guard !authorization.revalidate(node: node) else { return true }
        state = .closing
        return false
    }

    /// False while back-pressure applies, while cold values are loading, and once the connection is
    /// closing.
    package var wantsInput: Bool {
        pendingRequests < Self.maxPendingRequests
            && pending.frameBytes + pending.replyBytes < Self.maxPendingBytes
            && !(isShortOfMemory && pending.frameBytes > MemoryBudget.largeSize)
            && !isThrottled && directRead != .waiting && state != .closing
            && !coldValueWait.isWaiting && !authorization.login.isPending
    }

    package var memory: SessionMemory { SessionMemory(requests: pending.frameBytes) }

    /// Frees the memory that a client's earlier requests have needed.
    package func shrink() {
        guard state == .client else { return }
        decompressor = nil
        pending.releaseSpareCapacity()
    }

    /// Handles complete frames from `input` until none is left or back-pressure applies.
    ///
    /// - Parameter canDefer: Whether frames may stay in `input` until their cold values are loaded
    ///   from disk.
    package func receive(
        _ input: inout IOBuffer, node: Node, output: inout IOBuffer, canDefer: Bool = true
    ) {
        // Direct writes reach the store without `Node.handle`.
        defer { node.publishChanges() }
        hasTurn = isThrottled && !node.isSliceOver
        isThrottled = false
        readTime = coldValueWait.readTime(now: node.now.instant)
        // Check the output size too: a small request can have a large reply, and replica reads
        // reply immediately.
        while wantsInput, !output.isBacklogged {
            switch decoder.decode(UnsafeRawBufferPointer(input.readable)) {
            case .needMore:
                if case .peer(let peer) = state, !input.isEmpty, input.count != partialBytes {
                    node.recordPartialFrame(from: peer)
                }
                partialBytes = input.count
                return
            case .invalid(let error):
                return close(invalidFrame: error.description, node)
            case .frame(let header, let body, let length):
                if canDefer, node.hasColdValues, repliedItems == 0,
                    canWaitForColdValues(for: header),
                    startColdValueWait(input.readable, node)
                {
                    return
                }
                handleFrame(header, body, node: node, output: &output)
                // A frame that was not handled completely stays in the input and is decoded again.
                if !isThrottled, repliedItems == 0, directRead != .waiting,
                    !authorization.login.isPending
                {
                    input.consume(length)
                }
                if node.hasManyEffects, canDefer, case .peer = state { return }
            }
        }
    }

    /// Scans the upcoming read frames for cold values, so that the disk can load them in one batch.
    /// Returns true if the session must wait for them.
    private func startColdValueWait(
        _ input: UnsafeMutableRawBufferPointer, _ node: Node
    ) -> Bool {
        checkedFrames -= 1
        guard checkedFrames < 0 else { return false }
        checkedFrames = 0
        var keys: [RecordStore.Prefetch] = []
        var rest = UnsafeRawBufferPointer(input)
        let caller = authorization.caller
        let isPeer = state != .client
        func addKey(_ key: UnsafeRawBufferPointer) {
            guard isPeer || caller.isUnrestricted || caller.permissions.gettable.contains(key.bytes)
            else { return }
            let hash = node.hash(of: key, partition: Slot(of: key.bytes).partition)
            keys.append(RecordStore.Prefetch(hash, for: .value))
        }
        while max(checkedFrames, keys.count) < Self.maxLookahead,
            case .frame(let header, let body, let length) = decoder.decode(rest),
            canWaitForColdValues(for: header)
        {
            checkedFrames += 1
            if header.kind == FrameKind.readBatch.rawValue {
                var reader = BatchFrameReader(body)
                while keys.count < Self.maxLookahead + ClientRequestBatcher.maxItems,
                    let (_, key) = reader.nextKey()
                { addKey(key) }
            } else if let (wantsValue, key) = ReadMessage.decode(body), wantsValue {
                addKey(key)
            }
            rest = UnsafeRawBufferPointer(rebasing: rest[length...])
        }
        let isWaiting = coldValueWait.begin(
            node.nonResidentValues(of: keys), at: node.now.instant)
        // Nothing has to be loaded from disk, so the caller handles the current frame now. Remove
        // it from the count of frames that were already checked for values on disk.
        if !isWaiting { checkedFrames -= 1 }
        return isWaiting
    }

    private static let maxLookahead = 64

    private func handleFrame(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: Node, output: inout IOBuffer
    ) {
        guard !header.flags.contains(.compressed) else {
            guard state != .handshake else {
                return close(invalidFrame: "compressed frame before the handshake", node)
            }
            return handleCompressedFrame(header, body, node: node, output: &output)
        }
        switch (state, FrameKind(rawValue: header.kind)) {
        case (.handshake, .hello): handleHello(header, body, node: node, output: &output)
        case (.client, .request): handleRequest(header, body, node: node, output: &output)
        case (.client, .ping): node.appendPong(to: &output)
        case (.client, .write), (.client, .read), (.client, .writeBatch), (.client, .versionBatch),
            (.client, .readBatch), (.client, .missedWrite):
            if authorization.caller.isUnrestricted, allowedItems == nil {
                handleReplicaRequest(header, body, node: node, output: &output)
            } else {
                screenReplicaRequest(header, body, node: node, output: &output)
            }
        case (.peer(let peer), _):
            guard isCurrentBoot(peer, node) else {
                state = .closing
                return
            }
            node.handle(.frame(header, body: body, from: peer), at: node.now)
        default: close(invalidFrame: "unexpected frame of kind \(header.kind)", node)
        }
    }

    private func close(invalidFrame reason: String, _ node: Node) {
        node.record(invalidFrame: reason, from: address)
        state = .closing
    }

    /// Serves the items of a frame that a restricted client may send.
    private func screenReplicaRequest(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: Node, output: inout IOBuffer
    ) {
        // A frame that has paused was screened when it began.
        if repliedItems == 0, directRead == nil {
            switch authorization.screen(header, body, node: node, output: &output) {
            case .allowed: break
            case .filtered([]): return
            case .filtered(let items): allowedItems = items
            case .invalid: return close(invalidFrame: "invalid replica request", node)
            }
        }
        var header = header
        if !node.trusts(HybridTimestamp(rawValue: header.clock)) { header.clock = 0 }
        guard let items = allowedItems else {
            return handleReplicaRequest(header, body, node: node, output: &output)
        }
        items.withUnsafeBytes { handleReplicaRequest(header, $0, node: node, output: &output) }
        if repliedItems == 0, directRead == nil { allowedItems = nil }
    }

    private func handleReplicaRequest(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: Node, output: inout IOBuffer
    ) {
        guard header.kind != FrameKind.missedWrite.rawValue else {
            guard !node.storeHint(fromClient: body) else { return }
            return close(invalidFrame: "cannot decode missed-write report", node)
        }
        let before = node.requestCount
        defer { answered.add(direct: header, node.requestCount - before, at: readTime) }
        let isTraced = repliedItems == 0 && isSampled(header, node: node)
        let span = isTraced ? node.beginReplicaSpan(header, session: id) : nil
        defer { span?.end(state == .closing ? .badRequest : nil) }
        switch node.serveDirectClient(
            header, body, after: repliedItems, for: directReads, output: &output)
        {
        case .done: repliedItems = 0
        case .paused(let count): repliedItems = count
        case .waiting(let count):
            repliedItems = count
            directRead = .waiting
        case .invalid: close(invalidFrame: "cannot decode replica request", node)
        }
        guard directRead == .granted else { return }
        directRead = nil
        node.releaseMemory(of: directReads)
    }

    private var directReads: MemoryHolder { MemoryHolder(.replies, session: id, number: 1) }

    /// Handles `NodeEffect.resume`.
    package func resume(_ budget: MemoryBudget) {
        if directRead == .waiting, !budget.isWaiting(directReads) { directRead = .granted }
    }

    /// Returns false if the peer has restarted since the handshake. Late frames from its previous
    /// boot must be dropped, because they could invalidate what this replica has already reported
    /// to the recovering peer (rule R5). The same holds if this node has turned to another cluster.
    private func isCurrentBoot(_ peer: NodeID, _ node: Node) -> Bool {
        node.isCurrentBoot(peerBoot.bootEpoch, of: peer, seen: &peerBoot.seen)
    }

    private func handleCompressedFrame(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: Node, output: inout IOBuffer
    ) {
        let decompressor = self.decompressor ?? BodyDecompressor()
        self.decompressor = decompressor
        // Shrink the buffer, so that one large body does not pin memory for the lifetime of the
        // connection.
        defer { decompressor.shrink(keeping: state == .client ? Connection.readSize : 1 << 20) }
        do throws(DecompressionError) {
            let decompressed = try decompressor.decompress(body, limit: FrameHeader.maxFrameSize)
            // Only the compressed size was reserved when the frame was read.
            if state == .client, header.kind == FrameKind.request.rawValue,
                decompressed.count > MemoryBudget.largeSize,
                node.isClientMemoryNearlyFull
            {
                let cause =
                    "a request of \(decompressed.count) bytes does not fit into client-memory"
                let failure = GrepvineError(.overloaded, cause: cause, outcome: .notApplied)
                return append(.failure(failure), header.requestID, node: node, output: &output)
            }
            var header = header
            header.flags.remove(.compressed)
            // `decompressed` points into the decompressor's buffer.
            withExtendedLifetime(decompressor) {
                handleFrame(header, decompressed, node: node, output: &output)
            }
        } catch {
            close(invalidFrame: error.description, node)
        }
    }

    private func handleHello(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: Node, output: inout IOBuffer
    ) {
        guard let hello = try? HandshakeHello(decoding: body) else {
            return close(invalidFrame: "cannot decode handshake", node)
        }
        switch authorization.authenticate(hello, from: origin, node: node) {
        case .accepted: break
        case .pending: return
        case .refused(let failure) where failure.code == .notReady && node.isHoldingRequests:
            isThrottled = true
            return
        case .refused(let failure):
            return reject(failure, header.requestID, output: &output)
        }
        switch node.handleHello(hello, from: address) {
        case .success(let welcome):
            let reply = FrameHeader(
                kind: FrameKind.welcome.rawValue, requestID: header.requestID, epoch: welcome.epoch,
                clock: hello.node == nil ? node.clockForClients.rawValue : 0)
            output.appendFrame(reply, body: welcome.encoded())
            state = hello.node.map(State.peer) ?? .client
            if hello.isNoTouch { node.setNoTouch(true, for: id) }
            isAuthenticated = true
            decoder = FrameDecoder(limit: FrameHeader.maxFrameSize)
            announcedEpoch = welcome.epoch
            peerBoot = (hello.bootEpoch, node.bootsSeen)
        case .failure(let error): reject(error, header.requestID, output: &output)
        }
    }

    private func reject(_ rejection: GrepvineError, _ id: UInt64, output: inout IOBuffer) {
        let reply = FrameHeader(kind: FrameKind.rejected.rawValue, requestID: id)
        output.appendFrame(reply, body: rejection.encoded())
        state = .closing
    }

    private func handleRequest(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: Node, output: inout IOBuffer
    ) {
        let id = RequestID(session: self.id, number: header.requestID)
        let request = try? Request(decoding: body)
        if node.isHoldingRequests, request?.describesNode == false {
            isThrottled = true
            return
        }
        let replyBytes = request.flatMap(node.expectedReplyBytes)
        if let replyBytes {
            guard node.canAcceptRequests,
                !mustYield(before: request, size: body.count + replyBytes, node)
            else {
                isThrottled = true
                return
            }
        }
        hasTurn = false
        pending.add(header.requestID, frameBytes: body.count, replyBytes: replyBytes ?? 0)
        isShortOfMemory = node.isShortOfClientMemory
        guard var request else {
            let failure = GrepvineError.notApplied(
                .badRequest, "cannot decode the request; nothing was executed")
            return deliver(.failure(failure), header.requestID, node: node, output: &output)
        }
        timers.start(RPCOperation(request), header.requestID, at: readTime)
        let outer = node.enter(
            isSampled(header, node: node) ? beginSpan(of: request, header, node: node) : nil)
        defer { node.enter(outer) }
        var commands: RPCCommands?
        do throws(GrepvineError) {
            if case .commands(let list, let isTransaction) = request {
                commands = try RPCCommands(list, isTransaction: isTransaction, node)
            }
            if let failure = authorization.authorize(&request, clock: header.clock, node: node) {
                throw failure
            }
        } catch {
            return deliver(.failure(error), header.requestID, node: node, output: &output)
        }
        if case .subscription(let step) = request {
            return node.submit(step, authorization.caller.permissions, id)
        }
        if case .job(let job) = request { return node.submit(job, by: authorization.caller, id) }
        if case .access(let change) = request {
            return node.submit(
                change, by: authorization.caller, id, knownCommands: RedisCommandNames.contains)
        }
        // Advance the clock past the client's. If this write is a retry, a replica may hold the
        // first attempt, and the retry needs a higher timestamp.
        guard node.observe(header.clock) || !request.isWrite else {
            let failure = GrepvineError.notApplied(
                .badRequest,
                "the client's clock is more than \(VersionClock.tolerance) ahead of this node's; "
                    + "nothing was written")
            return deliver(.failure(failure), header.requestID, node: node, output: &output)
        }
        let deadline = header.deadline == 0 ? nil : Duration.milliseconds(Int(header.deadline))
        guard let commands else {
            return node.handle(.request(request, id, deadline: deadline), at: node.now)
        }
        commands.start(id, by: authorization.caller, deadline: deadline, node: node)
    }

    /// Writes the response to request `number` and releases what the request held.
    package func deliver(
        _ response: Response, _ number: UInt64, node: Node, output: inout IOBuffer
    ) {
        guard !authorization.login.isPending else { return authorization.login.receive(response) }
        pending.remove(number)
        if let span = node.span(of: RequestID(session: id, number: number)) {
            if let errorType = response.errorType { span.fail(errorType) }
            span.end()
        }
        timers.stop(number, response, in: &answered)
        append(response, number, node: node, output: &output)
    }

    /// Sends a client the topology, as the response to request 0, if it has changed and no
    /// rebalance is in progress. An idle client would otherwise never learn of new members, and
    /// could not find the cluster once the old ones have left. Returns whether it sent anything.
    package func announceTopology(node: Node, output: inout IOBuffer) -> Bool {
        guard state == .client, let topology = node.topology,
            topology.epoch > announcedEpoch, topology.plan == nil
        else { return false }
        announcedEpoch = topology.epoch
        let denial = authorization.caller.permissions.denial(of: Operation(.clusterSlots))
        guard topology.epoch > 1, denial == nil else { return false }
        append(.topology(topology), 0, node: node, output: &output)
        return true
    }

    private func append(
        _ response: Response, _ number: UInt64, node: Node, output: inout IOBuffer
    ) {
        var response = response.withoutAccounts
        node.useClientAddresses(in: &response)
        let header = FrameHeader(
            kind: FrameKind.response.rawValue, requestID: number,
            epoch: node.topology?.epoch ?? 0,
            clock: node.clockForClients.rawValue)
        var body = response.valueBytes > FrameHeader.maxFrameSize ? [] : response.encoded()
        if body.isEmpty || FrameHeader.size + body.count > FrameHeader.maxFrameSize {
            let cause = "the reply exceeds the limit of \(FrameHeader.maxFrameSize) bytes"
            body = Response.failure(GrepvineError(.tooLarge, cause: cause, outcome: .unknown))
                .encoded()
        }
        output.appendFrame(header, body: body)
    }
}

/// The frames that may stay in the input while other connections are served.
extension RPCSession {
    /// Returns true for an uncompressed read frame, which can be deferred until its cold values are
    /// loaded.
    private func canWaitForColdValues(for header: FrameHeader) -> Bool {
        let kind = FrameKind(rawValue: header.kind)
        return !header.flags.contains(.compressed) && state != .handshake
            && (kind == .read || kind == .readBatch && state == .client)
    }

    /// Returns whether a request that holds `size` bytes waits for the next `TimeSlice`.
    private func mustYield(before request: Request?, size: Int, _ node: Node) -> Bool {
        guard !hasTurn, node.isSliceOver else { return false }
        guard case .atomic(let key, let command)? = request else {
            return size > TimeSlice.quickSize
        }
        return node.mayBeSlow(command, on: key)
    }
}

/// The spans of a Swift client's requests.
extension RPCSession {
    /// Returns whether a client's frame has a sampled context, or is selected by the node.
    @inline(__always)
    private func isSampled(_ header: FrameHeader, node: Node) -> Bool {
        header.trace.span != 0 || node.isSampleDue()
    }

    /// Starts the span of a request. Returns nil if the request is not traced after all.
    @inline(never)
    private func beginSpan(of request: Request, _ header: FrameHeader, node: Node) -> OpenSpan? {
        let remote = header.trace.ifValid
        let number = header.requestID
        guard number < .max, let name = request.spanName(hasParent: remote != nil) else {
            return nil
        }
        let span = node.beginRequestSpan(
            name, remote: remote, session: id, numbers: number..<number + 1)
        span?.setOperation(name, protocol: "grepvine")
        return span
    }
}

extension Request {
    /// The name of the request's span, which is that of the Redis command if there is one. Nil for
    /// a request that is not traced.
    fileprivate func spanName(hasParent: Bool) -> String? {
        switch self {
        case .get, .trackedGet: "GET"
        case .set: "SET"
        case .delete: "DEL"
        case .expire: "EXPIRE"
        case .flush: "FLUSHALL"
        case .grep: "GREP"
        case .grepNext: hasParent ? "GREP NEXT" : nil
        case .changes: "CHANGES"
        case .statistics: "STATS"
        case .ingest: "INGEST"
        case .commands(let commands, let isTransaction):
            isTransaction
                ? "EXEC"
                : commands.first.flatMap { RESPCommandSpec.named($0.id) }?.name.uppercased()
        // The client chooses the name, so only known ones are recorded.
        case .atomic(_, let command):
            RESPCommandSpec.named(command.id)?.name.uppercased() ?? "ATOMIC"
        default: nil
        }
    }
}

extension Response {
    /// The `error.type` of the span that ends with this response; nil if it has not failed.
    var errorType: String? {
        switch self {
        case .failure(let failure): failure.code.rawValue
        case .ingested(let result): result.failure?.code.rawValue
        case .atomic(.error(_, let code), _):
            code == .wrongType ? GrepvineError.Code.wrongType.rawValue : "command-error"
        default: nil
        }
    }
}

extension Request {
    /// Whether the request is for diagnosis or discovery, which a starting node answers at once.
    fileprivate var describesNode: Bool {
        switch self {
        case .topology, .topologyReport, .members, .health, .settings, .keyring, .chaos: true
        default: false
        }
    }
}
