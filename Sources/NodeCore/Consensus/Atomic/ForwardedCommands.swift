import GrepvineDistCore

/// An atomic command that was forwarded to its proposer and awaits a reply.
struct ForwardedCommand {
    enum State: Equatable {
        case sent
        /// The proposer has rejected the command without applying it.
        case rejected
        /// The proposer is presumed to have failed, and the command's window has yet to pass.
        case abandoned
        /// The key is being rewritten above the command's `maxBallot`.
        case fencing
        /// The replicas are being asked for the outcome, by the query with this ID.
        case querying(UInt64)
    }

    let requestID: UInt64
    let queued: QueuedCommand
    let key: GrepvineKey
    let proposer: NodeID
    /// When the command was forwarded. Its ballots are above `timestamp` by at most `window`
    /// milliseconds.
    let sentAt: (instant: Instant, timestamp: HybridTimestamp, epoch: UInt64)
    let window: Int64
    /// Whether the proposer was the key's only owner then, and so could apply the command alone.
    let hadSingleOwner: Bool
    var state = State.sent
    /// When the command next needs attention if it has no reply.
    fileprivate(set) var checkAt = Instant.distantFuture
    /// The outcome is not reported as unknown before this time, as the proposer may only be busy.
    var awaitsProposerUntil = Instant.start

    var maxBallot: HybridTimestamp {
        HybridTimestamp(
            rawValue: queued.isRepeatable ? .max : sentAt.timestamp.rawValue + UInt64(window) << 16)
    }
}

/// The commands that this node has forwarded, by request ID.
///
/// Nearly all of them get their reply long before their time is up, so they share one timer.
struct ForwardedCommands {
    private var index = SlotIndex()
    /// The commands by their slot in `index`.
    private var slots: [ForwardedCommand?] = []
    /// When `takeDue` must next be called.
    private(set) var nextCheck = Instant.distantFuture

    /// The shortest time between two scans for commands that are due.
    private static let resolution = Duration.milliseconds(10)

    var count: Int { index.count }

    /// The total size of the commands in bytes.
    private(set) var bytes = 0

    /// Accesses a command in place. An assignment neither adds nor removes one.
    subscript(id: UInt64) -> ForwardedCommand? {
        get { if let slot = index.slot(of: id) { slots[slot] } else { nil } }
        _modify {
            var missing: ForwardedCommand?
            if let slot = index.slot(of: id) { yield &slots[slot] } else { yield &missing }
        }
    }

    /// Returns a command's proposer without copying the command.
    func proposer(of id: UInt64) -> NodeID? { index.slot(of: id).flatMap { slots[$0]?.proposer } }

    mutating func insert(_ command: consuming ForwardedCommand, checkAt time: Instant) {
        let slot = index.insert(command.requestID)
        if slot == slots.count { slots.append(nil) }
        command.checkAt = time
        bytes += command.queued.command.size
        slots[slot] = command
        nextCheck = min(nextCheck, time)
    }

    mutating func remove(_ id: UInt64) -> ForwardedCommand? {
        guard let slot = index.slot(of: id) else { return nil }
        index.remove(id, slot: slot)
        bytes -= slots[slot]?.queued.command.size ?? 0
        return slots[slot].take()
    }

    /// The IDs of the commands that were forwarded to `proposer`, ascending.
    func ids(at proposer: NodeID) -> [UInt64] {
        slots.compactMap { $0?.proposer == proposer ? $0?.requestID : nil }.sorted()
    }

    /// Makes a command due at `time`, unless it is due earlier.
    mutating func check(_ id: UInt64, at time: Instant) {
        guard let due = self[id]?.checkAt else { return }
        self[id]?.checkAt = min(due, time)
        nextCheck = min(nextCheck, time)
    }

    /// Returns the IDs of the commands that are due, ascending, and cancels their checks.
    mutating func takeDue(at now: Instant) -> [UInt64] {
        guard nextCheck <= now else { return [] }
        var due: [UInt64] = []
        var next: Instant = .distantFuture
        for slot in slots.indices {
            guard let time = slots[slot]?.checkAt, let id = slots[slot]?.requestID else { continue }
            guard time <= now else {
                next = min(next, time)
                continue
            }
            slots[slot]?.checkAt = .distantFuture
            due.append(id)
        }
        nextCheck = max(next, now + Self.resolution)
        if index.hasSpareCapacity {
            index = SlotIndex()
            slots = []
        }
        return due.sorted()
    }
}
