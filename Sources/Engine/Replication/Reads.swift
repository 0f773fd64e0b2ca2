import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The component that coordinates reads. It requests the value from one replica and only versions
/// from the others, and repairs stale replicas.
struct Reads: ~Copyable {
    /// The fast-path reads in flight, with their keys. A client's read stays here as long as the
    /// queried replicas reply and agree (decision 0040).
    var ordinary: WorkRow<OrdinaryRead>
    /// A buffer that is reused for each batch of replies.
    var spareBatch = FrameBatch()
    var found = FoundValues()
    /// The general-path reads in flight, by ID.
    var single: [UInt64: PendingRead] = [:]
    /// Total size in bytes of the values that general-path reads hold or expect.
    private(set) var bytesHeld = 0
    /// Estimated size in bytes of a value from another replica: a maximum of recent sizes that
    /// decays with each smaller value.
    private(set) var usualValue = longestOrdinary
    /// The read repairs in flight, each with the IDs of the reads that wait for it.
    var repairs: [ReadRepair: [UInt64]] = [:]
    var hedging: Hedging

    /// - Parameter firstID: The start of the fast path's request IDs; see `InFlightQueue`.
    init(firstID: UInt64, now: Instant) {
        ordinary = WorkRow(first: firstID)
        hedging = Hedging(startingAt: now)
    }

    var count: Int { single.count + ordinary.count }

    mutating func giveBackRoom() {
        ordinary.giveBackRoom()
        single.giveBackRoom()
    }

    mutating func read(
        _ key: Key, level: Consistency, atLeast: Version? = nil, ballot: Version? = nil,
        purpose: PendingRead.Purpose, deadline: Instant, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        let partition = Partition(of: key)
        let owners = context.preferred(context.topology?.owners(of: partition) ?? [])
        var read = PendingRead(
            key: key, partition: partition,
            coordinator: ReadCoordinator(
                owners: owners, level: level, atLeast: atLeast ?? .zero),
            ballot: ballot, purpose: purpose, deadline: deadline, began: context.now.instant)
        if let shortfall = Shortfall.ifAny(
            owners: owners, level: level, isLive: { context.isReachable($0) })
        {
            return finish(read, with: .failed(shortfall), &context, &replica)
        }
        guard single.count < context.limits.pendingOperations,
            bytesHeld <= context.limits.pendingBytes
        else {
            context.metrics.overloaded += 1
            return finish(
                read, with: .failed(context.tooManyPending(owners, level)), &context, &replica)
        }
        let id = context.nextID()
        let asks = read.coordinator.start()
        if !owners.contains(context.id) { read.bytes = usualValue }
        bytesHeld += read.bytes
        single[id] = read
        context.timers.add(.read(id), due: context.now.instant + context.timeouts.retry)
        ask(asks, for: id, &context, &replica)
        planHedge(of: id, &context)
    }

    mutating func ask(
        _ asks: [ReadCoordinator.Ask], for id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let key = single[id]?.key, let deadline = single[id]?.deadline else { return }
        let promise = single[id]?.promise
        var isLocal: ReadCoordinator.Ask?
        var unreachable: [NodeID] = []
        for ask in asks {
            single[id]?.asked.append(ask)
            if ask.owner == context.id {
                isLocal = ask
            } else {
                let body =
                    promise.map { promise in
                        var promise = promise
                        promise.wantsValue = ask.wantsValue
                        return promise.encoded(key: key.bytes)
                    } ?? ReadMessage.encoded(wantsValue: ask.wantsValue, key: key.bytes)
                let kind = promise == nil ? PeerKind.read : .promise
                if !context.send(kind, id, body, to: ask.owner, deadline: deadline) {
                    unreachable.append(ask.owner)
                }
            }
        }
        if let isLocal { askMyself(isLocal, for: id, &context, &replica) }
        for owner in unreachable { fail(.unreachable, of: id, from: owner, &context, &replica) }
    }

    private mutating func askMyself(
        _ ask: ReadCoordinator.Ask, for id: UInt64, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        guard let key = single[id]?.key, let partition = single[id]?.partition else { return }
        guard context.isOwner(of: partition) else {
            return fail(
                .notOwner(epoch: context.topology?.epoch ?? 0), of: id, from: context.id, &context,
                &replica)
        }
        if let promise = single[id]?.promise,
            !key.bytes.withUnsafeBytes({ replica.grant(promise, on: $0, partition, &context) })
        {
            return fail(.refused(.conflict), of: id, from: context.id, &context, &replica)
        }
        var answer = key.bytes.withUnsafeBytes { replica.answer($0, partition, context) }
        if ask.wantsValue, answer.state != .absent, answer.state != .evicted {
            answer.record = replica.stored(key, partition, &context)
        }
        onReadReply(answer, of: id, from: context.id, epoch: 0, &context, &replica)
    }

    /// Handles a replica's reply to a read. `reply` is nil if the node reports that it does not own
    /// the key.
    mutating func onReadReply(
        _ answer: ReadAnswer?, of id: UInt64, from owner: NodeID, epoch: UInt64,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        if let index = ordinary.index(of: id) { return resume(index, &context, &replica) }
        guard let deadline = single[id]?.deadline else { return }
        // Do not trust a reply after the deadline: this node may have been paused, and the replica
        // may have lost its data since.
        guard context.now.instant < deadline else { return due(id, &context, &replica) }
        if let began = single[id]?.began {
            context.noteAnswer(of: owner, after: context.now.instant - began)
        }
        // A duplicate version-only reply does not satisfy an outstanding request for the value.
        let isWhole = answer?.isWhole ?? true
        single[id]?.asked.removeAll { $0.owner == owner && (isWhole || !$0.wantsValue) }
        guard let answer else {
            return fail(.notOwner(epoch: epoch), of: id, from: owner, &context, &replica)
        }
        _ = context.clock.observe(answer.version.clock, at: context.now.wall)
        let bytes = answer.record?.value.count ?? 0
        single[id]?.bytes += bytes
        bytesHeld += bytes
        if isWhole, owner != context.id { noteValue(of: bytes) }
        if let step = single[id]?.coordinator.receive(answer, from: owner) {
            proceed(id, step, &context, &replica)
        }
    }

    /// Updates `valueSizeEstimate` with the size of a value from another replica.
    mutating func noteValue(of bytes: Int) {
        usualValue = max(bytes, usualValue - usualValue / 16, 4 << 10)
    }

    mutating func fail(
        _ silence: ReadCoordinator.Silence, of id: UInt64, from owner: NodeID,
        _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        single[id]?.asked.removeAll { $0.owner == owner }
        if let step = single[id]?.coordinator.receive(silence, from: owner) {
            proceed(id, step, &context, &replica)
        }
    }

    mutating func proceed(
        _ id: UInt64, _ step: ReadCoordinator.Step, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        switch step {
        case .wait: break
        case .ask(let asks): ask(asks, for: id, &context, &replica)
        case .writeBack(let answer, let owners): writeBack(answer, to: owners, for: id, &context)
        case .finish(let outcome):
            guard var read = single.removeValue(forKey: id) else { return }
            bytesHeld -= read.bytes
            read.isAnswered = true
            // A read under a ballot needs no background repair, because its command is about to
            // rewrite the key.
            if read.ballot == nil { repair(read, &context) }
            finish(read, with: outcome, &context, &replica)
        }
    }

    /// Handles a read's retry timer: resends the outstanding requests, or fails the read at its
    /// deadline.
    mutating func due(_ id: UInt64, _ context: inout NodeContext, _ replica: inout LocalReplica) {
        guard let read = single[id] else { return }
        if read.deadline <= context.now.instant {
            if let step = single[id]?.coordinator.expire() { proceed(id, step, &context, &replica) }
            return
        }
        let interval = context.timeouts.retry
        context.timers.add(.read(id), due: min(read.deadline, context.now.instant + interval))
        single[id]?.began = nil
        for ask in read.asked { context.noteSilence(of: ask.owner) }
        if let step = single[id]?.coordinator.giveWay(), step != .wait {
            return proceed(id, step, &context, &replica)
        }
        if let hedge = single[id]?.coordinator.hedge() { ask([hedge], for: id, &context, &replica) }
        single[id]?.asked = []
        ask(read.asked, for: id, &context, &replica)
        if let step = single[id]?.coordinator.spread() { proceed(id, step, &context, &replica) }
    }

    mutating func failAll(
        at owner: NodeID, _ context: inout NodeContext, _ replica: inout LocalReplica
    ) {
        for id in single.keys.sorted()
        where single[id]?.asked.contains(where: { $0.owner == owner }) == true {
            fail(.unreachable, of: id, from: owner, &context, &replica)
        }
    }

    /// Acts on the outcome of a read according to its purpose: replies to the client, starts the
    /// write that follows, or notifies the requesting component.
    private mutating func finish(
        _ read: PendingRead, with outcome: ReadCoordinator.Outcome, _ context: inout NodeContext,
        _ replica: inout LocalReplica
    ) {
        switch read.purpose {
        case .operation, .program, .reclaimed, .piece, .opposed:
            return context.events.append(.hasRead(read.key, read.purpose, outcome))
        default: break
        }
        if case .failed(let shortfall) = outcome {
            context.metrics.readFailures += 1
            let response = Response.failure(shortfall.failure(naming: { context.name(of: $0) }))
            if case .get(_, let others) = read.purpose {
                for other in others { context.reply(response, to: other) }
            }
            if let request = read.purpose.request { context.reply(response, to: request) }
            return
        }
        switch read.purpose {
        case .get(let request, let others):
            let response = Response.entry(entry(outcome, read.coordinator.mayBeStale, &context))
            context.reply(response, to: request)
            for other in others { context.reply(response, to: other) }
        case .delete(let request, let level, let retrying):
            delete(read, outcome, level: level, retrying: retrying, request, &context)
        case .expire(let change): expire(read, outcome, change, &context)
        case .operation, .program, .reclaimed, .piece, .opposed: break
        case .set(let request, var mutation, let level, let keepsExpiry):
            if keepsExpiry, case .value(let record) = outcome { mutation.expiry = record.expiry }
            mutation.place = place(after: read, context)
            context.events.append(
                .change(
                    mutation, level: level, .client(request, existed: true),
                    deadline: read.deadline))
        }
    }

    private mutating func entry(
        _ outcome: ReadCoordinator.Outcome, _ mayBeStale: Bool, _ context: inout NodeContext
    ) -> Entry? {
        guard case .value(let record) = outcome else {
            context.metrics.misses += 1
            return nil
        }
        context.metrics.hits += 1
        return Entry(
            value: record.value, contentType: record.contentType, version: record.version,
            expiry: record.expiry, mayBeStale: mayBeStale)
    }
}

extension PendingRead.Purpose {
    var request: RequestID? {
        switch self {
        case .get(let request, _), .delete(let request, _, _), .set(let request, _, _, _): request
        case .expire(let change): change.request
        case .operation, .program, .reclaimed, .piece, .opposed: nil
        }
    }
}
