import GrepvineDistCore
import GrepvineTransport
import Synchronization

/// The events of the client's event loop. None has a key, a value or the message of a failed
/// request, which can quote a key.
extension ClientInstruments {
    func connected(to address: Address, _ welcome: HandshakeWelcome) {
        connections.add(1, ordering: .relaxed)
        log(
            .info, "connected",
            [
                "address": "\(address)", "node": welcome.name,
                "protocol": "\(welcome.protocolVersion)",
            ])
    }

    /// Records that a link is about to be closed, for any reason.
    func closing(_ link: NodeLink) {
        guard link.state == .ready else { return }
        connections.subtract(1, ordering: .relaxed)
        log(.debug, "connection-closed", ["address": "\(link.address)"])
    }

    /// Records the failure of a connection or attempt, before the link is reset. A failure that
    /// repeats the previous one is logged at debug level.
    func failing(_ link: NodeLink, _ failure: Failure) {
        increment(.connectionFailures)
        // A node that rejects credentials may name them in its message.
        let isRejection = failure.code == .unauthenticated || failure.code == .unauthorized
        log(
            link.lastFailure?.code == failure.code ? .debug : .warning,
            link.state == .ready ? "connection-lost" : "connection-failed",
            [
                "address": "\(link.address)", "error": failure.code.rawValue,
                "reason": isRejection ? "the node rejected the credentials" : failure.message,
            ])
    }

    func avoiding(_ link: NodeLink) {
        log(.warning, "node-unresponsive", ["address": "\(link.address)"])
    }

    func adopted(_ topology: Topology) {
        log(
            .info, "topology-changed",
            [
                "cluster": topology.cluster, "epoch": "\(topology.epoch)",
                "members": "\(topology.members.count)",
            ])
    }

    func topologyRefreshFailed(_ code: Failure.Code) {
        log(.debug, "topology-refresh-failed", ["error": code.rawValue])
    }

    /// Records that a call is sent again, or passed to a coordinator after a fan-out.
    func retrying(_ call: PendingCall, reason: @autoclosure () -> String) {
        guard let operation = call.operation else { return }
        increment(.retries)
        log(.debug, "retrying", ["operation": operation.name.rawValue, "reason": reason()])
    }
}
