import GrepvineDistCore
import GrepvineTransport

/// Handling of the owners' replies to client-coordinated reads and writes.
extension Engine {
    /// Handles a frame of replies from an owner. Returns false if it is malformed; replies before
    /// the malformed part have already been processed.
    func onOwnerFrame(_ header: FrameHeader, _ body: UnsafeRawBufferPointer, on link: Link) -> Bool
    {
        hear(header.clock)
        observe(header.clock)
        defer { hint(epoch: header.epoch, at: link.address) }
        let epoch = header.epoch
        var reader = unsafe BatchReader(body)
        switch FrameKind(rawValue: header.kind) {
        case .writeReply:
            guard let message = unsafe WriteReplyMessage(decoding: body) else { return false }
            onWriteReply(message.reply, to: header.requestID, epoch, on: link)
            return true
        case .readReply:
            guard let message = unsafe ReadReplyMessage(decoding: body) else { return false }
            onReadReply(to: header.requestID, epoch, on: link) { _ in message.answer }
            return true
        case .written:
            while let id = reader.nextID() { onWriteReply(.accepted, to: id, epoch, on: link) }
        case .versions:
            while let (id, version) = reader.nextVersion() {
                onReadReply(to: id, epoch, on: link) { wantsValue in
                    guard version != .zero else { return .absent() }
                    // The owner would have sent a requested value, so a bare version means a
                    // tombstone.
                    return ReadAnswer(version: version, state: wantsValue ? .tombstone : .value)
                }
            }
        case .values:
            while let (id, record) = reader.nextRecord() {
                guard record.kind == .value else { return false }
                onReadReply(to: id, epoch, on: link) { _ in
                    ReadAnswer(version: record.version, state: .value, record: record)
                }
            }
        default: return false
        }
        return reader.isAtEnd
    }

    private func onWriteReply(
        _ reply: WriteCoordinator.Reply, to id: UInt64, _ epoch: UInt64, on link: Link
    ) {
        guard let fanOut = fanOuts[id], fanOut.write != nil, let place = fanOut.settle(on: link)
        else { return }
        if !fanOut.isAnswered {
            guard mayCount(fanOut, epoch, from: link) else { return }
            switch reply {
            case .refused(.clockSkew): pauseStamps()
            case .superseded(let version): observe(version.clock.rawValue)
            case .notOwner(let epoch): return fallBack(fanOut, learning: epoch, from: link)
            default: break
            }
        }
        count(reply, of: fanOut, at: place)
    }

    /// Passes an owner's read reply to the fan-out's coordinator.
    ///
    /// - Parameter reply: Builds the reply, given whether the value was requested. Returns nil if
    ///   the node does not own the key.
    private func onReadReply(
        to id: UInt64, _ epoch: UInt64, on link: Link, _ answer: (Bool) -> ReadAnswer?
    ) {
        guard let fanOut = fanOuts[id], fanOut.write == nil, let place = fanOut.settle(on: link),
            mayCount(fanOut, epoch, from: link)
        else { return }
        if let began = fanOut.began { link.tail.note(now - began) }
        guard let answer = answer(fanOut.wantsValue(of: place)) else {
            return fallBack(fanOut, learning: epoch, from: link)
        }
        observe(answer.version.clock.rawValue)
        // A recovering owner may return a value whose tombstone was purged, and the other owners'
        // batched replies would not reveal that (T4).
        if answer.isRecovering, answer.isRecord, fanOut.read?.level == .one {
            return fallBack(fanOut)
        }
        guard let owner = fanOut.read?.owners[place],
            let step = fanOut.read?.receive(answer, from: owner)
        else { return }
        proceed(fanOut, step)
    }

    /// Returns whether a reply may count towards the quorum; otherwise reroutes the call to a
    /// coordinating owner. A reply is discarded if it is too late, or if the owner has a newer
    /// topology, in which the quorum must be formed (P4).
    private func mayCount(_ fanOut: FanOut, _ epoch: UInt64, from link: Link) -> Bool {
        // A reply is this late only if the process was paused. Earlier acknowledgements may have
        // been lost since, and nodes assume that no operation stays open this long (decision 0010).
        guard now <= fanOut.due || now <= fanOut.due + configuration.ownerPatience else {
            fallBack(fanOut)
            return false
        }
        guard epoch > topology?.epoch ?? 0 else { return true }
        fallBack(fanOut, learning: epoch, from: link)
        return false
    }

    /// Records that the connection to the owner at `index` was lost before it replied.
    func lost(_ fanOut: FanOut, at place: Int, wasTransmitted: Bool) {
        guard let owner = fanOut.read?.owners[place] else {
            return count(wasTransmitted ? .lost : .unreachable, of: fanOut, at: place)
        }
        if let step = fanOut.read?.receive(.unreachable, from: owner) { proceed(fanOut, step) }
    }

    private func count(_ reply: WriteCoordinator.Reply, of fanOut: FanOut, at place: Int) {
        guard let version = fanOut.write?.version, let owner = fanOut.write?.owners[place],
            let step = fanOut.write?.receive(reply, from: owner, attempt: version)
        else { return }
        switch step {
        case .finish(.written(let version, let acks)):
            let receipt = WriteReceipt(version: version, acks: acks, owners: fanOut.links.count)
            fanOut.isAnswered = true
            return finish(fanOut.call, .init(result: .success(.written(receipt))))
        case .restamp: fanOut.mayWriteAnew = true
        case .wait, .finish, .store: break
        }
        // Wait for the remaining replies, which show whether a failed write may have been applied.
        guard !fanOut.awaitsAnswers else { return }
        // The coordinator may still be waiting for owners that are recovering or have promised the
        // key to an atomic command. Retrying those is left to a node.
        if fanOut.isAnswered { tellMissed(fanOut) } else { fallBack(fanOut) }
    }

    private func proceed(_ fanOut: FanOut, _ step: ReadCoordinator.Step) {
        switch step {
        case .wait: break
        case .ask(let asks): ask(asks, of: fanOut)
        case .finish(.value(let record)) where record.key == fanOut.key:
            let entry = Entry(
                value: record.value, contentType: record.contentType, version: record.version,
                expiry: record.expiry, mayBeStale: fanOut.read?.mayBeStale ?? true)
            finish(fanOut.call, .init(result: .success(.entry(entry))))
        case .finish(.absent), .finish(.tombstone), .finish(.expired), .finish(.evicted):
            finish(fanOut.call, .init(result: .success(.entry(nil))))
        // The owners disagree and need read repair, or too few of them replied.
        case .writeBack, .finish: fallBack(fanOut)
        }
    }

    /// Sends reads to owners that have not been contacted. A second request to the same owner means
    /// that it has a newer version and read repair is needed, so the call falls back to a node.
    func ask(_ asks: [ReadCoordinator.Ask], of fanOut: FanOut) {
        for ask in asks {
            guard fanOut.asked < fanOut.links.count, fanOut.links[fanOut.asked].node == ask.owner
            else { return fallBack(fanOut) }
            sendRead(of: fanOut, wantsValue: ask.wantsValue)
        }
    }

    /// Handles the expiry of the owner timeout. A read tries one more owner if it can; otherwise
    /// the call falls back to a coordinating owner.
    func lostPatience(with fanOut: FanOut) {
        fanOut.noteSilence()
        fanOut.due = now + configuration.ownerPatience
        fanOut.began = nil
        guard let hedge = fanOut.read?.hedge() else { return fallBack(fanOut) }
        ask([hedge], of: fanOut)
        wake(at: min(fanOut.call.deadline, fanOut.due))
    }

    /// Retries the call through a coordinating owner. A write that a read may already have seen
    /// keeps its version, so that it takes effect once. Any other write gets a new version above
    /// `timestampFloor`, so that the first attempt can never overwrite later writes.
    private func fallBack(_ fanOut: FanOut) { backlog.append(release(fanOut)) }

    /// Retries the call through a coordinating owner, after fetching the newer topology from
    /// `link`.
    private func fallBack(_ fanOut: FanOut, learning epoch: UInt64, from link: Link) {
        let call = release(fanOut)
        if canLearn(epoch: epoch) { park(call, first: link.address) } else { backlog.append(call) }
    }

    private func release(_ fanOut: FanOut) -> Call {
        let call = fanOut.call
        drop(fanOut)
        if let write = fanOut.write, !write.isCertainlyAbsent {
            call.floor = write.version.clock
            if !fanOut.mayWriteAnew { call.retry(write.version) }
        }
        call.place = .nowhere
        return call
    }
}
