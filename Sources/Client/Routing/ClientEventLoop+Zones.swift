import GrepvineDistCore

/// Routing by the client's zone (docs/design/replication.md).
extension ClientEventLoop {
    /// Turns LOCAL_QUORUM into QUORUM if the client's zone has no local quorum for the key. An
    /// owner elsewhere would otherwise count the replicas of its own zone.
    func resolveLocalQuorum(of call: PendingCall) {
        guard let zone = configuration.zone, call.request.consistency == .localQuorum,
            let topology, case .owner(let partition) = call.target,
            topology.localQuorum(of: partition, in: zone) == nil
        else { return }
        call.setLevel(.quorum)
    }

    /// Whether only an owner in the client's zone may coordinate the call.
    func isConfinedToZone(_ call: PendingCall) -> Bool {
        configuration.zone != nil && call.request.consistency == .localQuorum
    }

    /// The owners that may coordinate a call, best first, as indexes into `memberLinks`. Atomic
    /// commands keep the topology's order, because the first owner proposes them.
    func coordinators(among owners: ArraySlice<UInt16>, for call: PendingCall) -> ArraySlice<UInt16>
    {
        guard configuration.zone != nil || configuration.inProcessNode != nil else { return owners }
        if case .atomic = call.request { return owners }
        let local = owners.filter { memberLinks[Int($0)].isInOwnZone }
        var order = isConfinedToZone(call) ? local : local + owners.filter { !local.contains($0) }
        if let own = order.firstIndex(where: { memberLinks[Int($0)].isInProcess }) {
            order.insert(order.remove(at: own), at: 0)
        }
        return order[...]
    }
}

extension Request {
    /// The consistency level that the request names, if any.
    var consistency: Consistency? {
        switch self {
        case .get(_, let level, _), .set(_, _, _, _, let level, _), .delete(_, let level, _),
            .expire(_, _, let level):
            level
        default: nil
        }
    }
}
