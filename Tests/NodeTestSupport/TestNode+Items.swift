import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

@testable import GrepvineEngine
@testable import GrepvineNodeCore

/// The reads, writes and replies that a node has sent to its peers.
struct SentItems {
    struct Write {
        let peer: NodeID
        let epoch: UInt64
        let id: UInt64
        let record: Record
    }

    struct Read {
        let peer: NodeID
        let epoch: UInt64
        let id: UInt64
        let key: GrepvineKey
        let wantsValue: Bool
    }

    var writes: [Write] = []
    var reads: [Read] = []
    var writeReplies: [WriteCoordinator.Reply?] = []
    /// Nil stands for a node that does not own the key, or has rejected the ballot.
    var readReplies: [ReplicaReadReply?] = []

    fileprivate mutating func add(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, to peer: NodeID
    ) {
        var reader = BatchFrameReader(body)
        guard let kind = PeerMessageKind(rawValue: header.kind) else { return }
        switch kind {
        case .writeBatch, .acceptBatch:
            while let item = WriteItem(from: &reader) {
                writes.append(
                    Write(peer: peer, epoch: header.epoch, id: item.id, record: item.record.record))
            }
        case .versionBatch, .readBatch, .projectionBatch, .prepareBatch:
            while let item = ReadItem(kind, from: &reader) {
                reads.append(
                    Read(
                        peer: peer, epoch: header.epoch, id: item.id,
                        key: GrepvineKey(Array(item.key)), wantsValue: item.wantsValue))
            }
        case .writeBatchReply:
            while let item = WriteReplyItem(from: &reader) { writeReplies.append(item.reply) }
        case .readBatchReply:
            while let item = ReadReplyItem(from: &reader) {
                guard case .reply(let status, let record) = item.answer else {
                    readReplies.append(nil)
                    continue
                }
                readReplies.append(ReplicaReadReply(status, record: record?.record))
            }
        default: break
        }
    }
}

/// Lets a test take the place of a node's peers.
extension TestNode {
    /// Empties the outboxes, and returns the items of quorums in them.
    @discardableResult
    func takeItems() -> SentItems {
        var items = SentItems()
        for peer in node.peers.all {
            peer.outbox.drain { bytes in
                var rest = bytes
                while case .frame(let header, let body, let length) = FrameDecoder().decode(rest) {
                    items.add(header, body, to: peer.id)
                    rest = UnsafeRawBufferPointer(rebasing: rest[length...])
                }
            }
        }
        return items
    }

    /// Delivers the items that `fill` adds to a peer's outbox.
    ///
    /// - Parameter epoch: That of the frames; by default the node's own.
    func receive(from peer: NodeID, epoch: UInt64? = nil, _ fill: (Outbox, NodeContext) -> Void) {
        let outbox = Outbox(limit: .max)
        fill(outbox, node.context)
        outbox.drain { bytes in
            var rest = bytes
            while case .frame(let sent, let body, let length) = FrameDecoder().decode(rest) {
                let header = FrameHeader(kind: sent.kind, requestID: 0, epoch: epoch ?? sent.epoch)
                node.handle(.frame(header, body: body, from: peer), at: now)
                rest = UnsafeRawBufferPointer(rebasing: rest[length...])
            }
        }
    }

    func answer(
        write id: UInt64, with reply: WriteCoordinator.Reply, from peer: NodeID,
        epoch: UInt64? = nil
    ) {
        receive(from: peer, epoch: epoch) { $0.addWriteReply(id, reply, $1) }
    }

    /// - Parameter reply: Nil if the peer does not own the key.
    func answer(read id: UInt64, with reply: ReplicaReadReply?, from peer: NodeID) {
        (reply?.record?.encoded() ?? []).withUnsafeBytes { bytes in
            let record = RecordView.validated(bytes, checkingCRC: false)
            let answer = reply.map { ReadAnswer.reply($0.status, record) } ?? .notOwner
            receive(from: peer) { $0.addReadReply(id, answer, $1) }
        }
    }

    func receive(
        write record: Record, _ terms: WriteTerms = WriteTerms(), replies: [UInt8] = [],
        from peer: NodeID, epoch: UInt64? = nil
    ) {
        (record.encoded() + replies).withUnsafeBytes { payload in
            receive(from: peer, epoch: epoch) {
                _ = $0.addWrite(.writeBatch, 9, terms, payload, replies: replies.count, $1)
            }
        }
    }

    func receive(read key: GrepvineKey, wantsValue: Bool, from peer: NodeID, epoch: UInt64? = nil) {
        key.bytes.withUnsafeBytes { key in
            receive(from: peer, epoch: epoch) {
                _ = $0.add(ReadItem(id: 9, key: key, wantsValue: wantsValue), $1)
            }
        }
    }
}

extension LocalReplica {
    /// Serves a prepare, and returns false if it is rejected.
    func handlePrepare(
        _ prepare: PaxosPrepareMessage, on key: UnsafeRawBufferPointer, _ partition: Partition,
        _ context: NodeContext
    ) -> Bool {
        let item = ReadItem(id: 0, key: key, wantsValue: false, prepare: prepare)
        let hash = store.hash(of: key, partition: partition)
        let answer = serve(item, hash, access: nil, for: .local(context), context)
        return if case .rejected? = answer { false } else { true }
    }
}
