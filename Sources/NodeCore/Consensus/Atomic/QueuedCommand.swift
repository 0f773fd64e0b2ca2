package import GrepvineDataTypes
package import GrepvineDistCore

/// An atomic command that is queued on the proposer for its key.
package struct QueuedCommand {
    /// The recipient of a command's reply.
    package enum Requester {
        case client(RequestID)
        /// Pipelined requests that were combined into one command, in order.
        case clients([RequestID])
        /// The node that forwarded the command.
        case peer(ForwardedCommandID)
        /// This node, which is fencing the forwarded command with this request ID.
        case fence(UInt64)
        /// This node, which is reading a commit record to recover a transaction.
        case transactionRecovery(CommitRecord.ID)
        /// This node, which is checking whether a collection still references suspected orphan
        /// chunks.
        case orphanCheck(GrepvineKey)
        /// A client's `Mutation`, which expects a write receipt.
        indirect case write(ClientWrite)
        /// A request for a system record, which expects an entry or a write receipt.
        indirect case systemRecord(SystemRecordRequest, RequestID)
        /// A client's command on the lease record of a key. The reply has no version, because the
        /// connection's next read of the key would require at least that version (rule R4).
        case lease(RequestID, needsToken: Bool)
        /// Nothing waits for the reply, as when a key is rewritten only to end an abandoned Paxos
        /// promise.
        case none
    }

    let command: AtomicCommand
    let requester: Requester
    let deadline: Instant
    /// The latest timestamp of a ballot under which the command may run (rule C6).
    var maxBallot = HybridTimestamp(rawValue: .max)
    /// Whether the command must run on the key's proposer, where it is or has been sent.
    var needsProposer = false

    package init(_ command: AtomicCommand, for requester: Requester, until deadline: Instant) {
        self.command = command
        self.requester = requester
        self.deadline = deadline
    }

    package init(_ mutation: Mutation, for client: ClientWrite) {
        self.init(AtomicCommand(mutation), for: .write(client), until: client.deadline)
    }

    var isForwarded: Bool { if case .peer = requester { true } else { false } }

    /// Whether this is a client's command that the nearest owner may try. A forwarded write stays
    /// where its sender will ask for it (rule C6).
    var mayRunOnAnyOwner: Bool {
        switch requester {
        case .client, .clients, .write: break
        case .peer where !command.mayWrite: break
        default: return false
        }
        return !needsProposer && command.operation != .page && !command.operation.isCompute
            && !command.operation.isForSystemRecord
    }

    /// Whether running the command twice does no harm.
    var isRepeatable: Bool {
        !command.mayWrite || command.operation == .fence || command.operation.isForTag
    }
}

extension GrepvineError {
    static let queueTimeout = GrepvineError.notApplied(
        .timedOut, "timed out waiting for earlier commands on the same key; nothing was written")

    /// The rejection of a command whose `maxBallot` has passed. Its node forwards it again.
    static let lateCommand = GrepvineError(
        .stale, cause: "the forwarded command ran too late", outcome: .notApplied)

    /// The rejection of a forwarded command of which a replica may have stored an attempt that has
    /// lost. Its node remembers that, and forwards it again (rule W4).
    static let lostCommand = GrepvineError(
        .stale, cause: "an attempt of the forwarded command has lost", outcome: .unknown)
}
