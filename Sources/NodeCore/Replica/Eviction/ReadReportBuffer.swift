import GrepvineDataTypes
package import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// Buffer of the keys that clients have read through this node, for their owners (rule E2).
///
/// Only writes make an owner evict, so a report is due after a number of written bytes, and needs
/// no timer besides the node's tick.
final class ReadReportBuffer {
    /// Items in the format of a `versionBatch` frame, with the partition in place of a request ID.
    private var items: [UInt8] = []
    /// A direct-mapped table of the keys in `items`: a hash, with a count in its lowest two bits.
    private var filter: [UInt32] = []
    /// The bytes that were written since the oldest item.
    private var writtenBytes = 0
    /// The bytes of all writes that this node has coordinated or stored.
    private(set) var totalWrittenBytes: UInt64 = 0

    private static let maxBytes = 32 << 10
    private static let filterSize = 1024
    /// The highest count of reads that S3-FIFO distinguishes.
    private static let maxCount: UInt32 = 3

    var isEmpty: Bool { items.isEmpty }

    /// Adds a read, and returns whether the report is due.
    func recordRead(of key: UnsafeRawBufferPointer, _ hash: KeyHash) -> Bool {
        if filter.isEmpty { filter.append(contentsOf: repeatElement(0, count: Self.filterSize)) }
        let index = Int(hash.bits >> 32) % Self.filterSize
        let tag = UInt32(truncatingIfNeeded: hash.bits) & ~Self.maxCount
        let count = filter[index] & ~Self.maxCount == tag ? filter[index] & Self.maxCount : 0
        guard count < Self.maxCount else { return false }
        filter[index] = tag | (count + 1)
        let header = (UInt64(hash.partition.number).littleEndian, UInt16(key.count).littleEndian)
        withUnsafeBytes(of: header) { items.append(contentsOf: $0) }
        items.append(contentsOf: key)
        return items.count >= Self.maxBytes
    }

    /// Counts a write, and returns whether the report is due.
    func recordWrite(of bytes: Int, memoryLimit: Int?) -> Bool {
        writtenBytes += bytes
        return writtenBytes >= min((memoryLimit ?? .max) / 256, 256 << 10)
    }

    /// Empties the buffer, and returns the report for each member, in the topology's order.
    func takeReports(from sender: NodeID, in topology: Topology) -> [[UInt8]] {
        var reports = [[UInt8]](repeating: [], count: topology.members.count)
        let own = topology.members.firstIndex { $0.id == sender }
        items.withUnsafeBytes { bytes in
            var reader = BatchFrameReader(bytes)
            var start = 0
            while let (number, key) = reader.nextKey() {
                let item = UnsafeRawBufferPointer(rebasing: bytes[start..<start + 10 + key.count])
                start += item.count
                for owner in topology.ownerIndexes(of: Partition(number: UInt16(number)))
                where Int(owner) != own {
                    reports[Int(owner)].append(contentsOf: item)
                }
            }
        }
        items.removeAll(keepingCapacity: true)
        filter.removeAll(keepingCapacity: true)
        writtenBytes = 0
        return reports
    }

    /// Sends the reports if they are due before a write that this node coordinates or stores.
    @inline(__always)
    func send(beforeWriting bytes: Int, _ context: NodeContext) {
        totalWrittenBytes &+= UInt64(truncatingIfNeeded: bytes)
        guard !isEmpty, recordWrite(of: bytes, memoryLimit: context.configuration.limits.maxMemory)
        else { return }
        send(context)
    }

    /// Sends the reports, best effort.
    @inline(never)
    func send(_ context: NodeContext) {
        guard !isEmpty, let topology = context.topology else { return }
        let reports = takeReports(from: context.id, in: topology)
        guard !context.configuration.plantedBugs.contains(.unreportedReads) else { return }
        for (member, report) in zip(topology.members, reports)
        where !report.isEmpty && context.isReachable(member.id) {
            _ = context.send(.readReport, 0, report, to: member.id)
        }
    }
}

extension NodeContext {
    /// The bytes of all writes that this node has coordinated or stored, which paces eviction.
    @inline(__always)
    package var totalWrittenBytes: UInt64 { readReports.totalWrittenBytes }

    /// Whether the reads of a session count for eviction.
    @inline(__always)
    package func countsReads(of session: UInt64) -> Bool {
        evicts && RequestOrigin(session: session) == .client
            && (noTouchSessions.isEmpty || !noTouchSessions.contains(session))
    }
}

extension LocalReplica {
    /// Counts a client's read of a value on all owners, if the cluster evicts. Only one of the
    /// nodes that take part in the read calls this, and that node need not be an owner.
    @inline(__always)
    func countRead(of key: UnsafeRawBufferPointer, _ hash: KeyHash, _ context: NodeContext) {
        guard context.evicts else { return }
        recordRead(of: key, hash)
        guard !context.isSoleOwner, context.readReports.recordRead(of: key, hash) else { return }
        context.readReports.send(context)
    }

    /// Counts a read on this replica.
    @inline(__always)
    func recordRead(of key: UnsafeRawBufferPointer, _ hash: KeyHash) { _ = store.read(key, hash) }

    /// Counts a client's read that has found a value. A collection's root stands for its chunks.
    package func countRead(of key: GrepvineKey, _ context: NodeContext) {
        guard context.evicts, !InternalKey.contains(key.bytes) else { return }
        key.bytes.withUnsafeBytes { countRead(of: $0, store.hash(of: key), context) }
    }

    /// Counts a client's atomic command on an existing value, unless it is a plain write or delete.
    /// The pages of a collection follow a read of its root, which has been counted. A script is
    /// counted when it has run, because only then are its commands known.
    func countRead(of key: GrepvineKey, by queued: QueuedCommand, _ context: NodeContext) {
        switch queued.command.operation {
        case .set, .delete, .expire, .fence, .page, .script: return
        default: guard context.evicts, queued.command.touchesKey else { return }
        }
        switch queued.requester {
        case .client, .clients, .peer: break
        default: return
        }
        let hash = store.hash(of: key)
        key.bytes.withUnsafeBytes {
            if store.find($0, hash)?.isTombstone == false { countRead(of: $0, hash, context) }
        }
    }
}
