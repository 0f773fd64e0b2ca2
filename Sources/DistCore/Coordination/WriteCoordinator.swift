/// The tally of one write to the owners of its key. It answers "what now?" after every reply and
/// goes on counting after the end, because late replies decide what must be sent again.
///
/// A write takes effect once (docs/decisions/0030): it is stamped anew only when so many owners
/// never held the first version, and never will, that no read can have returned it.
package struct WriteCoordinator: Sendable {
    /// What one owner said, or what is known about why it says nothing.
    package enum Reply: Hashable, Sendable {
        /// The owner holds the version now, or held it before something newer came: it took part
        /// (W1).
        case accepted
        /// The owner holds the version now, but is recovering (R5): it may have lost a higher one
        /// that was acknowledged. Good for ONE; a quorum that orders writes needs owners who know
        /// (W2).
        case held
        /// The owner holds a higher version, and never held this one.
        case superseded(Version)
        /// The owner holds a higher version, and no longer knows whether it held this one before.
        case forgotten(Version)
        /// The version is at or below its fence (T2). `isNew`: it was never held.
        case fenced(HybridClock, isNew: Bool)
        case notOwner(epoch: UInt64)
        case overloaded
        /// The owner has promised an operation to accept nothing older than its write (C2). Ask
        /// again soon: the owner can say more once the operation is over.
        case promised
        /// The owner refused for its own reason and stored nothing. `conflict`: one of the
        /// operations that have made the record is done anew, and the version never was here (C6).
        case refused(Failure.Code)
        /// The message certainly never reached it.
        case unreachable
        /// The message left, and no answer will come any more.
        case lost
    }

    package enum Step: Hashable, Sendable {
        case wait
        /// Merge it into this node's own store, which was kept for last, and report the answer.
        case store
        /// Stamp a version above this one, call `restarted`, and send it to every owner (W2).
        case restamp(above: Version)
        case finish(Outcome)
    }

    package enum Outcome: Hashable, Sendable {
        /// The level is reached. `acks` owners hold the version, or what was written over it.
        case written(Version, acks: Int)
        /// An earlier version was to be written once more, and an owner stores this newer one.
        /// `isDefinite`: no quorum ever held the earlier one, and none will: write it anew.
        case conflict(Version, isDefinite: Bool)
        case failed(Shortfall)
    }

    /// What the way in which a version was chosen tells about higher ones.
    package enum Stamp: Hashable, Sendable {
        /// By this node's clock alone: something that was written before may lie above it.
        case clock
        /// Above all that a majority of the owners held when the write had begun: what lies above
        /// it was written at the same time or later, so the write is done and overwritten.
        case majority
        /// A version that exists already, brought once more. It is never stamped anew.
        case again
    }

    package let owners: [NodeID]
    package let level: Consistency
    /// The version of the current attempt.
    package private(set) var version: Version
    package private(set) var stamp: Stamp
    package private(set) var attempts = 1
    /// The highest epoch that an owner refused with (P4).
    package private(set) var highestEpoch: UInt64?
    /// What each owner said to the current attempt; nil while nothing is known.
    private var replies: [Reply?]
    private var phase = Phase.open
    /// The owner that is this node itself, while it has not merged the version. It does so last:
    /// what all others refuse leaves no trace, and a write that must be stamped anew never was
    /// where a read could find it.
    private var keptBack: Int?
    /// An owner may hold the version of this attempt or of an earlier one: sticky (W4).
    private var mayHaveLanded = false
    /// An owner was sent this attempt more than once, so its answer may not be its last.
    private var wasRepeated = false
    /// The caller was told that nothing was written, so nothing may be sent any more.
    private var isAbandoned = false
    /// What a majority holds above the version, while owners that recovered are asked once more.
    private var overtaking: Version?

    private enum Phase {
        case open, restamping, finished
    }

    /// The write goes to all owners at once, but to `last` only after a `store`.
    package init(
        owners: [NodeID], level: Consistency, version: Version, stamp: Stamp = .clock,
        last: NodeID? = nil
    ) {
        self.owners = owners
        self.level = level
        self.version = version
        self.stamp = stamp
        keptBack = last.flatMap { owners.firstIndex(of: $0) }
        replies = Array(repeating: nil, count: owners.count)
    }

    /// A write that is under way already: some owners have accepted it, and nobody has refused.
    package init(
        owners: [NodeID], level: Consistency, version: Version, holders: [NodeID], last: NodeID?,
        isFinished: Bool
    ) {
        self.init(owners: owners, level: level, version: version, last: last)
        for index in owners.indices where holders.contains(owners[index]) {
            replies[index] = .accepted
            mayHaveLanded = true
        }
        if isFinished { phase = .finished }
    }

    /// Counts a reply to the attempt that carried `attempt`. Replies of strangers, of earlier
    /// attempts and repeated ones change no count.
    package mutating func receive(_ reply: Reply, from owner: NodeID, attempt: Version) -> Step {
        guard let index = owners.firstIndex(of: owner) else { return .wait }
        if case .notOwner(let epoch) = reply { highestEpoch = max(epoch, highestEpoch ?? 0) }
        if reply == .accepted || reply == .held { mayHaveLanded = true }
        guard attempt == version, reply.replaces(replies[index]) else { return .wait }
        replies[index] = reply
        if index == keptBack { keptBack = nil }
        return decision()
    }

    /// Some owner holds something newer, and this version, which is never stamped anew, cannot have
    /// been with a quorum: too few owners have it or may get it from one that does, or those that
    /// do recover. What a majority holds now tells how it ends: look there, and call `found`.
    package var isOpposed: Bool {
        guard phase == .open, stamp == .again, owners.count > 1, hasObstacle else { return false }
        return isNowhereElse
            || replies.indices.count { index in
                index != keptBack && replies[index] != .held
                    && !(replies[index]?.neverHeld ?? false)
            } < majority
    }

    /// No owner but this node itself may hold the version.
    private var isNowhereElse: Bool {
        !replies.indices.contains { $0 != keptBack && mayYetHold(replies[$0]) }
    }

    /// A read at QUORUM has returned this version of the key. This node's own store, if the version
    /// is kept back from it, has never held it.
    ///
    /// One that recovers may have counted since it said so, and somebody may have read the version
    /// there. Then the step is to wait: ask those that are `missing` once more.
    package mutating func found(_ current: Version) -> Step {
        guard isOpposed, current >= version else { return .wait }
        guard current > version else { return finish(.written(version, acks: majority)) }
        guard keptBack == nil, replies.contains(.held) else {
            return finish(.conflict(current, isDefinite: true))
        }
        overtaking = current
        for index in replies.indices where replies[index] == .held { replies[index] = nil }
        return .wait
    }

    /// The newest version that an owner is known to hold instead.
    package var newest: Version {
        replies.reduce(.zero) { newest, reply in
            guard case .superseded(let version)? = reply, !version.isLimit else { return newest }
            return max(newest, version)
        }
    }

    /// The time is up, or waiting further makes no sense.
    package mutating func expire(_ reason: Failure.Code = .timedOut) -> Step {
        phase == .finished ? .wait : finish(.failed(shortfall(reason)))
    }

    /// This node's own store merges the version last, and has not yet.
    package var isKeptBack: Bool { keptBack != nil }

    /// After a `restamp` that rests on this node's own store never having had the version: a read
    /// brought it there before its turn had come, or may have.
    package mutating func wasStored(_ reply: Reply) -> Step {
        guard phase == .restamping, let index = keptBack else { return .wait }
        phase = .open
        keptBack = nil
        mayHaveLanded = true
        replies[index] = reply
        return decision()
    }

    /// The attempt is sent again to owners that are `missing`.
    package mutating func repeated() { wasRepeated = true }

    /// A new attempt with a version above the one that `restamp` asked for. This node's own store
    /// merges it at once: it must never take the earlier version any more.
    package mutating func restarted(version next: Version) {
        precondition(next > version, "\(next) is not above \(version)")
        guard phase == .restamping else { return }
        mayHaveLanded = !isCertainlyAbsent
        version = next
        stamp = .majority
        attempts += 1
        wasRepeated = false
        overtaking = nil
        keptBack = nil
        replies = Array(repeating: nil, count: owners.count)
        phase = .open
    }
}

extension WriteCoordinator {
    /// Owners that hold the version, or held it until something newer came.
    package var holders: [NodeID] {
        owners.indices.filter { replies[$0]?.isAck ?? false }.map { owners[$0] }
    }

    /// How many owners hold the version or, once it has taken effect, what was written over it.
    package var acks: Int {
        replies.count { reply in
            guard let reply else { return false }
            return reply.isAck
                || (isEffective ? reply.isAbove : reply.isNewer && stamp == .majority)
        }
    }

    /// The end is reached and every owner has been heard of: nothing further will change.
    package var isSettled: Bool { phase == .finished && !replies.contains(nil) }

    /// Owners that are not known to hold the version or a newer one and may still take it, and
    /// while the level is open those whose ack does not count yet: send it again or keep a hint.
    /// Nobody once the caller was told that nothing was written.
    package var missing: [NodeID] {
        guard !isAbandoned else { return [] }
        return owners.indices.filter { index in
            guard let reply = replies[index] else { return index != keptBack }
            return reply.mayTakeLater || (reply == .held && phase == .open)
        }.map { owners[$0] }
    }

    /// Others hold the version, and this node's own store still waits for its turn.
    package var isMissingHere: Bool { keptBack != nil && !isAbandoned && !holders.isEmpty }

    /// Owners that have taken the version and do not count yet.
    package var recovering: [NodeID] {
        owners.indices.filter { replies[$0] == .held }.map { owners[$0] }
    }

    /// Owners that wait for an operation on the key.
    package var promised: [NodeID] {
        owners.indices.filter { replies[$0] == .promised }.map { owners[$0] }
    }

    /// Owners that had no memory left for it. They get it later, with a pause between attempts.
    package var full: [NodeID] {
        owners.indices.filter { replies[$0] == .overloaded }.map { owners[$0] }
    }

    /// Whether anything is known of what this owner makes of the attempt.
    package func hasHeard(of owner: NodeID) -> Bool {
        owners.firstIndex(of: owner).map { replies[$0] != nil } ?? false
    }

    private var needed: Int { level.required(of: owners.count) }

    private var majority: Int { Consistency.quorum.required(of: owners.count) }

    /// So many owners took part that every later quorum meets one of them.
    private var isEffective: Bool { replies.count { $0 == .accepted } >= majority }

    /// Acks that count towards the level, if `further` owners were to take the version as well.
    private func counted(_ further: Int = 0) -> Int {
        if level == .one, stamp != .majority {
            return replies.count { $0?.isAck ?? false } + further
        }
        let took = replies.count { $0 == .accepted || (level == .one && $0 == .held) } + further
        // The last owners of ALL may hold what was written over it meanwhile.
        if took >= majority {
            guard level == .all || stamp == .majority else { return took }
            return took + replies.count { $0?.isAbove ?? false }
        }
        return stamp == .majority ? took + replies.count { $0?.isNewer ?? false } : took
    }

    private mutating func decision() -> Step {
        guard phase == .open else { return .wait }
        if counted() >= needed { return finish(.written(version, acks: acks)) }
        if keptBack != nil, counted(1) >= min(needed, majority) {
            keptBack = nil
            return .store
        }
        if let overtaking, isOpposed {
            return finish(.conflict(overtaking, isDefinite: true))
        }
        if let obstacle, canRestamp {
            phase = .restamping
            return .restamp(above: max(obstacle, version))
        }
        return mayStillEnd ? .wait : finish(end)
    }

    /// Owners that may still accept this attempt. One that recovers says one day, when it is asked
    /// again, whether the version is the highest.
    private var undecided: Int {
        replies.count { $0 == nil || $0 == .promised || ($0 == .held && level != .one) }
    }

    /// Owners that never held this version and never will.
    private var refusals: Int {
        replies.count { $0?.neverHeld ?? false } + (isKeptOut ? 1 : 0)
    }

    /// This node's own store will not take the version. Stamped anew, the write goes there at once.
    /// Otherwise a read may bring the version from another owner that has it.
    private var isKeptOut: Bool {
        keptBack != nil && (stamp != .again || isNowhereElse)
    }

    private var hasObstacle: Bool { replies.contains { $0?.obstacle != nil } }

    /// No quorum can have held this version, none ever will, and a higher one may reach the level.
    private var canRestamp: Bool {
        guard stamp != .again else { return false }
        let others = replies.count { reply in
            guard let reply, reply != .promised else { return true }
            return reply.isAck || reply.obstacle != nil
        }
        guard others >= needed else { return false }
        if stamp == .majority,
            counted(undecided) >= needed || replies.contains(where: { $0?.isUncertain ?? false })
        {
            return false
        }
        if refusals > owners.count - majority || isNowhere && isAllSaid { return true }
        return level == .one && undecided == 0 && counted() == 0
    }

    /// Each owner was sent this version once, and none that has answered took it. So nobody had it
    /// to pass it on, also where an owner that has just started cannot know what it held before.
    private var isNowhere: Bool {
        !wasRepeated && !mayHaveLanded
            && !replies.contains { $0 == .lost || $0?.isAck ?? false }
    }

    /// Every owner but this node itself has given an answer to this version.
    private var isAllSaid: Bool {
        replies.indices.allSatisfy {
            $0 == keptBack || replies[$0] != nil && replies[$0] != .promised
        }
    }

    /// Something further can be learned that would lead to a good end.
    private var mayStillEnd: Bool {
        if isOpposed { return refusals <= owners.count - majority }
        guard undecided > 0 else { return false }
        if counted(undecided) >= needed { return true }
        return stamp != .again && hasObstacle
            && (isNowhere || refusals + undecided > owners.count - majority)
    }

    /// The version to get above before all owners accept. What lies above a stamp that a majority
    /// made room for is none, only a fence is.
    private var obstacle: Version? {
        replies.compactMap { reply in
            guard let reply, stamp != .majority || !reply.isNewer else { return nil }
            return reply.obstacle
        }.max()
    }

    private var end: Outcome {
        if stamp == .again, let obstacle {
            // An owner that is alone does not remember what it held.
            let isDefinite = owners.count > 1 && refusals > owners.count - majority
            return .conflict(obstacle, isDefinite: isDefinite)
        }
        return .failed(shortfall(failureCode))
    }

    private mutating func finish(_ outcome: Outcome) -> Step {
        phase = .finished
        switch outcome {
        case .written: break
        case .conflict: isAbandoned = true
        case .failed(let shortfall): isAbandoned = shortfall.isDefinite
        }
        return .finish(outcome)
    }

    /// What most of all kept the level away.
    private var failureCode: Failure.Code {
        if replies.contains(where: { if case .notOwner? = $0 { true } else { false } }) {
            return .notOwner
        }
        if replies.contains(.overloaded) { return .overloaded }
        for case .refused(let reason)? in replies { return reason }
        return obstacle == nil ? .unavailable : .conflict
    }

    /// No owner holds this attempt or an earlier one, and none will.
    package var isCertainlyAbsent: Bool {
        !mayHaveLanded
            && (isNowhere && isAllSaid || isNowhereElse)
    }

    private func shortfall(_ code: Failure.Code) -> Shortfall {
        let missing = owners.indices.filter { index in
            guard let reply = replies[index] else { return code == .timedOut && index != keptBack }
            return reply.isFailure || (reply == .held && level != .one)
        }
        return Shortfall(
            code: code, level: level, reached: min(counted(), needed - 1), needed: needed,
            owners: owners.count, missing: missing.map { owners[$0] },
            isDefinite: isCertainlyAbsent, version: version, epoch: highestEpoch, full: full)
    }

    /// A refusal for want of room or time tells of the copy of the message that it answers. Another
    /// one may have been taken before and its answer lost, or be taken later.
    private func mayYetHold(_ reply: Reply?) -> Bool {
        switch reply {
        case nil, .accepted, .held, .lost, .forgotten: true
        // It looks whether it has the version before it says so.
        case .refused(.conflict): false
        case .notOwner, .overloaded, .promised, .refused: wasRepeated
        case .fenced(_, let isNew): !isNew
        case .superseded, .unreachable: false
        }
    }
}
