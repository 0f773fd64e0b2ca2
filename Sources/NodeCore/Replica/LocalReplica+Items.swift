import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The coordinator of a read or write that an owner serves.
struct ItemSender {
    enum Role {
        case local
        /// The peer's index in the peer table.
        case peer(Int)
        /// A client may coordinate only uniform partitions, writes only users' records, and never
        /// waits for a promise.
        case client
    }

    let role: Role
    /// The topology epoch in which the coordinator routed the request.
    let epoch: UInt64

    static func local(_ context: NodeContext) -> ItemSender {
        ItemSender(role: .local, epoch: context.epoch)
    }

    /// Whether the request went to the owners that this node knows for the partition (rule M1).
    @inline(__always)
    fileprivate func isCurrent(for partition: Partition, _ context: NodeContext) -> Bool {
        let isAdmitted =
            if case .client = role {
                context.admitsClient(epoch: epoch, for: partition)
            } else {
                context.admits(epoch: epoch, for: partition)
            }
        if isAdmitted { context.assertCurrent(epoch: epoch, for: partition) }
        return isAdmitted
    }
}

/// Serves one read or write of a quorum request, for this node, a peer or a client.
extension LocalReplica {
    /// Checks and merges a write that another node or a client coordinates.
    @inline(__always)
    func serve(_ write: WriteItem, _ hash: KeyHash, for sender: ItemSender, _ context: NodeContext)
        -> WriteCoordinator.Reply
    {
        let record = write.record
        let isCurrent = sender.isCurrent(for: hash.partition, context)
        if case .client = sender.role {
            guard !record.isReserved, write.terms == WriteTerms() else {
                return .refused(.badRequest)
            }
            guard !isCurrent || record.valueLength <= context.clusterMaxValueSize else {
                return .refused(.tooLarge)
            }
        }
        var terms = write.terms
        // A refusal of a conditional accept is final, also for a copy that arrives later (rule C14).
        var refusingPeer: Int?
        if terms.base != nil, case .peer(let peer) = sender.role {
            if record.version <= context.peers.all[peer].refusedUpTo,
                !context.configuration.plantedBugs.contains(.forgottenRefusals)
            {
                terms.base = record.version
            } else {
                refusingPeer = peer
            }
        }
        let reply =
            isCurrent
            ? mergeRemote(record, hash, terms, replies: write.replies, context)
            : .notOwner(epoch: context.epoch)
        if let refusingPeer, reply != .accepted {
            context.peers.all[refusingPeer].refusedUpTo = record.version
        }
        return reply
    }

    /// Reads a key, and makes the promise of a prepare. Returns nil if the read waits in
    /// `deferredReads` for the key's current promise to end.
    ///
    /// - Parameters:
    ///   - access: The part of the value to load. With nil, only the header of the answer's record
    ///     may be used.
    ///   - keyStorage: The key, if the caller has it as a value that a promise can share.
    @inline(__always)
    func serve(
        _ read: ReadItem, _ hash: KeyHash, access: StringAccess?, for sender: ItemSender,
        mayWait: Bool = false, sharing keyStorage: GrepvineKey? = nil, _ context: NodeContext
    ) -> ReadAnswer? {
        let key = read.key
        let partition = hash.partition
        guard sender.isCurrent(for: partition, context), context.isOwner(of: partition) else {
            return .notOwner
        }
        if mayWait, !promises.isEmpty, deferRead(read, hash, for: sender, context) { return nil }
        if let prepare = read.prepare {
            let stored = readReply(key, store.access(key, hash), partition, context)
            guard
                promiseIfAdmitted(
                    prepare, on: keyStorage ?? GrepvineKey(Array(key)), hash,
                    holding: stored.version,
                    context)
            else { return .rejected }
        }
        // Logging a promise may move records, so the key is looked up after it.
        let record =
            if let access { load(key, hash, for: access, context) } else { store.access(key, hash) }
        var status = readReply(key, record, partition, context)
        if read.prepare == nil, promises.isLocked(hash) { status.markProvisional() }
        if let prepare = read.prepare, !status.isRecovering {
            checkCountingReply(to: prepare, hash)
        }
        return .reply(status, status.isStoredRecord ? record : nil)
    }

    /// Serves a peer's read, and adds the answer to its outbox unless the read waits.
    @inline(__always)
    func answer(
        _ read: ReadItem, _ hash: KeyHash, toPeerAt peer: Int, in outbox: Outbox, epoch: UInt64,
        mayWait: Bool, _ context: NodeContext
    ) {
        guard
            var answer = serve(
                read, hash, access: read.wantsValue && read.projection == nil ? .value : nil,
                for: ItemSender(role: .peer(peer), epoch: epoch), mayWait: mayWait, context)
        else { return }
        if case .reply(let status, let stored?) = answer {
            if !read.wantsValue {
                answer = .reply(status, nil)
            } else if let projection = read.projection {
                if status.state == .value,
                    let record = project(projection, of: stored, hash, context)
                {
                    return record.encoded().withUnsafeBytes {
                        let projected = RecordView(start: $0.baseAddress.unsafelyUnwrapped)
                        outbox.addReadReply(read.id, .reply(status, projected), context)
                    }
                }
                answer = .reply(status, load(read.key, hash, context))
            }
        }
        outbox.addReadReply(read.id, answer, context)
    }
}

extension RecordView {
    /// Whether only a node may write this record. The expiry of a tombstone delays its purge.
    @inline(__always)
    var isReserved: Bool {
        !GrepvineKey.isValid(key) || contentType.isInternal || isStamped
            || isTombstone && expiry != nil
    }
}
