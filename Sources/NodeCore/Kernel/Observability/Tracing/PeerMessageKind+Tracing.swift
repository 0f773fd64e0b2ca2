import GrepvineTransport

/// Identifies a request between nodes. Reads and writes number their requests independently,
/// so the number alone is ambiguous.
package struct CallID: Hashable {
    /// A group of requests that share their kinds of reply.
    package enum Family {
        case write, read, forward, grep, pull
    }

    let family: Family
    let number: UInt64

    package init(_ family: Family, _ number: UInt64) {
        self.family = family
        self.number = number
    }
}

extension PeerMessageKind {
    /// The role of a kind of frame in a trace.
    enum TraceRole {
        /// The frames never carry a context.
        case none
        /// The sender records a client span with this name, and the receiver a server span.
        case request(CallID.Family, name: String)
        /// Only the receiver records a span, because not every such frame has a reply.
        case notice(name: String)
        case reply(CallID.Family)
    }

    var traceRole: TraceRole {
        switch self {
        case .writeBatch: .request(.write, name: "replica/write")
        case .acceptBatch, .deltaBatch: .request(.write, name: "replica/accept")
        case .projectionBatch, .readBatch, .versionBatch:
            .request(.read, name: "replica/read")
        case .prepareBatch: .request(.read, name: "replica/prepare")
        case .forwardBatch: .request(.forward, name: "proposer/execute")
        case .grepOpen: .request(.grep, name: Self.searchSpanName)
        case .pull: .request(.pull, name: "replica/pull")
        case .sketch: .notice(name: "repair/sketch")
        case .offer: .notice(name: "repair/offer")
        case .fetch: .notice(name: "repair/fetch")
        case .writeBatchReply: .reply(.write)
        case .readBatchReply: .reply(.read)
        case .forwardReply, .forwardBatchReply: .reply(.forward)
        case .grepBatch: .reply(.grep)
        case .pullReply: .reply(.pull)
        default: .none
        }
    }

    package static let searchSpanName = "replica/search"

    /// Whether the request IDs of a reply are in its items instead of its header.
    var isBatchReply: Bool {
        switch self {
        case .writeBatchReply, .readBatchReply, .forwardBatchReply: true
        default: false
        }
    }
}

extension FrameKind {
    /// The name of the span of a request from a client that coordinates; nil for other frames.
    var replicaMethod: String? {
        switch self {
        case .write, .writeBatch: "replica/write"
        case .read, .readBatch, .versionBatch: "replica/read"
        default: nil
        }
    }
}
