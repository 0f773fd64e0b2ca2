import GrepvineDistCore
import GrepvineTransport

/// Hinted handoff for client-coordinated writes. If a write reached its consistency level but not
/// every owner, the client asks an owner that has it to store hints for the others (rule H1).
extension ClientEventLoop {
    /// Waits for the owners that have not acknowledged the write, unless all of them are already
    /// known to be unresponsive.
    func awaitRemainingAcks(_ fanOut: FanOutRequest) {
        let isWorthWaiting = (0..<fanOut.sentCount).contains {
            fanOut.isPending($0) && !fanOut.links[$0].health.isUnresponsive
        }
        guard isWorthWaiting else { return reportMissedWrite(fanOut) }
        fanOut.ownerDeadline = now + configuration.ownerTimeout
        wake(at: fanOut.ownerDeadline)
    }

    /// Ends a write fan-out, and reports the owners that missed the write to one that has it.
    func reportMissedWrite(_ fanOut: FanOutRequest) {
        fanOut.markUnresponsive()
        removeFanOut(fanOut)
        guard fanOut.write?.isAcceptedByAll == false, let write = fanOut.write?.coordinator,
            !write.missing.isEmpty,
            let holder = fanOut.links.first(where: {
                $0.state == .ready && write.holders.contains($0.member)
            }), let connection = holder.connection
        else { return }
        for owner in write.missing {
            let body = MissedWriteMessage(owner: owner, version: write.version, key: fanOut.key)
                .encoded()
            guard connection.output.count + body.count < connection.outputLimit else { return }
            connection.output.appendFrame(
                FrameHeader(kind: FrameKind.missedWrite.rawValue, requestID: 0), body: body)
        }
        markDirty(holder)
    }
}
