import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineServices
import GrepvineStorage
import GrepvineTransport

/// Authorisation of the frames that a restricted client sends directly to a key's owners.
///
/// A refused write is answered as refused, and a refused read as by a node that is not an owner.
/// The client then repeats the call as a request, whose response gives the reason.
extension RPCAuthorization {
    enum Verdict {
        case allowed
        /// The refused items have been answered. The associated value is a body with the others,
        /// and empty if there are none.
        case filtered([UInt8])
        case invalid
    }

    /// Checks each key of a replica read or write, and appends the refusals to `output`.
    mutating func screen(
        _ header: FrameHeader, _ body: UnsafeRawBufferPointer, node: inout Node,
        output: inout IOBuffer
    ) -> Verdict {
        switch FrameKind(rawValue: header.kind) {
        case .read:
            guard let (_, key) = ReadMessage.decode(body) else { return .invalid }
            return allowsRead(of: key, header.requestID, &node, &output) ? .allowed : .filtered([])
        case .write:
            // Conditions, ballots and exemptions from the memory limit are for coordinating nodes.
            guard let (message, bytes) = WriteMessage.decode(body), message.expected == nil,
                message.ballot == nil, message.admission == .ordinary,
                let record = RecordView.validated(bytes, checkingCRC: false)
            else { return .invalid }
            return allowsWrite(of: record, header.requestID, &node, &output)
                ? .allowed : .filtered([])
        case .readBatch, .versionBatch:
            return Self.filter(body) { rest in
                var reader = BatchFrameReader(rest)
                guard let (id, key) = reader.nextKey() else { return nil }
                return (10 + key.count, allowsRead(of: key, id, &node, &output))
            }
        case .writeBatch:
            return Self.filter(body) { rest in
                var reader = BatchFrameReader(rest)
                guard let id = reader.nextID(),
                    let record = RecordView.validated(
                        UnsafeRawBufferPointer(rebasing: rest[8...]), checkingCRC: false)
                else { return nil }
                return (8 + record.size, allowsWrite(of: record, id, &node, &output))
            }
        case .missedWrite:
            guard let key = MissedWriteMessage(decoding: body)?.key.bytes else { return .invalid }
            let operation = Operation(.set, keys: [(key, .write)])
            return Key.isValid(key) && node.authorize(&caller, operation) == nil
                ? .allowed : .filtered([])
        default: return .invalid
        }
    }

    /// Walks a batch. `check` judges the item at the start of its argument, or returns nil if that
    /// is malformed.
    private static func filter(
        _ body: UnsafeRawBufferPointer,
        _ check: (UnsafeRawBufferPointer) -> (size: Int, isAllowed: Bool)?
    ) -> Verdict {
        var (offset, count) = (0, 0)
        var kept: [UInt8]?
        while offset < body.count {
            guard count < ClientRequestBatcher.maxItems,
                let item = check(UnsafeRawBufferPointer(rebasing: body[offset...]))
            else { return .invalid }
            if item.isAllowed {
                kept?.append(contentsOf: body[offset..<offset + item.size])
            } else if kept == nil {
                kept = Array(body[..<offset])
            }
            (offset, count) = (offset + item.size, count + 1)
        }
        return kept.map(Verdict.filtered) ?? .allowed
    }

    private mutating func allowsRead(
        of key: UnsafeRawBufferPointer, _ id: UInt64, _ node: inout Node, _ output: inout IOBuffer
    ) -> Bool {
        if caller.fastPath.allowsGet(key.bytes)
            || node.authorize(&caller, Operation(.get, keys: [(Array(key), .read)])) == nil
        {
            return true
        }
        output.appendFrame(Self.header(.readReply, id, node), body: ReadReplyMessage(nil).encoded())
        return false
    }

    private mutating func allowsWrite(
        of record: RecordView, _ id: UInt64, _ node: inout Node, _ output: inout IOBuffer
    ) -> Bool {
        // A client sends neither tombstones nor the odd origins that mark Paxos ballots.
        let isAllowed =
            !record.isTombstone && record.version.origin & 1 == 0
            && (caller.fastPath.allowsSet(record.key.bytes)
                || node.authorize(&caller, Operation(.set, keys: [(Array(record.key), .write)]))
                    == nil)
        if isAllowed, node.context.trusts(record.clock) { return true }
        let reply = WriteReplyMessage(.refused(isAllowed ? .clockSkew : .permissionDenied))
        output.appendFrame(Self.header(.writeReply, id, node), body: reply.encoded())
        return false
    }

    private static func header(_ kind: FrameKind, _ id: UInt64, _ node: borrowing Node)
        -> FrameHeader
    {
        FrameHeader(
            kind: kind.rawValue, requestID: id, epoch: node.context.topology?.epoch ?? 0,
            clock: node.context.clockForClients.rawValue)
    }
}
