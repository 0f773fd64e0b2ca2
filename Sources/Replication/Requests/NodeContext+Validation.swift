package import GrepvineDistCore

/// Checks that a write passes before it starts.
extension NodeContext {
    /// Whether a SET must first read the stored version, to choose a higher one: above level ONE,
    /// if this node is not an owner and an owner is unreachable. A SET may retry with a higher
    /// version only if no read can have seen its first attempt, and an unreachable owner cannot
    /// confirm that (rule W2).
    package func needsReadBeforeWrite(_ key: Key, _ level: Consistency) -> Bool {
        let partition = Partition(of: key)
        guard level != .one, !isOwner(of: partition), let topology else {
            return false
        }
        return !topology.owners(of: partition).allSatisfy { isReachable($0) }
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
        let written = writes.generalPath.awaitedBytes + writes.fastPath.bytes + replies.order.bytes
        return pending < limits.maxPendingOperations / 2 && read < limits.maxPendingBytes / 4
            && written < limits.maxPeerOutputBytes / 2
    }
}
