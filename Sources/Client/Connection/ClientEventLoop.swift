import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// The client's event loop: one thread that owns the poller, the connections and the topology.
/// Calls arrive through a mailbox, and the thread blocks only in the poller.
final class ClientEventLoop: @unchecked Sendable {
    // Sendable: other threads use only the mailboxes, the wakeup and the `stopping` flag. All other
    // state belongs to the thread that executes `run`.

    struct DNSResolution: Sendable {
        var token: UInt64
        var result: Result<[SocketAddress], SocketError>
    }

    /// The poller token of the wakeup descriptor. Link tokens start at 1.
    private static let wakeupToken: UInt64 = 0
    /// The maximum number of times a call is written to a connection, unless nodes are not ready.
    static let maxSends = 4

    let configuration: GrepvineClientConfiguration
    let routesDirectly: Bool
    let nearCache: SharedNearCache?
    let wakeup: Wakeup
    let submissions: Mailbox<PendingCall>
    let cancellations: Mailbox<PendingCall>
    let resolutions: Mailbox<DNSResolution>
    /// A copy of `topology` for callers, which group their batches by owner.
    let sharedTopology = Mutex<Topology?>(nil)
    private let stopping = Atomic(false)
    /// The ID of the latest connection to the node in this process. Any thread may read it.
    let inProcessConnection = Atomic<UInt64>(0)

    // Accessed only by the dispatcher thread.
    var poller: Poller
    var tls: ClientTLS?
    var instruments: ClientInstruments?
    @safe var now = SystemClock.instant()
    var random = SeededGenerator(seed: .random(in: .min ... .max))
    /// When to next check for expired call deadlines and connection timers; never after the
    /// earliest.
    @safe private var nextSweep = Instant.distantFuture
    @safe var nextLivenessCheck = Instant.distantFuture
    var links: [GrepvineAddress: NodeLink] = [:]
    var linksByToken: [UInt64: NodeLink] = [:]
    var lastToken: UInt64 = ClientEventLoop.wakeupToken
    @safe var lastRequestID: UInt64 = 0
    @safe var dirty: [NodeLink] = []
    let decoder: FrameDecoder
    let decompressor = BodyDecompressor()
    var writer = MsgpackWriter()
    /// The calls completed in this loop iteration. They are resumed together after the output has
    /// been flushed, so that the callers' threads are woken only once.
    @safe var completed: [PendingCall] = []
    @safe private var completionBatches = CompletionBatches()
    @safe var completionDelay = CompletionDelay()
    /// The calls to route or reroute before the next poll.
    var backlog: [PendingCall] = []

    @safe var topology: Topology?
    /// The cluster's default consistency levels, as the topology gives them.
    @safe var defaultLevels: (read: GrepvineConsistency?, write: GrepvineConsistency?)
    /// The link to each member, in the order of the topology's members.
    @safe var memberLinks: [NodeLink] = [] {
        didSet { ownerGroups = PartitionOwnerLinksCache() }
    }
    /// The topology request in flight, if any.
    @safe var refreshCall: PendingCall?
    /// Whether the cluster may have formed again, in which case its epochs restart at 1.
    @safe var mayHaveReformed = false
    /// The earliest time at which the topology may be fetched again.
    var refreshNotBefore = Instant.start
    /// Assigns versions to client-coordinated writes. The origin is random, so that it is never
    /// reused (rule V2).
    @safe let clock = VersionClock(origin: .random(in: .min ... .max))
    /// The latest wall time reported by a node, and when it arrived. TTLs are measured in cluster
    /// time.
    @safe private var lastClockReading: (time: GrepvineTime, at: Instant)?
    /// After clock skew is detected, the client lets nodes timestamp its writes until this time.
    @safe var clientTimestampsResumeAt = Instant.start
    @safe var fanOuts = FanOutTable()
    @safe var ownerGroups = PartitionOwnerLinksCache()
    /// Selects the owners that reads contact first. It changes only when the output is flushed, so
    /// the reads of one loop iteration share frames and complete together.
    @safe var readRotation = 0
    /// The earliest time at which a read may need hedging (rule R3).
    @safe var nextHedge = Instant.distantFuture
    /// Limits the share of reads that are hedged.
    @safe var hedgeBudget = HedgeBudget()
    var topologyWaiters = CallQueue()
    /// False if no link has queued calls.
    @safe var mayHaveQueuedCalls = false

    init(
        _ configuration: GrepvineClientConfiguration, tls: ClientTLS? = nil,
        nearCache: SharedNearCache? = nil
    ) throws(SocketError) {
        self.tls = tls
        self.nearCache = nearCache
        self.configuration = configuration
        routesDirectly = configuration.routing == .direct
        decoder = FrameDecoder(limit: configuration.maxFrame)
        wakeup = try Wakeup()
        poller = try Poller()
        // The tasks that wait for calls bound both mailboxes, which each loop iteration drains.
        submissions = Mailbox(
            capacity: .max, maxDeferred: CompletionBatch.maxDeferredCalls, wakeup: wakeup)
        cancellations = Mailbox(capacity: .max, wakeup: wakeup)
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
    func cancel(_ call: PendingCall) {
        call.markCancelled()
        _ = cancellations.post(call)
    }

    /// Runs the event loop until `stop` is called or polling fails, and returns that failure, if
    /// any. Every call is completed before this returns.
    func run() -> GrepvineError? {
        var loopFailure: GrepvineError?
        do throws(SocketError) {
            while !isStopping { try runOnce() }
        } catch {
            loopFailure = GrepvineError.notApplied(
                .unavailable, "the client's event loop failed: \(error)")
        }
        shutDown(
            loopFailure
                ?? GrepvineError.notApplied(
                    .cancelled, "the client was shut down before the reply arrived"))
        return loopFailure
    }

    private func runOnce() throws(SocketError) {
        let count = try waitForEvents()
        now = SystemClock.instant()
        for index in 0..<count {
            let readiness = poller[index]
            if readiness.token == Self.wakeupToken { drainMailboxes() } else { handle(readiness) }
        }
        if nextSweep <= now { sweep() }
        if nextLivenessCheck <= now { checkLiveness() }
        if nextHedge <= now { hedgeLateReads() }
        // Flushing may fail a connection, which returns its calls to the backlog.
        repeat {
            routeBacklog()
            flushAll()
            sendQueuedCalls()
        } while !backlog.isEmpty || !dirty.isEmpty
        resumeCompleted()
    }

    /// Blocks until there is work, and returns the number of events in `poller`.
    private func waitForEvents() throws(SocketError) -> Int {
        let due = min(
            min(nextSweep, nextLivenessCheck, nextHedge), completionDelay.deadline,
            completionBatches.nextDeadline)
        return try poller.wait(timeout: due == .distantFuture ? nil : due - now)
    }

    private func resumeCompleted() {
        completionBatches.update(at: now)
        if completed.count < CompletionBatch.maxDeferredCalls,
            completionDelay.mustWait(for: fanOuts, at: now)
        {
            return
        }
        completionDelay.end(resumingCallers: !completed.isEmpty, at: now)
        guard let batch = completionBatches.resume(&completed, submissions, at: now) else { return }
        Task.detached { await batch.run() }
    }

    private func drainMailboxes() {
        wakeup.clear()
        for resolution in resolutions.takeAll() { handleResolution(resolution) }
        routeBacklog()
        submissions.drain(into: &backlog)
        // Route submissions first, so that a call is known before its cancellation is handled.
        routeBacklog()
        for call in cancellations.takeAll() { finish(call, .taskCancelled) }
    }

    /// The estimated current cluster time; nil before the first reply.
    var clusterTime: GrepvineTime? { lastClockReading.map { $0.time + (now - $0.at) } }

    /// Updates the cluster time estimate from the timestamp in a node's reply.
    func recordClusterTime(_ timestamp: UInt64) {
        if timestamp > 0 { lastClockReading = (HybridTimestamp(rawValue: timestamp).wall, now) }
    }

    /// Makes the event loop check call deadlines and connection timers no later than `time`.
    func wake(at time: Instant) { nextSweep = min(nextSweep, time) }

    /// The calls that wait for the topology, a connection or a coordinator.
    var waitingCalls: [PendingCall] {
        topologyWaiters.all + links.values.flatMap { $0.queue.all + $0.inFlight.values }
    }

    /// Expires overdue calls and fires link timers. A sweep visits every call, but runs only when
    /// the earliest deadline has passed, so its cost is amortised over a call's lifetime.
    private func sweep() {
        nextSweep = .distantFuture
        for call in waitingCalls {
            if call.deadline <= now { expire(call) } else { wake(at: call.deadline) }
        }
        sweepFanOuts()
        if !topologyWaiters.isEmpty { startRefresh(first: nil) }
        closeOutsideLinks()
        for link in links.values.sorted(by: { $0.address < $1.address }) {
            if link.nextTimer <= now { handleTimer(link) }
            wake(at: link.nextTimer)
        }
    }

    private func sweepFanOuts() {
        for fanOut in fanOuts.all {
            guard let call = fanOut.call else {
                if fanOut.ownerDeadline <= now {
                    reportMissedWrite(fanOut)
                } else {
                    wake(at: fanOut.ownerDeadline)
                }
                continue
            }
            if call.deadline <= now {
                expire(call)
            } else if fanOut.ownerDeadline <= now {
                handleOwnerTimeout(of: fanOut)
            } else {
                wake(at: min(call.deadline, fanOut.ownerDeadline))
            }
        }
    }

    private func shutDown(_ failure: GrepvineError) {
        submissions.close()
        cancellations.close()
        resolutions.close()
        let posted = submissions.takeAll()
        for call in posted + backlog + topologyWaiters.all { finish(call, failure) }
        for fanOut in fanOuts.all {
            if let call = fanOut.call {
                finish(call, failure)
            } else {
                reportMissedWrite(fanOut)
            }
        }
        flushAll()
        for link in Array(links.values) {
            for call in link.queue.all + link.inFlight.values { finish(call, failure) }
            close(link)
        }
        // Fail the calls that the last output flush before shutdown left waiting to be rerouted.
        for call in backlog { finish(call, failure) }
        links = [:]
        completionBatches.abandonAll()
        for call in completed { call.complete() }
        completed = []
    }
}

/// The near cache's requests on one connection. They are matched by request ID, apart from any
/// call: a poll must not count towards `maxInFlight`, and a read whose caller has gone still makes
/// the node hold its key.
struct LinkTracking {
    /// The limit on `reads`, which outlive their calls while a node does not respond.
    static let maxReads = 4096

    var poll = InvalidationPoll()
    /// The key of each tracked read that awaits its response.
    var reads: [UInt64: GrepvineKey] = [:]
}

/// Tracked reads and polls for invalidations (docs/design/client.md).
extension ClientEventLoop {
    /// Returns the request to send for a call. A tracked read becomes an ordinary one if the node
    /// cannot track it, or if another read is about to store its key. An attempt to take a lock gets
    /// the cluster time, so that it is void if it arrives late.
    @inline(__always)
    func wireRequest(of call: PendingCall, on link: NodeLink) -> Request {
        if case .atomic(let key, let command) = call.request, command.isLock,
            case .acquire(let holder, let ttl, let client, _)? = LockStep(command)
        {
            let step = LockStep.acquire(
                holder: holder, ttl: ttl, client: client, sentAt: clusterTime)
            return .atomic(key, AtomicCommand(lock: step))
        }
        guard let nearCache, case .trackedGet(let key, let atLeast) = call.request else {
            return call.request
        }
        guard link.tracking?.reads.count ?? 0 < LinkTracking.maxReads,
            nearCache.withShard(of: key, { $0.wantsFill(of: key, at: now) })
        else { return .get(key, .quorum, atLeast: atLeast) }
        return call.request
    }

    /// Records that a call which missed the near cache was sent as `request`, with this ID.
    func recordCacheMiss(of call: PendingCall, sentAs request: Request, _ id: UInt64) {
        guard let nearCache, case .trackedGet(let key, let atLeast) = request,
            case .sent(let link, _, _) = call.stage
        else { return }
        if link.tracking == nil { link.tracking = LinkTracking() }
        link.tracking?.reads[id] = key
        nearCache.withShard(of: key) {
            $0.beginFill(of: key, atLeast: atLeast, request: id, on: link.token, at: now)
        }
    }

    /// Passes a response to the near cache if it answers a poll or a tracked read.
    func track(_ response: Response, to id: UInt64, on link: NodeLink) {
        guard let nearCache else { return }
        if link.tracking?.poll.request == id {
            guard let update = link.tracking?.poll.end(response, at: now) else { return }
            nearCache.apply(update, from: link.token)
            // After a failure nothing is cached, and the next tracked read polls again.
            if case .invalidations = response { poll(on: link) }
        } else if let key = link.tracking?.reads.removeValue(forKey: id) {
            let time = clusterTime ?? SystemClock.wall()
            nearCache.withShard(of: key) {
                $0.endFill(of: key, request: id, response: response, clusterTime: time)
            }
            if case .tracked = response, link.tracking?.poll.request == nil { poll(on: link) }
        }
    }

    /// Drops the keys that a closing connection holds.
    func endTracking(on link: NodeLink) {
        guard link.tracking != nil else { return }
        link.tracking = nil
        nearCache?.disconnect(link.token)
    }

    /// Sends the next poll. It needs no timeout: while it is unanswered, the keys stop being
    /// served. The output buffer may exceed its limit by this one frame.
    private func poll(on link: NodeLink) {
        lastRequestID += 1
        guard let connection = link.connection, let hits = nearCache?.takeHits(on: link.token),
            let request = link.tracking?.poll.begin(request: lastRequestID, hits: hits, at: now)
        else { return }
        let header = FrameHeader(
            kind: FrameKind.request.rawValue, requestID: lastRequestID, epoch: topology?.epoch ?? 0)
        connection.output.appendFrame(header, body: request.encoded())
        markDirty(link)
    }
}
