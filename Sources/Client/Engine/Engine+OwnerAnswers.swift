import GrepvineDistCore
import GrepvineTransport

/// What owners answer to operations that the client coordinates by itself.
extension Engine {
    /// False when the bytes make no sense. Answers before such bytes have counted.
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
                    // An owner that was asked for the value would have sent one if there were one.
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

    /// - Parameter answer: is told whether the owner was asked for the value; nil for no owner.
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
        // An owner that recovers may show what was deleted and purged, and the others' answers in
        // a batch do not say so (T4).
        if answer.isRecovering, answer.isRecord, fanOut.read?.level == .one {
            return fallBack(fanOut)
        }
        guard let owner = fanOut.read?.owners[place],
            let step = fanOut.read?.receive(answer, from: owner)
        else { return }
        proceed(fanOut, step)
    }

    /// False when an answer must not count; then the call has gone to a coordinating owner. That is
    /// so when the owner knows a newer topology: the acks must form a quorum there (P4).
    private func mayCount(_ fanOut: FanOut, _ epoch: UInt64, from link: Link) -> Bool {
        // Late, because this process was stopped: what an owner acknowledged before may be lost by
        // now, and it takes no operation for open that long (docs/decisions/0010).
        guard now <= fanOut.due || now <= fanOut.due + configuration.ownerPatience else {
            fallBack(fanOut)
            return false
        }
        guard epoch > topology?.epoch ?? 0 else { return true }
        fallBack(fanOut, learning: epoch, from: link)
        return false
    }

    /// The connection is gone: the owner at this place gives no answer.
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
        // The remaining answers still tell whether a write that has failed may have landed.
        guard !fanOut.awaitsAnswers else { return }
        // A tally may wait even now, for owners that recover or have promised the key to an
        // operation. Asking them again is a node's work.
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
        // Owners differ, or there are too few of them.
        case .writeBack, .finish: fallBack(fanOut)
        }
    }

    /// Asks owners that were not asked yet. An owner that was has a newer version than the one that
    /// sent its value: what follows is a repair, and that is a node's.
    func ask(_ asks: [ReadCoordinator.Ask], of fanOut: FanOut) {
        for ask in asks {
            guard fanOut.asked < fanOut.links.count, fanOut.links[fanOut.asked].node == ask.owner
            else { return fallBack(fanOut) }
            sendRead(of: fanOut, wantsValue: ask.wantsValue)
        }
    }

    /// Some owners were silent for too long. A read asks one more of them first.
    func lostPatience(with fanOut: FanOut) {
        fanOut.noteSilence()
        fanOut.due = now + configuration.ownerPatience
        fanOut.began = nil
        guard let hedge = fanOut.read?.hedge() else { return fallBack(fanOut) }
        ask([hedge], of: fanOut)
        wake(at: min(fanOut.call.deadline, fanOut.due))
    }

    /// Once more through an owner that coordinates. A write that some read may have found already
    /// keeps its version, so that it takes effect once. One that no read can have found is written
    /// anew, above `floor`: then the first attempt never comes back over what others write later.
    private func fallBack(_ fanOut: FanOut) { backlog.append(release(fanOut)) }

    /// Retries through a coordinating owner, after learning the newer topology that `link` knows.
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
