package import GrepvineDistCore

extension Membership {
    /// Returns the earliest pending deadline. It is derived from the current state, so no timer has
    /// to be set or cancelled.
    mutating func earliestWake() -> Instant {
        var wake = Instant.distantFuture
        if !isDrained && !isIsolated { wake = min(wake, nextGossip) }
        guard !hasLeft else { return wake }
        wake = min(wake, probing.wake(grace: grace(for:)), nextSeedContact, nextMemberDeadline)
        if let replacement { wake = min(wake, replacement.due) }
        if !isIsolated { wake = min(wake, probing.next) }
        return wake
    }

    /// The earliest deadline of any suspect, dead or departed member, cached per table revision.
    var nextMemberDeadline: Instant {
        mutating get {
            if let cachedMemberDeadline, cachedMemberDeadline.revision == table.revision {
                return cachedMemberDeadline.at
            }
            var first = Instant.distantFuture
            for id in table.nonAlive {
                guard let index = table.index(of: id) else { continue }
                first = min(first, deadline(at: index))
            }
            cachedMemberDeadline = (table.revision, first)
            return first
        }
    }

    private func deadline(at index: Int) -> Instant {
        switch table.peers[index].liveness {
        case .alive: .distantFuture
        case .suspect:
            table.peers[index].suspicion.map {
                $0.deadline(otherAliveCount: otherAliveCount) + grace(for: table.peers[index].id)
            } ?? .distantFuture
        case .dead: min(table.peers[index].retry.next, removalTime(at: index))
        case .left: table.peers[index].id == id ? .distantFuture : removalTime(at: index)
        }
    }

    /// Returns when a dead or departed member is removed from the member table; never if it is
    /// pinned, as all members of the topology are.
    private func removalTime(at index: Int) -> Instant {
        table.peers[index].isPinned
            ? .distantFuture : table.peers[index].since + configuration.deadMemberRetention
    }

    /// Handles the member deadlines that have passed: declares timed-out suspects dead, probes dead
    /// members, and removes dead or departed members whose retention time is over, unless they are
    /// in the topology.
    mutating func handleMemberDeadlines(now: Instant, into effects: inout [GossipEffect]) {
        for id in table.nonAlive {
            guard let index = table.index(of: id), deadline(at: index) <= now else { continue }
            let liveness = table.peers[index].liveness
            if !liveness.isLive, removalTime(at: index) <= now {
                remove(id)
            } else if !hasLeft {
                if liveness == .suspect {
                    declareDead(at: index, now: now, into: &effects)
                } else if liveness == .dead {
                    probeDead(at: index, now: now, into: &effects)
                }
            }
        }
    }

    /// The extra time that a running peer gets to reply while this node is short of CPU time. A
    /// peer with more work on the same machine is late by a multiple of this node's delay.
    package var gracePeriod: Duration {
        guard configuration.lifeguard.contains(.probe) else { return .zero }
        let limit = configuration.probeInterval * configuration.suspicionMultiplier
        return min(schedulingDelay.longest * 32, limit * (health.limit - 1))
    }

    /// A slow process keeps its connections and a crashed one does not, so the grace period does
    /// not delay the detection of a crashed process.
    func grace(for member: NodeID) -> Duration { links.contains(member) ? gracePeriod : .zero }

    /// Records that a timer of this node has fired `delay` after it was due.
    package mutating func recordSchedulingDelay(_ delay: Duration, now: Instant) {
        let before = schedulingDelay.longest
        schedulingDelay.record(delay, at: now)
        if schedulingDelay.longest != before { reschedule(now: now) }
    }

    /// Recomputes the deadlines after the grace period of any member has changed.
    mutating func reschedule(now: Instant) {
        cachedMemberDeadline = nil
        schedule(now: now)
    }

    /// Detects that this process was paused, from a call that comes more than one probe timeout
    /// after `nextWake`. Probe and suspicion deadlines are then extended by the pause, so that
    /// peers are not blamed for it.
    mutating func compensateForPause(now: Instant) {
        let pause = now - nextWake
        guard pause > configuration.probeTimeout else { return }
        statistics.pauses += 1
        nextWake = now
        probing.postpone(by: pause)
        for id in table.nonAlive {
            guard let index = table.index(of: id), let suspicion = table.peers[index].suspicion
            else { continue }
            table.update(index) { $0.suspicion?.start = suspicion.start + pause }
        }
    }

    /// Frees an entry of the member table by removing the member that has been dead or departed the
    /// longest, sparing members of the topology. Returns false if there is none to remove.
    mutating func evictDeadMember() -> Bool {
        let oldest = table.nonAlive.compactMap { table[$0] }.filter {
            !$0.liveness.isLive && $0.id != id && !$0.isPinned
        }
        .min { ($0.since, $0.id) < ($1.since, $1.id) }
        guard let oldest else { return false }
        remove(oldest.id)
        return true
    }

    private mutating func remove(_ id: NodeID) {
        guard let index = table.index(of: id) else { return }
        table.remove(at: index)
        dissemination.remove(id)
        deduplicators[id] = nil
    }
}
