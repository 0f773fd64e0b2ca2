package import GrepvineDataTypes
package import GrepvineDistCore

/// Checks that a write passes before it starts.
extension NodeContext {
    /// Whether a mutation runs as a Paxos round rather than as a plain write (rule W7).
    package func needsRound(_ mutation: Mutation, on key: Key) -> Bool {
        guard mutation.isBlind else { return true }
        let partition = Partition(of: key)
        guard !isSoleOwner, mutation.level != .one,
            localQuorum(of: partition, at: mutation.level) == nil
        else { return false }
        // With an owner down, only a coordinator that stores last can prove that a SET has lost.
        return mutation.change == .delete
            || !isOwner(of: partition) && unavailability(of: partition, at: .all) != nil
    }

    /// The failure of a request at QUORUM or ALL, if too few of the owners are reachable.
    func unavailability(of partition: Partition, at level: Consistency) -> QuorumFailure? {
        QuorumFailure.ifUnavailable(
            owners: topology?.owners(of: partition) ?? [], rule: quorumRule(of: partition),
            level: level, isLive: { isReachable($0) })
    }

    package mutating func validate(_ value: [UInt8], _ type: ContentType, _ id: RequestID) -> Bool {
        let failure =
            type.isInternal ? Self.reserved(type) : sizeFailure(ofValue: value.count)
        guard let failure else { return true }
        reply(.failure(failure), to: id)
        return false
    }

    /// Validates the version of a client's retry, and replies with a failure if it is invalid. The
    /// version must not be too far ahead of this node's clock, and the retry must not preserve the
    /// expiry.
    package mutating func validate(
        _ retrying: Version?, keepingExpiry: Bool, _ id: RequestID
    ) -> Bool {
        guard let retrying else { return true }
        if keepingExpiry {
            reply(.failure(Self.retryKeepsExpiry), to: id)
            return false
        }
        guard !clock.observe(retrying.clock, at: now.wall) else { return true }
        reply(.failure(Self.versionAhead(retrying)), to: id)
        return false
    }

    /// The failure for a retry under an earlier version that asks to keep the key's expiry. That
    /// expiry may have changed since the first attempt, and one version must always identify the
    /// same record (rule V2).
    private static let retryKeepsExpiry = Failure(
        .badRequest,
        "a retry under the same version cannot preserve the expiry: send a new write instead")

    private static func reserved(_ type: ContentType) -> Failure {
        Failure(.badRequest, "content type \(type.rawValue) is reserved; nothing was written")
    }

    private static func versionAhead(_ version: Version) -> Failure {
        Failure(
            .badRequest,
            "version \(version) is more than \(VersionClock.tolerance) ahead of this node's clock; "
                + "nothing was written")
    }

    /// Whether the pending requests leave room for more. The thresholds are below the hard limits
    /// on them and on a peer's outbox (rule W6), because a request grows as it progresses.
    package func hasCapacity(
        _ reads: borrowing ReadPath, _ writes: borrowing WritePath,
        _ atomicCommands: borrowing AtomicCommandCoordinator
    ) -> Bool {
        let pending = reads.count + writes.count + atomicCommands.count
        let read = reads.bytesHeld + replies.pendingBytes(hasEffects: !effects.isEmpty)
        let written =
            writes.generalPath.awaitedBytes + writes.fastPath.bytes + replies.order.bytes
            + atomicCommands.forwardedBytes
        return pending < limits.maxPendingOperations / 2 && read < limits.maxPendingBytes / 4
            && written < limits.maxPeerOutputBytes / 2
    }
}
