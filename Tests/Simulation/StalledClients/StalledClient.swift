import GrepvineDistCore
import GrepvineEngine
import GrepvineFrontends
import GrepvineNodeCore
import GrepvineReports
import GrepvineTransport

/// A client that sends one burst of requests, and then does not read for a while.
final class StalledClient {
    enum Kind: CaseIterable {
        case reader, transaction, uploader, subscriber, publisher, redisGrep, grep, follower
    }

    static let keyPrefix = "stalled"

    let kind: Kind
    let session: SimulatedRedisSession
    /// The time in nanoseconds at which the client begins to read.
    let resumesAt: Int64
    /// The next request of a grep or a follower, which bypass the session's buffers.
    var request: Request?
    var requestCount: UInt64 = 0
    private(set) var missingReplies = 0
    private(set) var transferred: UInt64 = 0
    var budget: ConnectionBudget
    /// The bytes that the node has not read from the socket.
    private var unsent: ArraySlice<UInt8> = []

    var id: UInt64 { session.connection.id }

    /// - Parameter length: The number of times that the burst repeats its command.
    init(_ kind: Kind, length: Int, on session: SimulatedRedisSession, resumesAt: Int64) {
        self.kind = kind
        self.session = session
        self.resumesAt = resumesAt
        budget = ConnectionBudget(session: session.connection.id)
        func text(kibibytes: Int) -> String { String(repeating: "~", count: kibibytes << 10) }
        func repeated(_ command: String...) -> [[String]] {
            .init(repeating: command, count: length)
        }
        let key = Self.keyPrefix + "\(length % 4)"
        var commands = [["SET", key, text(kibibytes: 16)]]
        switch kind {
        case .reader: commands += repeated("GET", key)
        case .transaction: commands += [["MULTI"]] + repeated("GET", key) + [["EXEC"]]
        case .uploader: commands = [["ECHO", text(kibibytes: 8 * length)]]
        case .subscriber: commands = [["SUBSCRIBE", "news"]]
        case .publisher: commands = repeated("PUBLISH", "news", text(kibibytes: 16))
        case .redisGrep: commands += repeated("GREP", "^~").prefix(4)
        case .grep:
            commands = []
            request = .grep(GrepQuery("^"))
        case .follower:
            var query = ChangeQuery()
            query.start = .existing
            query.includesValues = true
            commands = []
            request = .changes(query)
        }
        var output = IOBuffer()
        for command in commands { output.appendCommand(command.map { Array($0.utf8) }) }
        unsent = output.bytes[...]
        missingReplies = commands.count
    }

    /// Whether the node waits for the client to read or to finish its upload.
    var isBlocking: Bool { !session.output.isEmpty || unsent.count == 1 && !budget.isWaiting }

    /// Moves bytes to the node's input if the budget allows, and returns whether it did. A stalled
    /// uploader withholds its last byte.
    func send(isStalled: Bool, _ context: NodeContext) -> Bool {
        let withheld = isStalled && kind == .uploader ? 1 : 0
        let bytes = Array(unsent.dropLast(withheld).prefix(Connection.readSize))
        guard !bytes.isEmpty,
            budget.reserveInput(session.connection.memory, session.input, context)
        else { return false }
        session.input.append(bytes)
        unsent.removeFirst(bytes.count)
        transferred += UInt64(bytes.count)
        return true
    }

    /// Reads all output and counts the replies. Returns false if one is invalid.
    func read(from node: Node) -> Bool {
        repeat {
            transferred += UInt64(session.output.count)
            session.replies.append(session.output.bytes)
            session.output.removeAll()
        } while session.connection.refill(&session.output, node: node)
        while !session.replies.isEmpty {
            let result = session.decoder.next(UnsafeRawBufferPointer(session.replies.readable))
            guard case .reply(_, let length) = result else { return result == .needMore }
            session.replies.consume(length)
            missingReplies -= 1
        }
        return missingReplies >= 0 || kind == .subscriber
    }

    func countMemory(in shared: inout MemoryBudget) {
        if missingReplies <= 0 {
            // The server frees the buffers of idle connections.
            session.input.shrink()
            session.output.shrink()
        }
        budget.update(
            session.connection.memory, input: &session.input, output: &session.output, &shared)
    }
}

extension SimulatedProcess {
    func stalledClient(_ id: UInt64) -> StalledClient? { stalledClients.first { $0.id == id } }

    func countClientMemory() {
        for client in stalledClients { client.countMemory(in: &node.context.budget) }
        node.context.budget.countSharedPayloads()
    }
}
