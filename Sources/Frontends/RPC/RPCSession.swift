package import GrepvineDistCore
package import GrepvineEngine
import GrepvineStorage
package import GrepvineTransport

/// The RPC face of one accepted connection: a greeting, then requests of a client or frames of a
/// peer. Pure: bytes in, bytes out, and a node in between.
package struct RPCSession {
    package enum State: Hashable, Sendable {
        case greeting
        case client
        case peer(NodeID)
        /// Nothing more is read; what is written is still sent.
        case over
    }

    package let id: UInt64
    /// Where the caller is, for the log.
    package let address: String
    package private(set) var state = State.greeting
    /// Requests of the client that have no answer yet.
    package private(set) var open = 0
    /// Values that they hold, of those that are large, and the bytes of all.
    private var values: [UInt64: Int] = [:]
    private var valueBytes = 0
    /// The node has no room for what comes next: it is to be tried again once it has.
    package private(set) var isStarved = false
    /// For values that the next frames ask for.
    package var wait = ValueWait()
    /// So many of the next frames read only what is there.
    private var looked = 0
    /// So many questions of the next frame have their answers already.
    private var answered = 0
    /// The life of the peer that greeted, and as of which `PeerTable.lives` it was the latest.
    private var life: (bootEpoch: UInt64, seen: UInt64) = (0, 0)
    private let decoder = FrameDecoder(limit: FrameHeader.longestFrame)
    /// Made with the first body that needs it.
    private var decompressor: BodyDecompressor?

    /// A client with so many open requests is not read from.
    static let mostOpen = 4096
    /// Nor one that waits for values of so many bytes.
    private static let mostBytes = 16 << 20
    /// Shorter values are bounded by the number of requests.
    private static let shortest = 4 << 10

    package init(id: UInt64, address: String) {
        self.id = id
        self.address = address
    }

    /// Whether to read on: false while the client waits for too many answers.
    package var wantsInput: Bool {
        open < Self.mostOpen && valueBytes < Self.mostBytes && !isStarved && state != .over
            && !wait.isOn
    }

    /// Takes whole frames off the input until there are none, or too much is open.
    ///
    /// - Parameter waits: may it leave frames in the input until the disk has what they ask for?
    package mutating func receive(
        _ input: inout IOBuffer, node: inout Node, output: inout IOBuffer, waits: Bool = true
    ) {
        isStarved = false
        // Small questions may have large answers, and those of owners are there at once.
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
                // Then the same frame comes again.
                if !isStarved, answered == 0 { input.consume(length) }
            }
        }
    }

    /// Whether the frame may ask for values that are on the disk alone, and can wait for them.
    private func mayWait(for header: FrameHeader) -> Bool {
        let kind = FrameKind(rawValue: header.kind)
        return !header.flags.contains(.compressed)
            && (kind == .read || kind == .gets && state == .client)
    }

    /// What the next frames read and the disk must give: it does many at once.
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
        // The first of them is done now.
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
            node.note(invalidFrame: "undecodable report of a missed write", from: address)
            state = .over
        case (.peer(let peer), _):
            guard isPresent(peer, node) else {
                state = .over
                return
            }
            node.handle(.frame(header, body: body, from: peer), at: node.now)
        default:
            node.note(invalidFrame: "frame of kind \(header.kind) before a greeting", from: address)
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
            node.note(invalidFrame: "undecodable replica frame", from: address)
            state = .over
        }
    }

    /// What an owner has promised a later life of a peer, it must not undo for an earlier one (R5).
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
        // One unusually large body must not be paid for as long as the connection lives.
        defer { decompressor.shrink() }
        do throws(BodyError) {
            let whole = try decompressor.decompress(body, limit: FrameHeader.longestFrame)
            var header = header
            header.flags.remove(.compressed)
            // `whole` lives in the decompressor.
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
            node.note(invalidFrame: "undecodable greeting", from: address)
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
            let failure = Failure(.badRequest, "the request cannot be decoded; nothing was done")
            return deliver(.failure(failure), header.requestID, node: node, output: &output)
        }
        // The write that this one repeats may lie at an owner, under a stamp that must be beaten.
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

    /// Writes the answer to a request.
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
    /// Somebody sent what is no frame; the connection ends.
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
