import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Frames that carry many writes or many questions of another node (docs/decisions/0040).
extension Ground {
    /// Writes that another node coordinates. Those that are simply taken are answered together.
    mutating func onWrites(_ body: UnsafeRawBufferPointer, from peer: NodeID) -> Bool {
        guard let place = peers.position(of: peer) else { return true }
        let outbox = peers.all[place].outbox
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard batch.append(records: body, for: store) else { return false }
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: store)
            let answer = mergeForeign(RecordView(start: bytes.baseAddress.unsafelyUnwrapped), hash)
            if case .accepted = answer {
                outbox.add(header(of: .written), .written, id)
            } else {
                _ = send(WriteReplyMessage(answer), id, to: peer)
            }
        }
        return true
    }

    /// Merges a record that another node or a client has stamped.
    mutating func mergeForeign(_ record: RecordView, _ hash: KeyHash) -> WriteCoordinator.Reply {
        guard clock.observe(record.clock, at: now.wall) else { return .refused(.clockSkew) }
        return merge(record, hash, expected: nil, ballot: nil)
    }

    /// Questions of another node for versions, or for values. Those that are answered with one go
    /// back together.
    mutating func onReads(
        _ body: UnsafeRawBufferPointer, wantingValues: Bool = false, from peer: NodeID
    ) -> Bool {
        guard let place = peers.position(of: peer) else { return true }
        let outbox = peers.all[place].outbox
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        guard batch.append(keys: body, wantingValues: wantingValues, for: store) else {
            return false
        }
        for index in batch.indices {
            let (id, hash, key) = batch.item(index, in: store)
            let state = answerInBatch(
                id, key, hash, wantsValue: wantingValues, stamp: clock.latest, to: outbox)
            guard state == nil else { continue }
            let answer = isOwner(of: hash.partition) ? answer(key, hash.partition) : nil
            _ = send(ReadReplyMessage(answer), id, to: peer)
        }
        return true
    }

    /// Adds the version or the record of a key to a frame with many, and returns its state.
    /// Nil, and nothing is added, when the answer needs a `readReply` of its own.
    @inline(__always)
    mutating func answerInBatch(
        _ id: UInt64, _ key: UnsafeRawBufferPointer, _ hash: KeyHash, wantsValue: Bool,
        stamp: HybridClock, to outbox: Outbox
    ) -> ReadAnswer.State? {
        guard isOwner(of: hash.partition) else { return nil }
        // A long value is not worth reading from the disk for nothing.
        if wantsValue, store.hasColdValues,
            store.find(key, hash)?.valueLength ?? 0 > Reads.longestOrdinary
        {
            return nil
        }
        let record = wantsValue ? load(key, hash) : store.read(key, hash)
        guard let answer = ordinaryAnswer(key, record, hash.partition) else { return nil }
        if wantsValue, answer.state == .value, let record {
            guard record.valueLength <= Reads.longestOrdinary else { return nil }
            outbox.add(header(of: .values, stamp: stamp), .values, id, record.encoded)
        } else {
            let version = answer.version
            withUnsafeBytes(of: (version.clock.rawValue.littleEndian, version.origin.littleEndian))
            {
                outbox.add(header(of: .versions, stamp: stamp), .versions, id, $0)
            }
        }
        return answer.state
    }
}
