package import GrepvineDistCore
import GrepvineStorage

/// Replaces this node's witnesses by their values: those that have become popular, and all in the
/// partitions that it is to hold (docs/design/witnesses.md).
///
/// It asks the other owners in turn, with one request in flight to each. The holder evicts a
/// value that none of them has (rule E6). After any failure the witness stays, and is found again.
package struct ValueRestorer {
    /// A witness whose value is being sought.
    private struct Search {
        let key: GrepvineKey
        let version: GrepvineVersion
        /// The owners that have yet to be asked.
        var owners: [NodeID]
        /// The epoch in which `owners` was listed. In a later one, the value may have moved.
        let epoch: UInt64
        /// Whether an owner could not be asked, so that the value may still exist.
        var hasSkippedOwner = false
    }

    /// The searches that wait for one owner. The request in flight covers the first `count`.
    private struct Source {
        var searches: [Search] = []
        var request: (id: UInt64, count: Int, sentAt: Instant)?
    }

    private var sources: [NodeID: Source] = [:]
    private var soughtKeys: Set<GrepvineKey> = []
    /// The partitions that the current pass has yet to list, and the cursor in the first of them.
    private var pass: (partitions: PartitionSet, cursor: UInt64) = (PartitionSet(), 0)
    /// The earliest start of the next pass, and of any work after the store was full.
    private var nextPassAt = Instant.start
    private var resumeAt = Instant.start

    /// The number of searches above which a pass waits. Popular keys may add as many again.
    private static let maxSearches = 2048
    /// The records that one step of a pass lists at most.
    private static let recordsPerStep = 32_768
    /// The records for which a witness counts.
    private static let recordsPerWitness = 16
    /// The size in bytes at which a request's keys end, and a reply's records.
    private static let requestBytes = 8 << 10
    private static let replyBytes = 256 << 10

    package init() {}

    /// The number of values that are being sought.
    package var pendingCount: Int { soughtKeys.count }

    package mutating func tick(_ context: NodeContext, _ replica: LocalReplica) {
        for (owner, source) in sources {
            guard let sentAt = source.request?.sentAt,
                sentAt + context.timeouts.operation <= context.linkTime(of: owner)
            else { continue }
            linkDown(owner, context, replica)
        }
        guard replica.store.hasWitnesses, resumeAt <= context.now.instant else { return }
        for key in replica.witnessRole.takePopularKeys()
        where soughtKeys.count < 2 * Self.maxSearches {
            guard let record = replica.store.find(key), record.isWitness else { continue }
            begin(key, record.version, context, replica)
        }
        if pass.partitions.isEmpty, nextPassAt <= context.now.instant {
            pass = (incompletePartitions(context, replica), 0)
            if !pass.partitions.isEmpty {
                nextPassAt = context.now.instant + context.timeouts.retry
            }
        }
        advance(context, replica)
    }

    package mutating func linkDown(_ owner: NodeID, _: NodeContext, _: LocalReplica) {
        for search in sources.removeValue(forKey: owner)?.searches ?? [] {
            soughtKeys.remove(search.key)
        }
    }

    /// Abandons the pass, because other partitions may be assigned to this node now.
    package mutating func adopt(_: Topology, after _: Topology?, _: NodeContext, _: LocalReplica) {
        pass = (PartitionSet(), 0)
        nextPassAt = .start
    }

    /// The partitions that have witnesses, although this node should have all their values.
    private func incompletePartitions(_ context: NodeContext, _ replica: LocalReplica)
        -> PartitionSet
    {
        var partitions = replica.store.partitionsWithWitnesses
        if !context.keepsAllCopies {
            partitions.formIntersection(
                replica.witnessRole.partitions(assignedTo: context.id, context))
        }
        return PartitionSet(partitions.elements.filter { replica.stores($0, context) })
    }

    /// Takes a step of the pass, and sends a request to each idle owner that has searches.
    private mutating func advance(_ context: NodeContext, _ replica: LocalReplica) {
        var budget = resumeAt <= context.now.instant ? Self.recordsPerStep : 0
        while budget > 0, soughtKeys.count < Self.maxSearches,
            let partition = pass.partitions.popFirst()
        {
            var found: [(GrepvineKey, GrepvineVersion)] = []
            let cursor = replica.store.scan(from: pass.cursor, in: partition) { record in
                if record.isWitness {
                    found.append((GrepvineKey(Array(record.key)), record.version))
                }
                budget -= record.isWitness ? Self.recordsPerWitness : 1
                return budget > 0
            }
            pass.cursor = cursor ?? 0
            if cursor != nil { pass.partitions.insert(partition) }
            for (key, version) in found { begin(key, version, context, replica) }
        }
        for owner in sources.keys.sorted() { sendRequest(to: owner, context, replica) }
    }

    private mutating func begin(
        _ key: GrepvineKey, _ version: GrepvineVersion, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        guard let topology = context.topology, soughtKeys.insert(key).inserted else { return }
        let owners = topology.owners(of: Partition(of: key)).filter { $0 != context.id }
        let search = Search(key: key, version: version, owners: owners, epoch: context.epoch)
        askNextOwner(search, context, replica)
    }

    private mutating func askNextOwner(
        _ search: Search, _ context: NodeContext, _ replica: LocalReplica
    ) {
        var search = search
        while !search.owners.isEmpty {
            let owner = search.owners.removeFirst()
            guard context.isSilent(owner) else {
                return sources[owner, default: Source()].searches.append(search)
            }
            search.hasSkippedOwner = true
        }
        soughtKeys.remove(search.key)
        if search.hasSkippedOwner || !context.isHolder(of: Partition(of: search.key)) {
            // The next pass would find the same witnesses, and the other owners still without them.
            nextPassAt = context.now.instant + context.timeouts.operation
        } else if search.epoch == context.epoch {
            replica.evictWitness(search.key, search.version, context)
        }
    }

    private mutating func sendRequest(
        to owner: NodeID, _ context: NodeContext, _ replica: LocalReplica
    ) {
        guard let source = sources[owner], source.request == nil else { return }
        var message = ValueRequestMessage(keys: [])
        var size = 0
        for search in source.searches where size < Self.requestBytes {
            message.keys.append(search.key)
            size += search.key.bytes.count
        }
        let id = context.nextID()
        sources[owner]?.request = (id, message.keys.count, context.now.instant)
        if !context.send(message, id, to: owner) { linkDown(owner, context, replica) }
    }

    /// Sends another owner the values that this node has of the first keys of its request.
    package func handle(
        _ message: ValueRequestMessage, _ envelope: MessageEnvelope, _ context: NodeContext,
        _ replica: LocalReplica
    ) {
        var reply = ValueReplyMessage(keyCount: 0)
        var records = [UInt8]()
        for key in message.keys {
            guard let stored = replica.store.find(key), !stored.isTombstone, !stored.isWitness,
                let record = replica.store.original(of: stored)
            else {
                reply.keyCount += 1
                continue
            }
            guard records.isEmpty || records.count + record.size <= Self.replyBytes else { break }
            records.append(contentsOf: record.encoded)
            reply.keyCount += 1
        }
        _ = context.send(
            .valueReply, envelope.request, reply.encoded(with: records), to: envelope.sender)
    }

    /// Stores the values of a reply, and passes the other searches on. Returns false if the reply
    /// is malformed.
    package mutating func handleReply(
        _ body: UnsafeRawBufferPointer, _ envelope: MessageEnvelope, _ context: NodeContext,
        _ replica: LocalReplica
    ) -> Bool {
        let owner = envelope.sender
        guard let (reply, page) = ValueReplyMessage.decode(body) else { return false }
        guard let request = sources[owner]?.request, request.id == envelope.request else {
            return true
        }
        context.recordAnswer(from: owner, sentAt: request.sentAt)
        var records = page
        while !records.isEmpty {
            guard let record = RecordView.validated(records, checkingCRC: false) else {
                return false
            }
            guard replica.restoreValue(record, context) else {
                resumeAt = context.now.instant + context.timeouts.retry
                linkDown(owner, context, replica)
                return true
            }
            records = UnsafeRawBufferPointer(rebasing: records[record.size...])
        }
        let count = min(reply.keyCount, request.count)
        let searches = sources.removeValue(forKey: owner)?.searches ?? []
        if searches.count > count { sources[owner] = Source(searches: Array(searches[count...])) }
        for search in searches[..<count] {
            if replica.store.hasWitness(of: search.key, search.version) {
                askNextOwner(search, context, replica)
            } else {
                soughtKeys.remove(search.key)
            }
        }
        advance(context, replica)
        return true
    }
}

/// Requests the values of keys for which the sender has witnesses.
package struct ValueRequestMessage: DecodablePeerMessage, WireStruct, Equatable {
    package static let kind = PeerMessageKind.valueRequest
    package static let layout = WireLayout(Self.init, \.keys)

    var keys: [GrepvineKey]
}

/// Answers the first `keyCount` keys of a `ValueRequestMessage`. The values that the sender has of
/// them follow as records.
struct ValueReplyMessage: RecordPageMessage, WireStruct {
    static let layout = WireLayout(Self.init, \.keyCount)

    var keyCount: Int

    var isValid: Bool { keyCount > 0 }
}
