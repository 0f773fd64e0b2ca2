import GrepvineDistCore
import GrepvineTransport

/// Writes that reached their level, but perhaps not every owner: one that has them is told of those
/// that do not answer, and keeps a hint for them (H1).
extension Engine {
    /// Waits for the owners that have not answered, unless they have been silent before.
    func linger(_ fanOut: FanOut) {
        let isWorthWaiting = (0..<fanOut.asked).contains {
            fanOut.awaits($0) && !fanOut.links[$0].isSilent
        }
        guard isWorthWaiting else { return tellMissed(fanOut) }
        fanOut.due = now + configuration.ownerPatience
        wake(at: fanOut.due)
    }

    func tellMissed(_ fanOut: FanOut) {
        fanOut.noteSilence()
        forget(fanOut)
        guard let write = fanOut.write, !write.missing.isEmpty,
            let holder = fanOut.links.first(where: {
                $0.state == .ready && write.holders.contains($0.member)
            }), let connection = holder.connection
        else { return }
        for owner in write.missing {
            let body = MissedMessage(owner: owner, version: write.version, key: fanOut.key)
                .encoded()
            guard connection.output.count + body.count < connection.outputLimit else { return }
            connection.output.appendFrame(
                FrameHeader(kind: FrameKind.missed.rawValue, requestID: 0), body: body)
        }
        markDirty(holder)
    }
}
