import GrepvineDistCore
import GrepvineTransport

/// Handling of the owners' replies to client-coordinated reads and writes.
extension ClientEventLoop {
    /// Handles a frame of replies from an owner. Returns false if it is malformed; replies before
    /// the malformed part have already been processed.
    func handleOwnerFrame(_ header: FrameHeader, _ body: UnsafeRawBufferPointer, on link: NodeLink)
        -> Bool
    {
        recordClusterTime(header.clock)
        observe(header.clock)
        defer { refreshIfStale(epoch: header.epoch, at: link.address) }
        return unsafe FanOutReplies.decode(
            header, body, key: { fanOuts[$0]?.key },
            write: { handleWriteReply($1, to: $0, on: link) },
            read: { handleReadReply(to: $0, on: link, $1) })
    }

    private func handleWriteReply(
        _ reply: WriteCoordinator.Reply, to id: UInt64, on link: NodeLink
    ) {
        guard let fanOut = fanOuts[id], fanOut.isWrite, let index = fanOut.endRequest(on: link)
        else { return }
        if !fanOut.isAcknowledged {
            guard acceptReply(fanOut) else { return }
            switch reply {
            case .refused(.clockSkew): pauseClientTimestamps()
            case .superseded(let version): observe(version.clock.rawValue)
            default: break
            }
        }
        recordWriteReply(reply, of: fanOut, at: index)
    }

    /// Passes a replica's read reply to the state machine that counts the read's quorum.
    private func handleReadReply(
        to id: UInt64, on link: NodeLink, _ reply: (Bool) -> ReplicaReadReply?
    ) {
        guard let fanOut = fanOuts[id], !fanOut.isWrite,
            let index = fanOut.endRequest(on: link),
            acceptReply(fanOut)
        else { return }
        if let began = fanOut.startedAt { link.tailLatency.record(now - began) }
        guard let reply = reply(fanOut.wantsValue(of: index)) else { return fallBack(fanOut) }
        observe(reply.version.clock.rawValue)
        if let step = fanOut.read?.receive(reply, at: index) { proceed(fanOut, step) }
    }

    /// Returns whether a reply may count towards the quorum; otherwise reroutes the call to a
    /// coordinating owner. A reply from a newer epoch counts, because the owner would have rejected
    /// the request had the partition's owners changed (rule M1).
    private func acceptReply(_ fanOut: FanOutRequest) -> Bool {
        // A reply is this late only if the process was paused. Earlier acknowledgements may have
        // been lost since, and nodes assume that no operation stays open this long
        // (docs/design/replication.md).
        guard
            now <= fanOut.ownerDeadline || now <= fanOut.ownerDeadline + configuration.ownerTimeout
        else {
            fallBack(fanOut)
            return false
        }
        return true
    }

    /// Records that the connection to the owner at `index` was lost before it replied.
    func handleDisconnect(_ fanOut: FanOutRequest, at index: Int, wasTransmitted: Bool) {
        guard let step = fanOut.read?.disconnect(at: index) else {
            return recordWriteReply(wasTransmitted ? .lost : .unreachable, of: fanOut, at: index)
        }
        proceed(fanOut, step)
    }

    private func recordWriteReply(
        _ reply: WriteCoordinator.Reply, of fanOut: FanOutRequest, at index: Int
    ) {
        guard let version = fanOut.write?.version,
            let step = fanOut.write?.receive(reply, at: index)
        else { return }
        switch step {
        case .written(let acks):
            let receipt = WriteReceipt(version: version, acks: acks, owners: fanOut.links.count)
            guard let call = fanOut.call.take() else { return }
            return finish(call, .init(result: .success(.written(receipt))))
        case .mayUseNewVersion: fanOut.mayUseNewVersion = true
        case .wait: break
        }
        // Wait for the remaining replies, which show whether a failed write may have been applied.
        guard !fanOut.hasPendingReplies else { return }
        // All replicas have replied, but the write may still lack a quorum if some are recovering,
        // are in another epoch or have promised the key to a Paxos ballot. Retrying is left to a
        // node.
        if fanOut.isAcknowledged { reportMissedWrite(fanOut) } else { fallBack(fanOut) }
    }

    private func proceed(_ fanOut: FanOutRequest, _ step: LazyReadCoordinator.Step) {
        switch step {
        case .wait: break
        case .send(let requests): sendReads(requests, of: fanOut)
        case .finish(let entry):
            if let call = fanOut.call { finish(call, .init(result: .success(.entry(entry)))) }
        case .fallBack: fallBack(fanOut)
        }
    }

    /// Sends reads to owners that have not been contacted. A second request to the same owner means
    /// that it has a newer version and read repair is needed, so the call falls back to a node.
    func sendReads(_ requests: [ReadCoordinator.ReplicaRequest], of fanOut: FanOutRequest) {
        for request in requests {
            guard fanOut.sentCount < fanOut.links.count,
                fanOut.links[fanOut.sentCount].node == request.owner
            else { return fallBack(fanOut) }
            sendRead(of: fanOut, wantsValue: request.wantsValue)
        }
    }

    /// Handles replicas that did not reply in time. A read waits for a large reply, or tries one
    /// more replica if it can; otherwise the call is retried with a node as its coordinator.
    func handleOwnerTimeout(of fanOut: FanOutRequest) {
        fanOut.ownerDeadline = now + configuration.ownerTimeout
        fanOut.startedAt = nil
        if fanOut.isWrite || !fanOut.isReceiving {
            fanOut.markUnresponsive()
            guard let hedge = fanOut.read?.hedge() else { return fallBack(fanOut) }
            sendReads([hedge], of: fanOut)
        }
        wake(at: min(fanOut.deadline, fanOut.ownerDeadline))
    }

    /// Retries the call through a coordinating owner. A write that a read may already have seen
    /// keeps its version, so that it takes effect once. Any other write gets a new version above
    /// `timestampFloor`, so that the first attempt can never overwrite later writes.
    /// The call does not wait for a newer topology, since any node can coordinate any key.
    private func fallBack(_ fanOut: FanOutRequest) {
        guard let call = fanOut.call else { return }
        instruments?.retrying(call, reason: "needs-coordinator")
        retire(fanOut)
        if let write = fanOut.write?.coordinator, !write.isCertainlyAbsent {
            call.timestampFloor = write.version.clock
            if !fanOut.mayUseNewVersion { call.pinVersion(write.version) }
        }
        call.stage = .unrouted
        backlog.append(call)
    }
}
