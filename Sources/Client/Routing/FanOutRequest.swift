import GrepvineDistCore
import GrepvineTransport

/// A get, set or delete that the client coordinates itself by sending it directly to the key's
/// owners. Accessed only by the dispatcher thread.
final class FanOutRequest {
    /// The request ID used on every link. One ID suffices because no owner is contacted twice.
    let id: UInt64
    /// The call; nil once a write has reached its consistency level, although other owners' replies
    /// may still be pending. The caller's thread then frees the call, which is cheaper.
    @safe var call: PendingCall?
    /// The deadline and the trace context of the call.
    let deadline: Instant
    let trace: TraceContext
    let key: GrepvineKey
    /// The connections to the key's owners, in the order in which they are contacted.
    let links: [NodeLink]
    /// The epoch in which those owners were chosen. Every request carries it, even after the
    /// client has adopted a later one (rule M1).
    let epoch: UInt64
    /// Exactly one of `read` and `write` is set.
    @safe var read: DirectRead?
    @safe var write: DirectWrite?
    /// One bit per index of `links`, set while that owner's reply is pending.
    @safe private var pendingMask: UInt64 = 0
    /// One bit per index of `links`, set if the value was requested from that owner.
    @safe private var valueMask: UInt64 = 0
    /// When the read started, for latency samples; nil once it was hedged or a replica timed out.
    @safe var startedAt: Instant?
    /// The time at which a read is hedged to one more owner (rule R3).
    @safe var hedgeAt = Instant.distantFuture
    /// The time after which owners that have not replied are considered unresponsive.
    @safe var ownerDeadline: Instant
    /// The lowest ID of the fan-outs that were sent together with this one.
    @safe fileprivate(set) var group: UInt64 = 0
    /// False if the requests need frames of their own.
    @safe var mayBatch: Bool
    /// The number of owners contacted so far, which form a prefix of `links`.
    @safe private(set) var sentCount = 0

    static let maxOwners = UInt64.bitWidth

    init(
        _ id: UInt64, _ call: PendingCall, _ key: GrepvineKey, _ links: [NodeLink], epoch: UInt64,
        ownerDeadline: Instant
    ) {
        self.epoch = epoch
        self.id = id
        self.call = call
        deadline = call.deadline
        trace = call.trace
        mayBatch = !call.isTraced
        self.key = key
        self.links = links
        self.ownerDeadline = ownerDeadline
    }

    var isAcknowledged: Bool { call == nil }

    var isWrite: Bool { write?.version != nil }

    var hasPendingReplies: Bool { pendingMask != 0 }

    func isPending(_ index: Int) -> Bool { pendingMask >> index & 1 == 1 }

    /// Whether every owner that has not replied is in the middle of sending a frame.
    var isReceiving: Bool {
        hasPendingReplies
            && (0..<sentCount).filter(isPending).allSatisfy {
                !links[$0].health.isUnresponsive && links[$0].connection?.input.isEmpty == false
            }
    }

    func wantsValue(of index: Int) -> Bool { valueMask >> index & 1 == 1 }

    /// Marks a request to the next owner as pending, and returns the link to send it on.
    func beginNextRequest(forValue: Bool = false) -> NodeLink {
        let link = links[sentCount]
        pendingMask |= 1 << sentCount
        if forValue { valueMask |= 1 << sentCount }
        sentCount += 1
        link.pendingFanOutCount += 1
        return link
    }

    /// Ends the pending request on a link and returns the link's index, or nil if none is pending.
    func endRequest(on link: NodeLink) -> Int? {
        for index in 0..<sentCount where isPending(index) && links[index] === link {
            pendingMask &= ~(1 << index)
            link.pendingFanOutCount -= 1
            return index
        }
        return nil
    }

    func endAllRequests() {
        for index in 0..<sentCount where isPending(index) { links[index].pendingFanOutCount -= 1 }
        pendingMask = 0
    }

    /// Marks the links of all owners that have not replied as unresponsive.
    func markUnresponsive() {
        for index in 0..<sentCount where isPending(index) {
            links[index].health.isUnresponsive = true
        }
    }
}

/// The fan-outs in flight, by request ID. IDs are consecutive, so a lookup is an array access.
struct FanOutTable {
    private var entries: [FanOutRequest?] = []
    /// All entries before this index have been removed.
    private var head = 0
    /// The ID of the entry at index 0.
    private var firstID: UInt64 = 1
    /// The group of the fan-outs that have not been sent yet.
    private var openGroup: UInt64 = 1

    var nextID: UInt64 { firstID + UInt64(entries.count) }

    /// A snapshot of the fan-outs in flight, oldest first.
    var all: [FanOutRequest] { entries[head...].compactMap(\.self) }

    subscript(id: UInt64) -> FanOutRequest? {
        id >= firstID && id < nextID ? entries[Int(id - firstID)] : nil
    }

    /// Adds a fan-out, whose ID must be `nextID`.
    mutating func append(_ fanOut: FanOutRequest) {
        fanOut.group = openGroup
        entries.append(fanOut)
    }

    /// Records that the fan-outs added so far have been sent. Returns whether any are new.
    @discardableResult
    mutating func closeGroup() -> Bool {
        defer { openGroup = nextID }
        return openGroup != nextID
    }

    /// Whether the caller of any fan-out of a group still waits for replies.
    func hasPendingCall(in group: UInt64) -> Bool {
        for case let fanOut? in entries[max(head, Int(group) - Int(firstID))...] {
            if fanOut.group != group { break }
            if !fanOut.isAcknowledged { return true }
        }
        return false
    }

    mutating func remove(_ id: UInt64) {
        guard id >= firstID else { return }
        entries[Int(id - firstID)] = nil
        while head < entries.count, entries[head] == nil { head += 1 }
        guard head >= 256, head >= entries.count / 2 else { return }
        entries.removeFirst(head)
        firstID += UInt64(head)
        head = 0
    }
}
