import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// The client's event loop: one thread that owns the poller, the connections and the topology.
/// Calls arrive through a bounded mailbox and are completed from this thread, which blocks only in
/// the poller.
final class Engine: @unchecked Sendable {
    // Exclusivity checks are disabled on hot properties: one thread accesses them, without
    // re-entry.
    // Sendable: other threads use only the mailboxes, the wakeup and the `stopping` flag. All other
    // state belongs to the thread that executes `run`.

    struct Resolution: Sendable {
        var token: UInt64
        var found: Result<[SocketAddress], SocketError>
    }

    /// The poller token of the wakeup descriptor. Link tokens start at 1.
    static let wakeupToken: UInt64 = 0
    /// The maximum number of times a call is written to a connection.
    static let maximumSends = 4

    let configuration: ClientConfiguration
    let wakeup: Wakeup
    let submissions: Mailbox<Call>
    let cancellations: Mailbox<Call>
    let resolutions: Mailbox<Resolution>
    private let stopping = Atomic(false)

    // Accessed only by the dispatcher thread.
    var poller: Poller
    @safe @exclusivity(unchecked) var now = SystemClock.instant()
    var random = SeededGenerator(seed: .random(in: .min ... .max))
    /// The time of the next sweep, which is no later than the earliest deadline or link timer.
    private var nextSweep = Instant.distantFuture
    var links: [Address: Link] = [:]
    var linksByToken: [UInt64: Link] = [:]
    var lastToken: UInt64 = Engine.wakeupToken
    @safe @exclusivity(unchecked) var lastRequest: UInt64 = 0
    var dirty: [Link] = []
    let decoder: FrameDecoder
    let decompressor = BodyDecompressor()
    var writer = MsgpackWriter()
    /// The calls completed in this loop iteration. They are resumed together after the output has
    /// been flushed, so that the callers' threads are woken only once.
    var completed: [(call: Call, reply: Call.Reply)] = []
    /// The calls to route or reroute before the next poll.
    var backlog: [Call] = []
    /// Scratch buffer for draining `submissions`. Its storage is swapped with the mailbox's to
    /// avoid allocation.
    private var mail: [Call] = []

    @safe @exclusivity(unchecked) var topology: Topology?
    /// The link to each member, in the order of the topology's members.
    @safe @exclusivity(unchecked) var memberLinks: [Link] = [] {
        didSet { ownerGroups = OwnerGroups() }
    }
    /// The topology request in flight, if any.
    var refresh: Call?
    /// The earliest time at which a newer epoch may trigger another refresh.
    var refreshNotBefore = Instant.start
    /// Assigns versions to client-coordinated writes. The origin is random, so that it is never
    /// reused (V2).
    @safe @exclusivity(unchecked) var clock = VersionClock(origin: .random(in: .min ... .max))
    /// The latest wall time reported by a node, and when it arrived. TTLs are measured in cluster
    /// time.
    private var heard: (time: WallTime, at: Instant)?
    /// Until this time, nodes assign the timestamps of this client's writes.
    var stampsAgain = Instant.start
    @safe @exclusivity(unchecked) var fanOuts = FanOutTable()
    @safe @exclusivity(unchecked) var ownerGroups = OwnerGroups()
    /// The earliest time at which a read may need hedging (R3).
    @safe @exclusivity(unchecked) var nextHedge = Instant.distantFuture
    /// Limits the share of reads that are hedged.
    @safe @exclusivity(unchecked) var hedgeBudget = HedgeBudget()
    /// The calls waiting for the topology refresh.
    var parked: [Call] = []

    init(_ configuration: ClientConfiguration) throws(SocketError) {
        self.configuration = configuration
        decoder = FrameDecoder(limit: configuration.maxFrame)
        wakeup = try Wakeup()
        poller = try Poller()
        submissions = Mailbox(capacity: max(1024, 2 * configuration.maxInFlight), wakeup: wakeup)
        // Effectively unbounded: a call is cancelled at most once, and each loop iteration drains
        // the mailbox.
        cancellations = Mailbox(capacity: 1 << 24, wakeup: wakeup)
        resolutions = Mailbox(capacity: 4096, wakeup: wakeup)
        try poller.add(wakeup.descriptor, token: Self.wakeupToken, interest: .read)
    }

    var isStopping: Bool { stopping.load(ordering: .acquiring) }

    /// Makes `run` return promptly. May be called from any thread.
    func stop() {
        stopping.store(true, ordering: .releasing)
        wakeup.signal()
    }

    /// Cancels a call promptly, without closing its connection. May be called from any thread.
    func cancel(_ call: Call) {
        call.markCancelled()
        _ = cancellations.post(call)
    }

    /// Runs the event loop until `stop` is called or polling fails, and returns that failure, if
    /// any. Every call is completed before this returns.
    func run() -> Failure? {
        var broken: Failure?
        do throws(SocketError) {
            while !isStopping { try turn() }
        } catch {
            broken = Failure(.unavailable, "the client's event loop failed: \(error)")
        }
        end(broken ?? Failure(.cancelled, "the client was shut down before the reply arrived"))
        return broken
    }

    private func turn() throws(SocketError) {
        let due = min(nextSweep, nextHedge)
        let timeout: Duration? = due == .distantFuture ? nil : due - now
        let count = try poller.wait(timeout: timeout)
        now = SystemClock.instant()
        for index in 0..<count {
            let readiness = poller[index]
            if readiness.token == Self.wakeupToken { takeMail() } else { handle(readiness) }
        }
        if nextSweep <= now { sweep() }
        if nextHedge <= now { hedgeLateReads() }
        // Flushing may fail a connection, which returns its calls to the backlog.
        repeat {
            placeBacklog()
            flushAll()
        } while !backlog.isEmpty || !dirty.isEmpty
        resumeCompleted()
    }

    private func resumeCompleted() {
        for (call, reply) in completed { call.complete(reply) }
        completed.removeAll(keepingCapacity: true)
    }

    private func takeMail() {
        wakeup.clear()
        var found: [Resolution] = []
        resolutions.drain(into: &found)
        for resolution in found { resolved(resolution) }
        submissions.drain(into: &mail)
        backlog += mail
        mail.removeAll(keepingCapacity: true)
        // Route submissions first, so that a call is known before its cancellation is handled.
        placeBacklog()
        var cancelled: [Call] = []
        cancellations.drain(into: &cancelled)
        for call in cancelled { abandon(call) }
    }

    /// The estimated current cluster time; nil before the first reply.
    var clusterTime: WallTime? { heard.map { $0.time + (now - $0.at) } }

    /// Updates the cluster time estimate from the timestamp in a node's reply.
    func hear(_ stamp: UInt64) {
        if stamp > 0 { heard = (HybridClock(rawValue: stamp).wall, now) }
    }

    /// Schedules a sweep no later than `time`.
    func wake(at time: Instant) { nextSweep = min(nextSweep, time) }

    /// Expires overdue calls and fires link timers. A sweep visits every call, but runs only when
    /// the earliest deadline has passed, so its cost is amortised over a call's lifetime.
    private func sweep() {
        nextSweep = .distantFuture
        for call in parked + Array(links.values).flatMap({ $0.queue + Array($0.inFlight.values) }) {
            if call.deadline <= now { expire(call) } else { wake(at: call.deadline) }
        }
        sweepFanOuts()
        for link in links.values.sorted(by: { $0.address < $1.address }) {
            if link.timer <= now { attend(link) }
            wake(at: link.timer)
        }
    }

    private func sweepFanOuts() {
        for fanOut in fanOuts.all {
            if fanOut.isAnswered {
                if fanOut.due <= now { tellMissed(fanOut) } else { wake(at: fanOut.due) }
            } else if fanOut.call.deadline <= now {
                expire(fanOut.call)
            } else if fanOut.due <= now {
                lostPatience(with: fanOut)
            } else {
                wake(at: min(fanOut.call.deadline, fanOut.due))
            }
        }
    }

    private func end(_ failure: Failure) {
        submissions.close()
        cancellations.close()
        resolutions.close()
        var posted: [Call] = []
        submissions.drain(into: &posted)
        for call in posted + backlog + parked { finish(call, failure) }
        for fanOut in fanOuts.all {
            if fanOut.isAnswered {
                tellMissed(fanOut)
            } else {
                finish(fanOut.call, fanOut.call.isRead ? failure : failure.indefinite)
            }
        }
        flushAll()
        for link in Array(links.values) {
            for call in link.queue { finish(call, failure) }
            for call in link.inFlight.values {
                finish(call, call.isRead ? failure : failure.indefinite)
            }
            close(link)
        }
        // Fail the calls that the final flush returned to the backlog.
        for call in backlog { finish(call, failure) }
        links = [:]
        resumeCompleted()
    }
}
