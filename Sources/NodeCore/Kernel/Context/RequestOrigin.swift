package import GrepvineDistCore

/// The sender of a request: a client, or a component of this node.
package enum RequestOrigin: UInt8, CaseIterable {
    /// The writes of batches of documents.
    case ingest
    /// The reads, writes and greps of jobs.
    case job
    /// The greps of streams of changes.
    case feed
    case client

    /// The origin is encoded in the session number, so that it does not enlarge every request. The
    /// components count down from this number, which no connection reaches.
    private static let firstSession = UInt64.max - 22

    @inline(__always)
    package init(session: UInt64) {
        self = Self(rawValue: UInt8(clamping: Self.firstSession &- session)) ?? .client
    }

    /// The session that all requests of a component share.
    package var session: UInt64 {
        precondition(self != .client, "each client has its own session")
        return Self.firstSession - UInt64(rawValue)
    }
}

extension RequestID {
    package init(_ origin: RequestOrigin, number: UInt64) {
        self.init(session: origin.session, number: number)
    }

    @inline(__always)
    package var origin: RequestOrigin { RequestOrigin(session: session) }
}

/// The replies to the requests of this node's components, until their senders take them.
package struct ComponentReplies {
    /// The response is nil for a write that `WritePath.beginSet` has completed.
    package typealias Reply = (number: UInt64, response: Response?)

    private var queues: [[Reply]] = RequestOrigin.allCases.map { _ in [] }

    subscript(origin: RequestOrigin) -> [Reply] { queues[Int(origin.rawValue)] }

    @inline(__always)
    package func hasReplies(for origin: RequestOrigin) -> Bool {
        !queues[Int(origin.rawValue)].isEmpty
    }

    mutating func add(_ response: Response?, to id: RequestID) {
        queues[Int(id.origin.rawValue)].append((id.number, response))
    }

    package mutating func take(for origin: RequestOrigin) -> [Reply] {
        defer { queues[Int(origin.rawValue)] = [] }
        return self[origin]
    }
}
