import GrepvineDistCore
import GrepvineTransport

/// The connection handshake and the handling of incoming frames.
extension ClientEventLoop {
    func sendHello(_ link: NodeLink, _ connection: Connection) {
        var hello = HandshakeHello(
            role: .client, cluster: configuration.cluster ?? "", name: configuration.name)
        hello.credentials = configuration.credentials?.value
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
            handleWelcome(link, unsafe try HandshakeWelcome(decoding: body))
        case (.handshaking, .rejected):
            fail(link, Self.rejection(link, unsafe try HandshakeRejection(decoding: body).failure))
        case (.ready, .response):
            let response = unsafe try Response(decoding: body)
            recordClusterTime(header.clock)
            track(response, to: header.requestID, on: link)
            matchResponse(response, to: header.requestID, on: link)
            observe(header.clock)
            refreshIfStale(epoch: header.epoch, at: link.address)
        case (.ready, .pong):
            guard let pong = unsafe PongMessage(decoding: body) else { throw .invalid("a pong") }
            handlePong(pong, header, on: link)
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
        if let call = link.inFlight.removeValue(forKey: id) {
            call.stage = .unrouted
            return handleResponse(call, response, from: link)
        }
        // The call has already ended, but a stream that it opened on the node must be closed.
        guard link.abandonedOpens.remove(id) != nil else { return }
        let cancel: Request
        switch response {
        case .hits(let batch) where batch.summary == nil: cancel = .grepCancel(stream: batch.stream)
        case .changes(let batch): cancel = .changesCancel(stream: batch.stream)
        default: return
        }
        backlog.append(
            PendingCall(
                cancel, to: .connection(link.token),
                timeout: configuration.timeout, at: now, isInternal: true))
    }

    private func handleWelcome(_ link: NodeLink, _ welcome: HandshakeWelcome) {
        if let failure = handshakeFailure(for: welcome, from: link) { return fail(link, failure) }
        instruments?.connected(to: link.address, welcome)
        link.state = .ready
        link.attemptDeadline = .distantFuture
        link.failures = 0
        link.lastFailure = nil
        link.node = welcome.node
        link.supportsBatches = configuration.maxFrame >= ClientRequestBatcher.maxReplySize
        link.keepsAllInMemory = welcome.keepsAllInMemory
        updateMemberLinks()
        // Calls that wait for an unresponsive node may now have an alternative.
        checkLiveness(at: now)
        let queued = link.queue
        link.queue = []
        for call in queued {
            call.stage = .unrouted
            send(call, on: link)
        }
        refreshIfStale(epoch: welcome.epoch, at: link.address)
    }

    /// Returns a failure if a member's host name has resolved to another member because of an
    /// outdated DNS record. The client's only connection is kept, because the topology may be
    /// outdated instead.
    private func staleNameFailure(reaching node: NodeID, on link: NodeLink) -> Failure? {
        guard let topology, let reached = topology.member(node), reached.address != link.address,
            topology.members.contains(where: { $0.address == link.address }),
            SocketAddress(link.address) == nil, links.values.contains(where: { $0.state == .ready })
        else { return nil }
        return Self.unreachable(link, "the name resolves to another member, \(reached.name)")
    }

    /// Checks a node's protocol version, cluster name and cluster ID. Returns nil if they are
    /// acceptable.
    private func handshakeFailure(for welcome: HandshakeWelcome, from link: NodeLink) -> Failure? {
        guard ProtocolVersion.supported.contains(welcome.protocolVersion) else {
            let supported = ProtocolVersion.supported
            return Failure(
                .unsupportedProtocol,
                "\(link.address) chose protocol version \(welcome.protocolVersion), this"
                    + " client supports \(supported.lowerBound) to \(supported.upperBound)")
        }
        if let expected = configuration.cluster, expected != welcome.cluster {
            return Failure(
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
        return Failure(
            .wrongCluster,
            "\(link.address) belongs to cluster \"\(welcome.cluster)\" (\(id)), this"
                + " client is connected to cluster \"\(topology.cluster)\""
                + " (\(topology.clusterID))")
    }

    private static func rejection(_ link: NodeLink, _ failure: Failure) -> Failure {
        var failure = failure
        failure.message = "\(link.address) rejected the handshake: \(failure.message)"
        return failure
    }
}
