import GrepvineDistCore
import GrepvineReports
import GrepvineSessions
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
    /// The bytes that the client has not sent yet.
    private var unsent: ArraySlice<UInt8> = []

    var id: UInt64 { session.server.id }

    /// - Parameter length: The number of times that the burst repeats its command.
    init(_ kind: Kind, length: Int, on session: SimulatedRedisSession, resumesAt: Int64) {
        self.kind = kind
        self.session = session
        self.resumesAt = resumesAt
        session.window = Connection.readSize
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

    /// Sends the burst. A stalled uploader withholds its last byte.
    func send(isStalled: Bool) {
        let bytes = Array(unsent.dropLast(isStalled && kind == .uploader ? 1 : 0))
        session.input.append(bytes)
        unsent.removeFirst(bytes.count)
    }

    /// Reads the socket and counts the replies. Returns false if one is invalid.
    func read() -> Bool {
        session.replies.append(session.output.bytes)
        session.output.removeAll()
        while !session.replies.isEmpty {
            let result = session.decoder.next(UnsafeRawBufferPointer(session.replies.readable))
            guard case .reply(_, let length) = result else { return result == .needMore }
            session.replies.consume(length)
            missingReplies -= 1
        }
        return missingReplies >= 0 || kind == .subscriber
    }
}

extension SimulatedProcess {
    func stalledClient(_ id: UInt64) -> StalledClient? { stalledClients.first { $0.id == id } }
}
