package import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineDocuments
package import GrepvineGossip
package import GrepvineStorage

/// State shared by a node's components: identity, clocks, peers, timers and pending output.
///
/// A component gets the context with every call, and the `LocalReplica` if it needs the node's
/// data. It notifies other components through `emit`.
///
/// A field is an object that guards its own state, or changes only through a method of this file.
/// The exception is `metrics`, whose counters have no invariant and are copied as snapshots.
package final class NodeContext {
    // Identity.
    /// The configuration in effect, in which the cluster settings have replaced `flags`.
    package private(set) var configuration: NodeConfiguration
    package let flags: NodeFlags
    package let id: NodeID
    /// Identifies this boot of the node; increases with every start (rule S1).
    package private(set) var bootEpoch: UInt64

    // Time.
    /// The time of the event that is being handled.
    package private(set) var now: MonotonicAndWallTime
    package let clock: VersionClock
    /// The wall time that the members agree on.
    package private(set) var time: ClusterTime
    package let timers: Timers
    package let slice = TimeSlice()
    /// Caches `operationDeadline`, because adding a `Duration` is expensive relative to the rest of
    /// a request.
    private var cachedDeadline = (of: Instant.distantFuture, end: Instant.distantFuture)
    let retryNanoseconds: Int64

    // The cluster.
    package private(set) var topology: Topology?
    package private(set) var routes = PartitionOwnerLookup()
    /// The topology's epoch and the fewest owners of any partition; 0 without a topology.
    package private(set) var epoch: UInt64 = 0
    private(set) var minOwnerCount = 0
    /// Whether this node is the cluster's only member and so serves every request locally.
    package private(set) var isSoleOwner = false
    /// Why this node defers to a larger half of its deployment; nil unless it does. It is then not
    /// ready and refuses writes, because both halves would grant the same lock (rule P5).
    package var splitBrainProblem: String?
    /// This node's votes on the next topology; nil if it may have lost them in a restart.
    package private(set) var votes: RegisterVotes?
    /// Since when the node is known to have adopted every epoch that a previous boot had adopted
    /// (rule M4); nil until then.
    package private(set) var topologyVerifiedAt: Instant?
    /// Only `updateGossip` may change it.
    package internal(set) var gossip: Membership
    package let peers = PeerTable()
    let transferBudget = TransferBudget()
    let progress = ProgressMarkers()
    /// The limit on values that this node writes or stores for other members' clients; see
    /// `SettingsComparison.maxValueSize`.
    private(set) var clusterMaxValueSize: Int
    /// The lifetimes and schemas by key prefix, compiled from the cluster settings.
    package private(set) var prefixRules = PrefixRules()

    // Output.
    /// Effects waiting for the runtime to perform them.
    package private(set) var effects: [NodeEffect] = []
    package let replies: ClientReplies
    let readReports = ReadReportBuffer()
    /// The connections whose reads eviction ignores.
    package var noTouchSessions: Set<UInt64> = []
    package let keyEventNames = KeyEventNames()
    /// Notifications between components. Those before `firstNewEvent` are being delivered.
    private var events: [ComponentEvent] = []
    private var firstNewEvent = 0

    /// The most that one use may hold of the `MemoryAllowance`, whatever its own limit is.
    package private(set) var memoryShare = Int.max
    /// The store's `shortage`, if it has recently rejected a write.
    var storeShortage: Shortage?
    package var compiledQueries = CompiledQueries()

    // Observation.
    package var metrics = NodeMetrics()
    /// Whether clients have read or written recently, so that background transfers must yield.
    package private(set) var isServingClients = false
    private var lastServedCount: UInt64 = 0
    package let hotKeys: HotKeySketch
    /// Rate limits for warnings that clients or peers can cause repeatedly.
    private var warnings = LogLimiter<String>()
    var peerWarnings = LogLimiter<PeerWarningKey>(interval: .seconds(60))
    package let spans = SpanRecorder()
    /// The sampler of `spans`, which every request counts down.
    package let sampler: TraceSampler
    /// The span to which new frames and log lines belong; nil between events. See `enter`.
    package private(set) var currentSpan: OpenSpan?

    /// The interpreter of this node's scripts; nil if scripting is off.
    package let scriptEngine: (any ScriptEngine)?
    package let jobTester = JobTester()

    private var lastID: UInt64

    /// - Parameter firstID: A random start for request IDs, so that a reply meant for a previous
    ///   boot matches no request.
    package init(
        configuration: NodeConfiguration, state: PersistedNodeState, gossip: Membership,
        firstID: UInt64, now: MonotonicAndWallTime
    ) {
        self.configuration = configuration.applying(state.topology?.settings)
        flags = NodeFlags(configuration)
        id = state.id
        bootEpoch = state.bootEpoch
        votes = state.votes
        topologyVerifiedAt = state.isTopologyVerified ? .start : nil
        self.now = now
        self.gossip = gossip
        clock = VersionClock(origin: Self.origin(state.id, state.bootEpoch))
        time = ClusterTime(at: now)
        timers = Timers(now: now.instant)
        sampler = spans.sampler
        lastID = firstID
        hotKeys = HotKeySketch(seed: ~firstID, now: now.instant)
        replies = ClientReplies(
            budget: MemoryBudget(
                limit: configuration.limits.clientMemory,
                largeSize: configuration.limits.largeReservationSize))
        scriptEngine = configuration.scriptEngine?.makeEngine()
        clusterMaxValueSize = configuration.limits.maxValueSize
        retryNanoseconds = configuration.timeouts.retry.wholeNanoseconds
        metrics.started = now.wall
    }

    @inline(__always)
    func countRequest(for key: UnsafeRawBufferPointer) {
        metrics.requests += 1
        hotKeys.record(key)
    }

    package func schedule(_ event: TimerEvent, after delay: Duration) {
        timers.add(event, after: delay, now: now.instant)
    }

    /// The cutoff for discarding expired values: a value that expires before this time has expired
    /// on every node, allowing for clock skew. Zero until this node knows the cluster time.
    func safeExpiryCutoff() -> GrepvineTime {
        time.isKnown || isSoleOwner ? now.safeExpiryCutoff : GrepvineTime(milliseconds: 0)
    }

    package var timeouts: NodeTimeouts { configuration.timeouts }

    /// Whether the partition has a single owner, whose reply satisfies every consistency level.
    func isUnreplicated(_ partition: Partition) -> Bool { routes.ownerCount(of: partition) == 1 }

    private var lastCommand = (wall: GrepvineTime(milliseconds: 0), microseconds: Int64(0))

    /// Returns a synthetic microsecond count, up to 999, that orders commands within one
    /// millisecond.
    func nextMicroseconds() -> Int64 {
        let next = now.wall == lastCommand.wall ? min(999, lastCommand.microseconds + 1) : 0
        lastCommand = (now.wall, next)
        return next
    }

    package var operationDeadline: Instant {
        if cachedDeadline.of != now.instant {
            cachedDeadline = (now.instant, now.instant + timeouts.operation)
        }
        return cachedDeadline.end
    }

    package var limits: NodeLimits { configuration.limits }

    /// The origin (writer ID) in this node's versions: a hash of node ID and boot epoch, so it is
    /// never reused after a restart (rule V2).
    package static func origin(_ id: NodeID, _ bootEpoch: UInt64) -> UInt64 {
        FastHash.fold(
            FastHash.fold(id.high ^ 0x9e37_79b9_7f4a_7c15, id.low),
            bootEpoch ^ 0xd1b5_4a32_d192_ed03)
    }

    /// Tells anti-entropy that the owner may be missing writes in the partition.
    func markDirty(_ partition: Partition, at owner: NodeID) {
        emit(.partitionDirty(partition, at: owner))
    }

    /// Tells anti-entropy that any owner of the partition may be missing writes.
    func markDirty(_ partition: Partition) {
        for owner in topology?.owners(of: partition) ?? [] { markDirty(partition, at: owner) }
    }

    /// The highest plausible boot epoch. Epochs are start times in milliseconds, so one more than a
    /// day ahead comes from a wrong clock or is forged.
    package var maxBootEpoch: UInt64 { UInt64(max(0, now.wall.milliseconds)) + 86_400_000 }

    /// Asks the runtime to persist the node ID, boot epoch, topology and votes before it sends
    /// anything.
    package func persist() {
        var state = PersistedNodeState(id: id, bootEpoch: bootEpoch, topology: topology)
        state.votes = votes
        state.isTopologyVerified = topologyVerifiedAt != nil
        perform(.persist(state))
    }

    /// Returns a new ID for a request, grep stream or search.
    package func nextID() -> UInt64 {
        lastID += 1
        return lastID
    }

    package func log(
        _ level: GrepvineLogEvent.Level, _ name: String,
        _ fields: KeyValuePairs<String, LogValue> = [:]
    ) {
        perform(.log(LogEvent(level, name, fields).traced(by: currentSpan)))
    }

    /// Logs a warning, rate-limited by event name because clients can trigger it at will.
    package func warn(_ name: String, _ fields: KeyValuePairs<String, LogValue>) {
        if admitWarning(name) { log(.warning, name, fields) }
    }

    func admitWarning(_ name: String) -> Bool { warnings.admit(name, now: now.instant) != nil }

    /// Logs a rate-limited warning about a peer, with the number of occurrences suppressed since
    /// the last one.
    func warn(of warning: PeerWarningKey, _ reason: String? = nil) {
        guard let suppressed = peerWarnings.admit(warning, now: now.instant) else { return }
        var event = LogEvent(.warning, warning.name, ["peer": .text(name(of: warning.peer))])
        event.add("reason", reason.map(LogValue.text))
        if suppressed > 0 { event.add("suppressed", .count(suppressed)) }
        perform(.log(event))
    }
}

/// Effects for the runtime, and events for the other components.
extension NodeContext {
    package func perform(_ effect: NodeEffect) { effects.append(effect) }

    /// Hands the pending effects to the runtime, in exchange for a buffer for the next ones.
    package func swapEffects(with buffer: inout [NodeEffect]) { swap(&effects, &buffer) }

    /// Notifies the other components, once the current call has returned to the node.
    package func emit(_ event: ComponentEvent) { events.append(event) }

    /// Whether any event is waiting or being delivered.
    package var hasEvents: Bool { !events.isEmpty }

    /// Whether `deliverEvents` has anything to deliver.
    package var hasNewEvents: Bool { events.count > firstNewEvent }

    /// Delivers the new events depth-first: all events caused by one precede the next. Inside
    /// `deliver`, only the events that it has caused are new.
    package func deliverEvents(to deliver: (ComponentEvent) -> Void) {
        let new = firstNewEvent..<events.count
        firstNewEvent = new.upperBound
        for index in new {
            let event = events[index]
            deliver(event)
            if hasNewEvents { deliverEvents(to: deliver) }
        }
        events.removeLast(new.count)
        firstNewEvent = new.lowerBound
    }

    /// Ends the batch frames, because a frame has only one context.
    @inline(never)
    func switchSpan(to span: OpenSpan?) -> OpenSpan? {
        spans.now = now.instant
        for peer in peers.all {
            peer.outbox.closeFrame()
            peer.outbox.tracer = span.map {
                FrameTracer(
                    span: $0, recorder: spans, peer: peer.id, name: peer.name,
                    address: peer.address, timeout: timeouts.operation)
            }
        }
        return exchange(&currentSpan, with: span)
    }
}

/// Changes of the time, the load and the boot epoch.
extension NodeContext {
    /// Sets the time of the next event. Only its wall time may be earlier than before.
    package func advance(to next: MonotonicAndWallTime) {
        costlyInvariant(
            next.instant >= now.instant, "time goes back from \(now.instant) to \(next.instant)")
        now = next
    }

    /// Passes the machine's clock readings to `time`, and returns them in cluster time.
    package func correct(_ raw: MonotonicAndWallTime) -> MonotonicAndWallTime {
        time.corrected(raw)
    }

    func updateTime(_ change: (inout ClusterTime, _ now: Instant) -> Void) {
        change(&time, now.instant)
    }

    /// Calls the membership protocol, with the current time and bound on boot epochs.
    package func updateGossip(_ change: (Membership, _ now: Instant) -> Void) {
        gossip.maxBootEpoch = maxBootEpoch
        change(gossip, now.instant)
    }

    /// The periodic work. `lastServed` is when this node last served as a replica.
    package func tick(lastServed: Instant?) {
        measureLoad(lastServed: lastServed)
        tickSpans()
        hotKeys.tick(at: now.instant)
        replies.order.releaseSpareCapacity()
        replies.sizes.forget()
    }

    /// Updates `isServingClients`.
    func measureLoad(lastServed: Instant?) {
        let served =
            metrics.reads.hits &+ metrics.reads.misses &+ metrics.writes &+ metrics.atomicCommands
        isServingClients =
            served != lastServedCount
            || lastServed.map { now.instant - $0 < .milliseconds(200) } ?? false
        lastServedCount = served
    }

    /// Continues under another boot epoch (rule S1), and so under another origin (rule V2).
    package func adopt(bootEpoch new: UInt64) {
        bootEpoch = new
        clock.update(origin: Self.origin(id, new))
        persist()
        updateGossip { $0.adopt(bootEpoch: new, now: $1) }
    }
}

/// Changes of the topology, and of the state that depends on it.
extension NodeContext {
    /// Switches to a newer topology, and persists it together with empty votes on the next one.
    func adopt(_ new: Topology) {
        let isFirst = topology == nil
        invariant(isFirst || new.epoch > epoch, rule: "P4", "epoch \(new.epoch) follows \(epoch)")
        // A cluster that shrinks to one member changes this later; see `mayBecomeSoleOwner`.
        if isFirst { isSoleOwner = true }
        route(by: new)
        if !isFirst {
            if votes != nil { votes = RegisterVotes() }
        } else if new.member(id)?.bootEpoch == bootEpoch || new.members.count == 1 {
            votes = votes ?? RegisterVotes()
            topologyVerifiedAt = .start
        }
        time.members = new.members.count { $0.state != .joining }
        time.evaluate(at: now.instant)
        persist()
    }

    /// Sends requests to the owners that the topology names.
    func route(by new: Topology) {
        topology = new
        epoch = new.epoch
        minOwnerCount = new.ownersPerPartition
        if new.members.count > 1 { isSoleOwner = false }
        rebuildRoutes()
    }

    /// Must be called whenever the peer table changes, because `routes` has positions in it.
    func rebuildRoutes() {
        if let topology { routes = PartitionOwnerLookup(topology, own: id, peers) }
    }

    /// Records this node's votes on the next topology, and persists them before any reply.
    func vote(_ new: RegisterVotes?) {
        guard new != votes else { return }
        votes = new
        persist()
    }

    /// Stops voting and trusting the topology, because a previous boot may have gone further.
    package func forgetVotes() {
        votes = nil
        topologyVerifiedAt = nil
    }

    /// Records that the topology is at least as new as that of any previous boot (rule M4).
    func markTopologyVerified() {
        guard topologyVerifiedAt == nil else { return }
        topologyVerifiedAt = now.instant
        persist()
        emit(.topologyVerified)
    }

    /// Whether this node is the only member, and no key has a promise, which a sole owner's writes
    /// would bypass.
    package func mayBecomeSoleOwner(_ replica: LocalReplica) -> Bool {
        guard !isSoleOwner, replica.promises.isEmpty else { return false }
        return topology?.members.map(\.id) == [id] && !peers.all.contains(where: \.isConnected)
    }

    /// Lets the node bypass quorums and promises. No request may be in flight.
    package func becomeSoleOwner() { isSoleOwner = true }

    /// Makes a single node respect promises, so that a transaction can span several turns.
    func suspendSoleOwnership(_ replica: LocalReplica) {
        endSoleOwnership()
        if !replica.store.hasVersionHistory { replica.startHistory(after: clock.latest) }
    }

    func endSoleOwnership() { isSoleOwner = false }
}

extension MonotonicAndWallTime {
    /// The wall time minus one second. An expiry before this time has passed on every clock that is
    /// accurate to half a second. Reads treat a value as missing as soon as it expires, but it is
    /// discarded only after this margin.
    var safeExpiryCutoff: GrepvineTime { wall + .seconds(-1) }
}

/// Replies to clients, and failures that several components return.
extension NodeContext {
    /// Returns the entry that a client's read has found, and counts a hit or a miss.
    package func entry(
        from outcome: ReadCoordinator.Outcome, of key: GrepvineKey, mayBeStale: Bool,
        _ replica: LocalReplica
    ) -> StoredEntry? {
        guard case .value(let record) = outcome else {
            replica.countMiss(replica.store.hash(of: key), self)
            return nil
        }
        metrics.reads.hits += 1
        return StoredEntry(record, mayBeStale: mayBeStale)
    }

    /// Whether no effects or replies are waiting for the runtime.
    package var isDrained: Bool { effects.isEmpty && replies.connections.isEmpty }

    /// Returns the failure for a key that clients may not use, or nil if the key is valid.
    package func failure(ofKey key: [UInt8]) -> GrepvineError? {
        GrepvineKey.validationError(key).map { GrepvineError.notApplied(.badRequest, $0) }
    }

    package func sizeFailure(ofValue count: Int) -> GrepvineError? {
        count > configuration.limits.maxValueSize ? valueTooLarge(count) : nil
    }

    package func valueTooLarge(_ count: Int) -> GrepvineError {
        GrepvineError.notApplied(
            .tooLarge,
            "value is \(count) bytes, the limit is \(configuration.limits.maxValueSize)"
                + " (max-value-size); nothing was written")
    }

    /// Returns the failure that clients see, with the members' names and the remedy for overload.
    package func failure(for quorum: QuorumFailure) -> GrepvineError {
        let remedy = quorum.outOfSpace.first.map { spaceRemedy(for: $0) }
        return quorum.failure(remedy: remedy ?? (quorum.code == .overloaded ? "retry later" : nil))
        {
            name(of: $0)
        }
    }

    func outOfSpace(on member: NodeID) -> GrepvineError {
        let problem =
            switch shortage(on: member) {
            case .descriptors?, .mappings?: "cannot store more records"
            case .diskSpace?, nil: "reached its memory or disk limit (--max-memory)"
            }
        let cause = "node \(name(of: member)) \(problem); \(spaceRemedy(for: member))"
        return GrepvineError(.overloaded, cause: cause, outcome: .notApplied)
    }

    package static let diskRemedy = "free disk space or delete keys"

    package static func remedy(for shortage: Shortage) -> String {
        switch shortage {
        case .diskSpace: diskRemedy
        case .descriptors: "too many files are open, so raise the limit (ulimit -n)"
        case .mappings:
            "no more memory can be mapped, so delete keys, or raise vm.max_map_count or the limit"
                + " on address space (ulimit -v) and restart the node"
        }
    }

    /// Returns the resource of its machine that a member is known to lack.
    func shortage(on member: NodeID) -> Shortage? {
        guard member == id else { return peers[member]?.report?.shortage }
        if let storeShortage { return storeShortage }
        guard let disk = metrics.disk else { return nil }
        if disk.isOutOfMappings { return .mappings }
        return disk.isOutOfDescriptors ? .descriptors : disk.fullReason.map { _ in .diskSpace }
    }

    /// Returns the advice for a member that has rejected a write for lack of space.
    package func spaceRemedy(for member: NodeID) -> String {
        if let shortage = shortage(on: member) { return Self.remedy(for: shortage) }
        return switch limits.eviction {
        // Eviction would delete all spilled values, and a full disk may not be reported yet.
        case .noeviction where metrics.disk != nil:
            "check the free disk space, raise --max-memory or delete keys"
        case .noeviction:
            "raise --max-memory, delete or expire keys, or run: grepvine config set eviction s3fifo"
        case .volatileS3fifo:
            "only keys with an expiry are evicted, so expire or delete keys, raise --max-memory,"
                + " or run: grepvine config set eviction s3fifo"
        case .s3fifo:
            "eviction has not freed enough, so retry, write less at once or raise --max-memory"
        }
    }

    /// Returns true if this node may assign timestamps; otherwise fails the request. Peers could
    /// reject timestamps from a clock that is unconfirmed or skewed, so such a node leaves writes
    /// to the other members. So does a node that defers to a second cluster.
    package func requireClusterTime(_ id: RequestID) -> Bool {
        if let splitBrainProblem { return reject(id, .notApplied(.notReady, splitBrainProblem)) }
        if isSoleOwner { return true }
        guard time.isKnown else { return reject(id, Self.timeUnknown) }
        guard time.skew.exceedsClockTolerance, topology?.members.count != 1 else { return true }
        return reject(id, clockSkewFailure)
    }

    /// Fails a request that has not passed a check. Returns false, as the result of that check.
    package func reject(_ id: RequestID, _ failure: GrepvineError) -> Bool {
        reply(.failure(failure), to: id)
        return false
    }

    private var clockSkewFailure: GrepvineError {
        let error = time.skew
        return GrepvineError.notApplied(
            .clockSkew,
            "this node's wall clock is \(Int(error.magnitude / .milliseconds(1))) ms"
                + " \(error > .zero ? "ahead of" : "behind") the cluster time (correct it or"
                + " use another node); nothing was written")
    }

    static let timeUnknown = GrepvineError.notApplied(
        .notReady,
        "this node has just started and has not yet learned the cluster time; nothing was written")
}

/// Checks that a write passes before it starts.
extension NodeContext {
    /// Whether a mutation runs as a Paxos round rather than as a plain write (rule W7).
    package func needsRound(_ mutation: Mutation, for client: ClientWrite) -> Bool {
        guard mutation.isBlind else { return true }
        let partition = Partition(of: client.key)
        guard !isSoleOwner, mutation.level != .one,
            localQuorum(of: partition, at: mutation.level) == nil
        else { return false }
        // With an owner down, only a coordinator that stores last can prove that a write has lost.
        return client.reportsExistence
            || !isOwner(of: partition) && unavailability(of: partition, at: .all) != nil
    }

    /// The failure of a request at QUORUM or ALL, if too few of the owners are reachable.
    func unavailability(of partition: Partition, at level: GrepvineConsistency) -> QuorumFailure? {
        QuorumFailure.ifUnavailable(
            owners: topology?.owners(of: partition) ?? [], rule: quorumRule(of: partition),
            level: level, isLive: { isReachable($0) })
    }

    package func validate(_ value: [UInt8], _ type: GrepvineContentType, _ id: RequestID) -> Bool {
        guard !type.isInternal else { return reject(id, Self.reserved(type)) }
        guard let failure = sizeFailure(ofValue: value.count) else { return true }
        return reject(id, failure)
    }

    /// Validates the version of a client's retry, and replies with a failure if it is invalid. The
    /// version must not be too far ahead of this node's clock, and the retry must not preserve the
    /// expiry.
    package func validate(
        _ retrying: GrepvineVersion?, keepingExpiry: Bool, _ id: RequestID
    ) -> Bool {
        guard let retrying else { return true }
        if keepingExpiry { return reject(id, Self.retryKeepsExpiry) }
        if clock.observe(retrying.clock, at: now.wall) { return true }
        return reject(id, Self.versionAhead(retrying))
    }

    /// The failure for a retry under an earlier version that asks to keep the key's expiry. That
    /// expiry may have changed since the first attempt, and one version must always identify the
    /// same record (rule V2).
    private static let retryKeepsExpiry = GrepvineError.notApplied(
        .badRequest,
        "a retry under the same version cannot preserve the expiry: send a new write instead")

    private static func reserved(_ type: GrepvineContentType) -> GrepvineError {
        GrepvineError.notApplied(
            .badRequest, "content type \(type.rawValue) is reserved; nothing was written")
    }

    private static func versionAhead(_ version: GrepvineVersion) -> GrepvineError {
        GrepvineError.notApplied(
            .badRequest,
            "version \(version) is more than \(VersionClock.tolerance) ahead of this node's clock; "
                + "nothing was written")
    }

    /// Whether the pending requests leave room for more. The thresholds are below the hard limits
    /// on them and on a peer's outbox (rule W6), because a request grows as it progresses.
    package func hasCapacity(
        _ reads: borrowing ReadPath, _ writes: borrowing WritePath,
        _ atomicCommands: borrowing AtomicCommandCoordinator
    ) -> Bool {
        let pending = reads.count + writes.count + atomicCommands.count
        let read = reads.bytesHeld + replies.pendingBytes(hasEffects: !effects.isEmpty)
        let written =
            writes.pacingBytes + replies.order.bytes
            + atomicCommands.forwardedBytes
        return pending < limits.maxPendingOperations / 2 && read < limits.maxPendingBytes / 4
            && written < min(limits.maxPeerOutputBytes / 2, memoryShare)
    }
}

extension NodeLimits {
    /// The limit of the `MemoryBudget` in bytes.
    package var clientMemory: Int { maxClientMemory ?? max((maxMemory ?? 4 << 30) / 4, 64 << 20) }

    /// The maximum size of a Redis command or a MULTI block in bytes.
    package var maxCommandSize: Int { min(128 << 20, max(clientMemory / 2, 2 * maxValueSize)) }

    /// The part of `clientMemory` for replies that are not encoded yet.
    var maxUnencodedReplyBytes: Int { clientMemory / 4 }
}

/// Reservations from the `MemoryBudget`.
extension NodeContext {
    package var budget: MemoryBudget {
        get { replies.budget }
        _modify { yield &replies.budget }
    }

    /// Changes `memoryShare`. The components that hold more shed the excess at their next tick.
    package func setMemoryShare(_ bytes: Int) {
        memoryShare = bytes
        for peer in peers.all { peer.outbox.blockedLimit = bytes }
    }

    /// Raises the size of a holder to `bytes` and returns true, or makes the holder wait and
    /// returns false. When a waiting holder has got its memory, the node runs `continuation`.
    package func reserve(
        _ bytes: Int, for holder: MemoryHolder,
        then continuation: @autoclosure () -> MemoryBudget.Continuation
    ) -> Bool {
        if budget.reserveIfPossible(bytes, for: holder) { return true }
        wait(for: bytes, holder, then: continuation())
        return false
    }

    /// Reserves memory for a reply and returns true, or queues the request and returns false.
    package func admit(
        _ work: MemoryBudget.Continuation, _ estimate: ReplyEstimate, _ id: RequestID
    ) -> Bool {
        guard estimate.bytes >= budget.minLargeSize else { return true }
        // A decoded read has reserved its pages, and could deadlock if it waited again.
        if budget.bytes(of: MemoryHolder(.decoding, session: id.session)) > 0 { return true }
        let holder = MemoryHolder(.reads, id)
        replies.sizes.expect(estimate, for: holder)
        if hasFewPendingReplies { return reserve(estimate.bytes, for: holder, then: work) }
        wait(for: estimate.bytes, holder, then: work)
        return false
    }

    /// Returns whether a reply of this size may be written to a connection without a reservation.
    @inline(__always)
    package func mayReply(with bytes: Int, to session: UInt64) -> Bool {
        bytes < budget.minLargeSize || budget.hasRoom(for: MemoryHolder(.replies, session: session))
    }

    /// Releases the memory of a closed connection. Its waiting requests fail, which releases the
    /// requests behind them.
    package func releaseMemory(of session: UInt64) {
        guard !configuration.plantedBugs.contains(.unreleasedClientMemory) else { return }
        let failure = GrepvineError.notApplied(
            .unavailable, "the connection was closed; nothing was executed")
        for waiter in budget.releaseAll(of: session) {
            switch waiter.continuation {
            case .request(_, let id, _, _, _), .transaction(_, let id):
                reply(.failure(failure), to: id)
            case .effect, .event: break
            }
        }
        replies.sizes.sessionClosed(session)
        replies.sessionsWithoutDeadlines.remove(session)
    }

    /// Whether the replies that the runtime has not yet taken, and therefore not counted, are few.
    var hasFewPendingReplies: Bool {
        replies.pendingBytes(hasEffects: !effects.isEmpty) < budget.limit / 8
    }

    func wait(
        for bytes: Int, _ holder: MemoryHolder, then continuation: MemoryBudget.Continuation
    ) {
        budget.enqueue(
            MemoryBudget.Waiter(
                holder: holder, bytes: bytes, continuation: continuation, since: now.instant))
    }
}

/// Applies the cluster settings to this node (docs/design/topology.md).
extension NodeContext {
    /// Copies the values of a topology that was just adopted to the configuration, and logs the
    /// flags that they override.
    package func applySettings(of new: Topology, after old: Topology?) {
        guard new.settings != old?.settings || new.replicas != old?.replicas else { return }
        apply(new.settings)
        if old != nil {
            let version = Int(clamping: new.settings.version)
            log(.info, "settings-applied", ["version": .count(version)])
        }
        let known = old.map(flags.warnings) ?? []
        for warning in flags.warnings(in: new) where !known.contains(warning) {
            log(.warning, "settings-differ", ["hint": .text(warning)])
        }
    }

    func apply(_ settings: ClusterSettings) {
        prefixRules = PrefixRules(settings)
        configuration = configuration.applying(settings)
        apply(SettingsComparison(self))
    }

    /// Applies the members' common limit on values, or this node's own if that is unknown.
    func apply(_ comparison: SettingsComparison?) {
        clusterMaxValueSize = comparison?.maxValueSize ?? limits.maxValueSize
    }

    /// Changes settings that are read on each use. Cluster settings change through the topology.
    package func reconfigure(_ change: (inout NodeConfiguration) -> Void) { change(&configuration) }

    /// The flags that a member has reported; nil if it has not.
    package func flagValues(of member: NodeID) -> [String: String]? {
        member == id ? flags.values : peers[member]?.report?.flagValues
    }
}
