import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineTransport

/// The frames that may stay in the input while other connections are served.
extension RPCSession {
    /// Returns true for an uncompressed read frame, which can be deferred until its cold values are
    /// loaded.
    func canWaitForColdValues(for header: FrameHeader) -> Bool {
        let kind = FrameKind(rawValue: header.kind)
        return !header.flags.contains(.compressed) && state != .handshake
            && (kind == .read || kind == .readBatch && state == .client)
    }

    /// Returns whether a request that holds `size` bytes waits for the next `TimeSlice`.
    func mustYield(before request: Request?, size: Int, _ node: borrowing Node) -> Bool {
        guard !hasTurn, node.context.slice.isOver else { return false }
        guard case .atomic(let key, let command)? = request else {
            return size > TimeSlice.quickSize
        }
        return node.replica.mayBeSlow(command, on: key)
    }
}
