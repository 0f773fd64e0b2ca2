import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Frames that carry many writes or many questions of another node (docs/decisions/0040).
extension Ground {
    /// Writes that another node coordinates. Those that are simply taken are answered together.
    mutating func onWrites(_ body: UnsafeRawBufferPointer, from peer: NodeID) -> Bool {
        guard let place = peers.position(of: peer) else { return true }
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        var offset = 0
        while offset + 8 < body.count {
            let rest = UnsafeRawBufferPointer(rebasing: body[(offset + 8)...])
            guard let record = RecordView.validated(rest, checkingCRC: false) else { return false }
            let key = RecordStore.Prefetch(store.hash(of: record), for: .write)
            batch.append(body.word(at: offset), key, bytes: rest)
            offset += 8 + record.size
        }
        guard offset == body.count else { return false }
        for index in batch.indices {
            let (id, hash, bytes) = batch.item(index, in: store)
            let record = RecordView(start: bytes.baseAddress.unsafelyUnwrapped)
            let answer =
                clock.observe(record.clock, at: now.wall)
                ? merge(record, hash, expected: nil, ballot: nil)
                : .refused(.clockSkew)
            if case .accepted = answer {
                peers.all[place].outbox.add(header(of: .written), .written, id)
            } else {
                _ = send(WriteReplyMessage(answer), id, to: peer)
            }
        }
        return true
    }

    /// Questions of another node for versions, or for values. Those that are answered with one go
    /// back together.
    mutating func onReads(
        _ body: UnsafeRawBufferPointer, wantingValues: Bool = false, from peer: NodeID
    ) -> Bool {
        guard let place = peers.position(of: peer) else { return true }
        var batch = spareBatch.take()
        defer { spareBatch = batch }
        var offset = 0
        while offset + 10 < body.count {
            let length = body.loadUnaligned(fromByteOffset: offset + 8, as: UInt16.self)
            let count = Int(UInt16(littleEndian: length))
            let end = offset + 10 + count
            guard count > 0, end <= body.count else { return false }
            let key = UnsafeRawBufferPointer(rebasing: body[(offset + 10)..<end])
            let hash = store.hash(of: key, partition: Slot(of: key.bytes).partition)
            let wanted = RecordStore.Prefetch(hash, for: wantingValues ? .value : .version)
            batch.append(body.word(at: offset), wanted, bytes: key)
            offset = end
        }
        guard offset == body.count else { return false }
        for index in batch.indices {
            let (id, hash, key) = batch.item(index, in: store)
            guard isOwner(of: hash.partition) else {
                _ = send(ReadReplyMessage(nil), id, to: peer)
                continue
            }
            let record = wantingValues ? load(key, hash) : store.read(key, hash)
            let answer = answer(key, record, hash.partition)
            let isShort = record?.valueLength ?? 0 <= Reads.longestOrdinary
            guard answer.isOrdinary, isShort || !wantingValues else {
                _ = send(ReadReplyMessage(answer), id, to: peer)
                continue
            }
            if wantingValues, answer.state == .value, let record {
                peers.all[place].outbox.add(header(of: .values), .values, id, record.encoded)
                continue
            }
            let version = (
                answer.version.clock.rawValue.littleEndian, answer.version.origin.littleEndian
            )
            withUnsafeBytes(of: version) {
                peers.all[place].outbox.add(header(of: .versions), .versions, id, $0)
            }
        }
        return true
    }
}
