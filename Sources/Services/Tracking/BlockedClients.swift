package import GrepvineDataTypes
package import GrepvineDistCore
package import GrepvineNodeCore

/// The component that runs blocking commands such as BLPOP (rule C11,
/// docs/design/atomic-commands.md).
///
/// An *attempt* is one run of the command that does not wait. After an attempt that has found
/// nothing, the `KeyTracker` registers the states that it has read with the owners, and their
/// notice of a change starts the next attempt.
///
/// After a wake-up, one client of a key tries, then two, then four, until one finds nothing. A node
/// lets three round trips pass for each node whose first client has waited longer.
package struct BlockedClients {
    private struct Client {
        var transaction: Transaction
        let keys: [GrepvineKey]
        let since: GrepvineTime
        var deadline: Instant
        /// The line that the client is in at each of its keys; nil until it has found nothing.
        var line: Line.Name?
        var isAttempting = true
        /// The key whose line has started the current attempt, if any.
        var wokenBy: GrepvineKey?
        /// The reply in place of waiting any longer, after CLIENT UNBLOCK.
        var interruption: CommandReply?
        var isGone = false
        /// The command that returns what an attempt has taken after the client has gone, and the
        /// time until which it is repeated.
        var undo: (key: GrepvineKey, command: AtomicCommand, deadline: Instant)?
    }

    /// The clients of one key that compete for the same data, in order of arrival. If one of them
    /// finds nothing, the others need not try.
    private struct Line {
        enum Name: Equatable {
            case pop
            case consumerGroup([UInt8])
            /// Readers take nothing from each other, so all of them try after every change.
            case readers
        }

        let name: Name
        var clients: ArraySlice<RequestID> = []
        /// When the first clients must try again.
        var dueAt = Instant.distantFuture
        /// How many clients try at once. It grows while all of them find data.
        var window = 1
        var attempts = 0

        /// Removes a client, usually the first, which moves no other.
        mutating func remove(_ request: RequestID) {
            guard clients.first == request else { return clients.removeAll { $0 == request } }
            clients.removeFirst()
        }
    }

    private struct AwaitedKey {
        var lines: [Line] = []
        /// The cause of the latest wake-up, and how often it has recurred. A replica that holds a
        /// write which no quorum has reports it after every registration.
        var cause: (version: GrepvineVersion, repeats: Int)?
    }

    private var clients: [RequestID: Client] = [:]
    /// The keys of `clients` by session, oldest first.
    private var sessions: [UInt64: [RequestID]] = [:]
    private var keys: [GrepvineKey: AwaitedKey] = [:]
    /// The keys of which a line may be due.
    private var dueKeys: Set<GrepvineKey> = []
    /// The keys that were taken from `dueKeys`, and wait for a later call of `wake`.
    private var overdueKeys: ArraySlice<GrepvineKey> = []
    /// The clients whose `undo` the next tick repeats.
    private var failedUndos: [RequestID] = []
    private var nextDue = Instant.distantFuture
    private var nextTimeout = Instant.distantFuture

    /// The shortest time between two searches for clients that have timed out.
    private static let timeoutResolution = Duration.milliseconds(10)
    /// The longest interval at which a key is polled while its notices are missing or fruitless.
    private static let maxPollInterval = Duration.milliseconds(100)
    private static let maxWindow = 256
    /// The number of keys whose lines one call of `wake` advances.
    private static let maxKeysPerWake: Int = 256
    private static let maxUndoTime = Duration.seconds(60)

    package init() {}

    /// Returns the approximate memory of a waiting command in bytes. A key is also kept for its
    /// line and its registration, which were measured at 850 bytes besides the copies.
    package static func footprint(of transaction: Transaction) -> Int {
        3 * transaction.size + 1024 * transaction.awaitedKeys.count
    }

    /// Number of clients that have found no data and are waiting.
    package var count: Int { clients.values.count { $0.line != nil && !$0.isGone } }

    package mutating func nextWake(hasWakeUps: Bool, now: Instant) -> Instant {
        hasWakeUps || !overdueKeys.isEmpty ? now : min(nextDue, nextTimeout)
    }

    // MARK: Attempts

    /// Starts a command that has a `blockTimeout`.
    package mutating func begin(
        _ transaction: Transaction, _ request: RequestID, _ context: NodeContext
    ) {
        let timeout = transaction.blockTimeout ?? .zero
        clients[request] = Client(
            transaction: transaction, keys: transaction.awaitedKeys, since: context.now.wall,
            deadline: timeout == .seconds(Int64.max)
                ? .distantFuture : context.now.instant + timeout)
        sessions[request.session, default: []].append(request)
        attempt(request, context)
    }

    /// Runs a command on one key at its proposer, in a batch with those of all nodes, and any other
    /// as a transaction.
    private mutating func attempt(_ request: RequestID, _ context: NodeContext) {
        guard let transaction = clients[request]?.transaction else { return }
        clients[request]?.isAttempting = true
        context.replies.attempts.insert(request)
        if let (key, undo, _) = clients[request]?.undo {
            return context.execute(undo, on: key, for: .client(request))
        }
        let keys = transaction.keys
        guard keys.count == 1, case .command(let command) = transaction.body,
            command.keyPositions.count == 1, !command.popsMany,
            transaction.tracking == .none, !transaction.onlyReads
        else { return context.emit(.attempt(transaction, request)) }
        if transaction.waitsForZone { context.waitForZone(of: keys[0], beforeReplyingTo: request) }
        context.hotKeys.record(keys[0])
        context.execute(AtomicCommand(attempting: command), on: keys[0], for: .client(request))
    }

    package mutating func finishAttempt(
        _ request: RequestID, _ response: Response, _ tracker: inout KeyTracker,
        _ context: NodeContext
    ) {
        guard let client = clients[request] else { return }
        guard client.undo == nil else { return finishUndo(request, response, &tracker, context) }
        var result: EmptyResult?
        if case .atomic(let reply, _) = response { result = EmptyResult(reply) }
        clients[request]?.isAttempting = false
        clients[request]?.wokenBy = nil
        if let key = client.wokenBy {
            // Only a read that has found nothing speaks for the rest of the line.
            let isSettled = result?.keys.isEmpty == false
            finishAttempt(in: client.line, of: key, isSettled: isSettled, context)
        }
        guard let result else {
            guard client.isGone, case .atomic(let reply, _) = response,
                case .command(let command) = client.transaction.body,
                let (key, undo) = AtomicCommand.undoing(command, reply: reply)
            else { return finish(request, response, &tracker, context) }
            clients[request]?.undo = (key, undo, context.now.instant + Self.maxUndoTime)
            return attempt(request, context)
        }
        clients[request]?.transaction.rewrite(result.command)
        let isOver = client.deadline <= context.now.instant || client.isGone
        let reply = client.interruption ?? (isOver ? .null : nil)
        if let reply {
            finish(request, .atomic(reply, .zero), &tracker, context)
        } else {
            nextTimeout = min(nextTimeout, client.deadline)
            if client.line == nil { enterLines(request) }
        }
        for (key, version, exists) in result.keys {
            let state = KeyState(version: version, exists: exists)
            register(VersionedKey(key: key, state: state), &tracker, context)
        }
    }

    private mutating func finishAttempt(
        in name: Line.Name?, of key: GrepvineKey, isSettled: Bool, _ context: NodeContext
    ) {
        guard let index = keys[key]?.lines.firstIndex(where: { $0.name == name }) else { return }
        keys[key]?.lines[index].attempts -= 1
        if isSettled { keys[key]?.lines[index].window = 1 }
        schedule(lineAt: index, of: key, at: isSettled ? .distantFuture : context.now.instant)
    }

    /// Repeats the return of an element if it has certainly failed. Otherwise it could be doubled.
    private mutating func finishUndo(
        _ request: RequestID, _ response: Response, _ tracker: inout KeyTracker,
        _ context: NodeContext
    ) {
        if case .failure(let failure) = response {
            if failure.isDefinite, clients[request]?.undo?.deadline ?? .start > context.now.instant
            {
                return failedUndos.append(request)
            }
            context.warn("element-not-returned", ["reason": .text(failure.code.rawValue)])
        }
        finish(request, .atomic(.null, .zero), &tracker, context)
    }

    private mutating func finish(
        _ request: RequestID, _ response: Response, _ tracker: inout KeyTracker,
        _ context: NodeContext
    ) {
        guard let client = clients.removeValue(forKey: request) else { return }
        sessions[request.session]?.removeAll { $0 == request }
        if sessions[request.session]?.isEmpty == true { sessions[request.session] = nil }
        context.reply(response, to: request)
        for key in client.keys where client.line != nil {
            guard let index = keys[key]?.lines.firstIndex(where: { $0.name == client.line }) else {
                continue
            }
            keys[key]?.lines[index].remove(request)
            keys[key]?.lines.removeAll(where: \.clients.isEmpty)
            guard keys[key]?.lines.isEmpty == true else { continue }
            keys[key] = nil
            tracker.stopAwaiting(key)
        }
    }

    // MARK: Waiting

    private mutating func enterLines(_ request: RequestID) {
        guard let client = clients[request], case .command(let command) = client.transaction.body
        else { return }
        var name = client.transaction.onlyReads ? Line.Name.readers : .pop
        if name == .pop, command.definition?.group == "stream" {
            name = .consumerGroup(Array(command[2]))
        }
        clients[request]?.line = name
        for key in client.keys {
            if let index = keys[key]?.lines.firstIndex(where: { $0.name == name }) {
                keys[key]?.lines[index].clients.append(request)
            } else {
                keys[key, default: AwaitedKey()].lines.append(Line(name: name, clients: [request]))
            }
        }
    }

    /// Asks for a notice when a key changes, if any client waits for it.
    private mutating func register(
        _ read: VersionedKey, _ tracker: inout KeyTracker, _ context: NodeContext
    ) {
        guard let lines = keys[read.key]?.lines else { return }
        var read = read
        read.waitingSince = lines.compactMap { $0.clients.first.flatMap { clients[$0]?.since } }
            .min()
        guard !tracker.awaitChange(of: read, context) else { return }
        for index in lines.indices {
            schedule(lineAt: index, of: read.key, at: context.now.instant + Self.maxPollInterval)
        }
    }

    /// Makes a line due at `time`, unless it is due earlier.
    private mutating func schedule(lineAt index: Int, of key: GrepvineKey, at time: Instant) {
        guard let earlier = keys[key]?.lines[index].dueAt, min(earlier, time) != .distantFuture
        else { return }
        keys[key]?.lines[index].dueAt = min(earlier, time)
        dueKeys.insert(key)
        nextDue = min(nextDue, min(earlier, time))
    }

    /// Starts the attempts that are due, and ends the waits that have timed out.
    package mutating func wake(_ tracker: inout KeyTracker, _ context: NodeContext) {
        let now = context.now.instant
        for wakeUp in tracker.takeWakeUps() { handle(wakeUp, context) }
        if nextDue <= now, overdueKeys.isEmpty {
            overdueKeys = dueKeys.sorted()[...]
            dueKeys = []
            nextDue = .distantFuture
        }
        for key in overdueKeys.prefix(Self.maxKeysPerWake) {
            for index in keys[key]?.lines.indices ?? 0..<0 {
                advance(lineAt: index, of: key, context)
            }
        }
        let hasMore: Bool = overdueKeys.count > Self.maxKeysPerWake
        overdueKeys = hasMore ? overdueKeys.dropFirst(Self.maxKeysPerWake) : []
        guard nextTimeout <= now else { return }
        var next = Instant.distantFuture
        for client in clients.values where client.deadline > now {
            next = min(next, client.deadline)
        }
        nextTimeout = max(next, now + Self.timeoutResolution)
        for request in requests(where: { $1.deadline <= now && !$1.isAttempting }) {
            finish(request, .atomic(.null, .zero), &tracker, context)
        }
    }

    /// Schedules the lines of a key that has changed. The nodes take turns in the order in which
    /// their first clients began to wait, or the one nearest to the key would get every element.
    private mutating func handle(_ wakeUp: WakeUp, _ context: NodeContext) {
        guard let awaited = keys[wakeUp.key] else { return }
        let repeats = awaited.cause.map { $0.version == wakeUp.cause ? $0.repeats + 1 : 0 } ?? 0
        keys[wakeUp.key]?.cause = (wakeUp.cause, repeats)
        let backoff = Backoff(from: .milliseconds(1), to: Self.maxPollInterval)
        let pause = repeats == 0 ? .zero : backoff.delay(doublings: repeats - 1)
        let turn = min(context.quorumRoundTrip * 3 * wakeUp.rank, context.timeouts.retry)
        for (index, line) in awaited.lines.enumerated() {
            let delay = max(pause, line.name == .readers ? .zero : turn)
            schedule(lineAt: index, of: wakeUp.key, at: context.now.instant + delay)
        }
    }

    /// Lets the first clients of a line try again if it is due. A client whose attempt is already
    /// running is left to register its own result.
    private mutating func advance(lineAt index: Int, of key: GrepvineKey, _ context: NodeContext) {
        // The end of an attempt schedules the line again.
        guard let line = keys[key]?.lines[index], line.attempts == 0 else { return }
        guard line.dueAt <= context.now.instant else {
            return schedule(lineAt: index, of: key, at: line.dueAt)
        }
        let count = line.name == .readers ? Int.max : line.window
        var woken: [RequestID] = []
        for request in line.clients where clients[request]?.isAttempting == false {
            woken.append(request)
            if woken.count == count { break }
        }
        keys[key]?.lines[index].dueAt = .distantFuture
        keys[key]?.lines[index].attempts = woken.count
        keys[key]?.lines[index].window = min(2 * line.window, Self.maxWindow)
        context.metrics.blockedClientWakeUps += UInt64(woken.count)
        for request in woken {
            clients[request]?.wokenBy = key
            attempt(request, context)
        }
    }

    private func requests(where isIncluded: (RequestID, Client) -> Bool) -> [RequestID] {
        clients.filter(isIncluded).keys.sorted { ($0.session, $0.number) < ($1.session, $1.number) }
    }

    // MARK: Interruptions

    package mutating func sessionClosed(
        _ session: UInt64, _ tracker: inout KeyTracker, _ context: NodeContext
    ) {
        for request in sessions[session] ?? [] {
            clients[request]?.isGone = true
            interrupt(request, with: .null, &tracker, context)
        }
    }

    /// Implements CLIENT UNBLOCK. Returns false if the client is not blocked.
    package mutating func unblock(
        _ session: UInt64, withError: Bool, _ tracker: inout KeyTracker, _ context: NodeContext
    ) -> Bool {
        guard let request = sessions[session]?.first(where: isWaiting) else { return false }
        let text = "UNBLOCKED client unblocked via CLIENT UNBLOCK"
        interrupt(request, with: withError ? .error(text) : .null, &tracker, context)
        return true
    }

    /// Makes the commands of these sessions time out now. An attempt that is running finishes first.
    package mutating func timeOut(_ sessions: Set<UInt64>, _ context: NodeContext) {
        for request in sessions.flatMap({ self.sessions[$0] ?? [] }) {
            clients[request]?.deadline = context.now.instant
        }
        nextTimeout = context.now.instant
    }

    /// Whether a blocking command has found no data, and waits for some.
    package func isWaiting(_ request: RequestID) -> Bool { clients[request]?.line != nil }

    /// Repeats the failed returns of elements. Once this node has left the cluster and is about to
    /// shut down, also sends Redis Cluster clients to the masters of their keys. Runs every 100 ms.
    package mutating func tick(
        _ tracker: inout KeyTracker, _ context: NodeContext, _ replica: LocalReplica
    ) {
        while let request = failedUndos.popLast() { attempt(request, context) }
        guard !keys.isEmpty, context.configuration.respMode == .cluster,
            context.topology?.position(of: context.id) == nil
        else { return }
        for request in requests(where: { $1.line != nil }) {
            guard let key = clients[request]?.keys.first,
                let moved = context.redirection(for: Slot(of: key), replica)
            else { continue }
            interrupt(request, with: .error(moved), &tracker, context)
        }
    }

    /// Ends a wait. An attempt that is running finishes first, because it may take an element.
    private mutating func interrupt(
        _ request: RequestID, with reply: CommandReply, _ tracker: inout KeyTracker,
        _ context: NodeContext
    ) {
        guard clients[request]?.isAttempting == false else {
            clients[request]?.interruption = reply
            return
        }
        finish(request, .atomic(reply, .zero), &tracker, context)
    }
}
