package import GrepvineDistCore
package import GrepvineEngine
import GrepvineStorage
package import GrepvineTransport

/// The server side of one RPC connection: a handshake, then either client requests or frames from a
/// peer. It does no I/O: it parses an input buffer, calls the node and fills an output buffer.
package struct RPCSession {
    package enum State: Hashable, Sendable {
        case greeting
        case client
        case peer(NodeID)
        /// No more input is read. Buffered output is still sent.
        case over
    }

    package let id: UInt64
    /// The remote address, for logging.
    package let address: String
    package private(set) var state = State.greeting
    /// Number of client requests that have no response yet.
    package private(set) var open = 0
    /// Sizes of the large values held by pending requests, by request number. `valueBytes` is their
    /// sum.
    private var values: [UInt64: Int] = [:]
    private var valueBytes = 0
    /// True if the node had no capacity for the next request. The caller retries `receive` once it
    /// has.
    package private(set) var isStarved = false
    /// Tracks the cold values that must be loaded from disk before the next frames are handled.
    package var wait = ValueWait()
    /// Number of upcoming frames that have already been checked for cold values.
    private var looked = 0
    /// Number of items in the current batch frame that have already been replied to.
    private var answered = 0
    /// The boot epoch from the peer's handshake, and the peer table's boot counter at the time when
    /// that epoch was last found to be current.
    private var life: (bootEpoch: UInt64, seen: UInt64) = (0, 0)
    private let decoder = FrameDecoder(limit: FrameHeader.longestFrame)
    /// Created on demand for the first compressed body.
    private var decompressor: BodyDecompressor?

    /// Reading from a client pauses when it has this many pending requests.
    static let mostOpen = 4096
    /// Reading from a client pauses when its pending requests hold this many bytes of values.
    private static let mostBytes = 16 << 20
    /// Smaller values are not tracked, because `maxPendingRequests` already bounds their total
    /// size.
    private static let shortest = 4 << 10

    package init(id: UInt64, address: String) {
        self.id = id
        self.address = address
    }

    /// False while back-pressure applies, while cold values are loading, and once the connection is
    /// closing.
    package var wantsInput: Bool {
        open < Self.mostOpen && valueBytes < Self.mostBytes && !isStarved && state != .over
            && !wait.isOn
    }

    /// Handles complete frames from `input` until none is left or back-pressure applies.
    ///
    /// - Parameter canDefer: Whether frames may stay in `input` until their cold values are loaded
    ///   from disk.
    package mutating func receive(
        _ input: inout IOBuffer, node: inout Node, output: inout IOBuffer, waits: Bool = true
    ) {
        isStarved = false
        // Check the output size too: a small request can have a large reply, and replica reads
        // reply immediately.
        while wantsInput, output.count < RedisConnection.pauseOutput {
            switch decoder.decode(UnsafeRawBufferPointer(input.readable)) {
            case .needMore: return
            case .invalid(let error):
                node.note(invalidFrame: error.description, from: address)
                state = .over
                return
            case .frame(let header, let body, let length):
                if waits, node.replica.store.hasColdValues, answered == 0, mayWait(for: header),
                    mustWait(input.readable, node)
                {
                    return
                }
                accept(header, body, node: &node, output: &output)
                // A frame that was not handled completely stays in the input and is decoded again.
                if !isStarved, answered == 0 { input.consume(length) }
            }
        }
    }

    /// Returns true for an uncompressed read frame, which can be deferred until its cold values are
    /// loaded.
    private func mayWait(for header: FrameHeader) -> Bool {
        let kind = FrameKind(rawValue: header.kind)
        return !header.flags.contains(.compressed)
            && (kind == .read || kind == .gets && state == .client)
    }

    /// Scans the upcoming read frames for cold values, so that the disk can load them in one batch.
    /// Returns true if the session must wait for them.
    private mutating func mustWait(
        _ input: UnsafeMutableRawBufferPointer, _ node: borrowing Node
    ) -> Bool {
        looked -= 1
        guard looked < 0 else { return false }
        looked = 0
        var keys: [RecordStore.Prefetch] = []
        var rest = UnsafeRawBufferPointer(input)
        func want(_ key: UnsafeRawBufferPointer) {
            let hash = node.replica.store.hash(of: key, partition: Slot(of: key.bytes).partition)
            keys.append(RecordStore.Prefetch(hash, for: .value))
        }
        while max(looked, keys.count) < Self.mostAhead,
            case .frame(let header, let body, let length) = decoder.decode(rest),
            mayWait(for: header)
        {
            looked += 1
            if header.kind == FrameKind.gets.rawValue {
                var reader = BatchReader(body)
                while keys.count < Self.mostAhead + ClientBatch.mostItems,
                    let (_, key) = reader.nextKey()
                { want(key) }
            } else if let (wantsValue, key) = ReadMessage.decode(body), wantsValue {
                want(key)
            }
            rest = UnsafeRawBufferPointer(rebasing: rest[length...])
        }
        let isWaiting = wait.begin(node.replica.store.absentValues(of: keys))
        // The caller handles the first of the checked frames now.
        if !isWaiting { looked -= 1 }
        return isWaiting
    }

    private static let mostAhead = 64

    private mutating func accept(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: inout Node,
        output: inout IOBuffer
    ) {
        guard !header.flags.contains(.compressed) else {
            return inflate(header, body, node: &node, output: &output)
        }
        switch (state, FrameKind(rawValue: header.kind)) {
        case (.greeting, .hello): greet(header, body, node: &node, output: &output)
        case (.client, .request): request(header, body, node: &node, output: &output)
        case (.client, .write), (.client, .read), (.client, .writes), (.client, .reads),
            (.client, .gets):
            answerAsOwner(header, body, node: &node, output: &output)
        case (.client, .missed):
            guard !node.keepHint(ofClient: body) else { return }
            node.note(invalidFrame: "cannot decode missed-write report", from: address)
            state = .over
        case (.peer(let peer), _):
            guard isPresent(peer, node) else {
                state = .over
                return
            }
            node.handle(.frame(header, body: body, from: peer), at: node.now)
        default:
            node.note(invalidFrame: "unexpected frame of kind \(header.kind)", from: address)
            state = .over
        }
    }

    private mutating func answerAsOwner(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: inout Node,
        output: inout IOBuffer
    ) {
        switch node.answerAsOwner(header, body, after: answered, output: &output) {
        case .done: answered = 0
        case .paused(let count): answered = count
        case .invalid:
            node.note(invalidFrame: "cannot decode replica request", from: address)
            state = .over
        }
    }

    /// Returns false if the peer has restarted since the handshake. Late frames from its previous
    /// boot must be dropped, because they could invalidate what this replica has already reported
    /// to the recovering peer (R5).
    private mutating func isPresent(_ peer: NodeID, _ node: borrowing Node) -> Bool {
        guard life.seen != node.context.peers.lives else { return true }
        life.seen = node.context.peers.lives
        return node.context.peers.isPresent(life.bootEpoch, of: peer)
    }

    private mutating func inflate(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: inout Node,
        output: inout IOBuffer
    ) {
        let decompressor = self.decompressor ?? BodyDecompressor()
        self.decompressor = decompressor
        // Shrink the buffer, so that one large body does not pin memory for the lifetime of the
        // connection.
        defer { decompressor.shrink() }
        do throws(BodyError) {
            let whole = try decompressor.decompress(body, limit: FrameHeader.longestFrame)
            var header = header
            header.flags.remove(.compressed)
            // `decompressed` points into the decompressor's buffer.
            withExtendedLifetime(decompressor) {
                accept(header, whole, node: &node, output: &output)
            }
        } catch {
            node.note(invalidFrame: error.description, from: address)
            state = .over
        }
    }

    private mutating func greet(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: inout Node,
        output: inout IOBuffer
    ) {
        guard let hello = try? Hello(decoding: body) else {
            node.note(invalidFrame: "cannot decode handshake", from: address)
            state = .over
            return
        }
        switch node.greet(hello, from: address) {
        case .success(let welcome):
            let reply = FrameHeader(
                kind: FrameKind.welcome.rawValue, requestID: header.requestID,
                epoch: welcome.epoch)
            output.appendFrame(reply, body: welcome.encoded())
            state = hello.node.map(State.peer) ?? .client
            life = (hello.bootEpoch, node.context.peers.lives)
        case .failure(let error):
            let reply = FrameHeader(
                kind: FrameKind.refused.rawValue, requestID: header.requestID)
            output.appendFrame(reply, body: error.refused.encoded())
            state = .over
        }
    }

    private mutating func request(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: inout Node,
        output: inout IOBuffer
    ) {
        let id = RequestID(session: self.id, number: header.requestID)
        let request = try? Request(decoding: body)
        if let size = request.flatMap({ node.expectedBytes($0) }) {
            guard node.hasRoom else {
                isStarved = true
                return
            }
            hold(size, for: header.requestID)
        }
        open += 1
        guard let request else {
            let failure = Failure(.badRequest, "cannot decode the request; nothing was executed")
            return deliver(.failure(failure), header.requestID, node: node, output: &output)
        }
        // Advance the clock past the client's. If this write is a retry, a replica may hold the
        // first attempt, and the retry needs a higher timestamp.
        guard node.context.observe(header.clock) || !request.isWrite else {
            let failure = Failure(
                .badRequest,
                "the client's clock is more than \(VersionClock.tolerance) ahead of this node's; "
                    + "nothing was written")
            return deliver(.failure(failure), header.requestID, node: node, output: &output)
        }
        let deadline = header.deadline == 0 ? nil : Duration.milliseconds(Int(header.deadline))
        node.handle(.request(request, id, deadline: deadline), at: node.now)
    }

    private mutating func hold(_ size: Int, for number: UInt64) {
        guard size >= Self.shortest else { return }
        valueBytes += size - (values.updateValue(size, forKey: number) ?? 0)
    }

    /// Writes the response to request `number` and releases what the request held.
    package mutating func deliver(
        _ response: Response, _ number: UInt64, node: borrowing Node, output: inout IOBuffer
    ) {
        open -= 1
        if !values.isEmpty { valueBytes -= values.removeValue(forKey: number) ?? 0 }
        let header = FrameHeader(
            kind: FrameKind.response.rawValue, requestID: number,
            epoch: node.context.topology?.epoch ?? 0,
            clock: node.context.clockForClients.rawValue)
        output.appendFrame(header, body: response.encoded())
    }
}

extension Node {
    /// Counts and logs an invalid frame. The caller closes the connection.
    package mutating func note(invalidFrame reason: String, from address: String) {
        context.metrics.invalidFrames += 1
        context.log(
            .warning, "invalid-frame", ["address": .text(address), "reason": .text(reason)])
    }
}

extension Request {
    fileprivate var isWrite: Bool {
        switch self {
        case .set, .delete, .expire: true
        default: false
        }
    }
}
