package import GrepvineDistCore
package import GrepvineGossip

/// A gossip datagram that the runtime has authenticated and decrypted.
package struct DecryptedDatagram: Hashable, Sendable {
    package var body: ArraySlice<UInt8>
    package var nonce: GossipNonce
    /// Size of the encrypted datagram in bytes.
    package var size: Int

    package init(body: ArraySlice<UInt8>, nonce: GossipNonce, size: Int) {
        self.body = body
        self.nonce = nonce
        self.size = size
    }
}

/// Describes an encrypted gossip datagram that the runtime could not decrypt.
package struct DecryptionFailure: Hashable, Sendable {
    package enum Reason: Hashable, Sendable {
        case malformed
        case otherCluster(String)
        case unknownKey(KeyID)
        /// Authentication failed: the datagram was corrupted in transit or created without the key.
        case forged(KeyID)
    }

    package var reason: Reason
    package var size: Int

    package init(_ reason: Reason, size: Int) {
        self.reason = reason
        self.size = size
    }
}

/// The reason why a datagram failed the encryption and replay checks (rule S6).
package enum DatagramRejection: String, CaseIterable, Sendable {
    case unencrypted = "unencrypted"
    case noKeys = "no-keys"
    case unknownKey = "unknown-key"
    case forged
    case replayed
    case previousBoot = "previous-boot"
    case otherCluster = "other-cluster"
    case malformed
}

/// Applies the encryption policy and replay protection to incoming gossip, and counts rejected
/// datagrams.
package struct GossipFilter: Sendable {
    let encryption: GossipEncryption
    package private(set) var decrypted: UInt64 = 0
    /// Number of notices received from peers that reject this node's datagrams.
    package private(set) var notices: UInt64 = 0
    private var rejectionCounts = [UInt64](repeating: 0, count: DatagramRejection.allCases.count)
    private var replay: ReplayGuard
    private var limiter = LogLimiter<LogKey>()
    /// Rate limit for logging rejections by the membership protocol, so that a sender cannot flood
    /// the log.
    var rejectionLogLimiter = LogLimiter<GossipRejection>()

    private struct LogKey: Hashable {
        let reason: String
        let address: Address
    }

    package init(_ encryption: GossipEncryption, senders: Int) {
        self.encryption = encryption
        replay = ReplayGuard(capacity: senders)
    }

    package func count(of rejection: DatagramRejection) -> UInt64 {
        zip(DatagramRejection.allCases, rejectionCounts).first { $0.0 == rejection }?.1 ?? 0
    }

    /// Number of senders whose nonces are tracked for replay protection.
    package var senders: Int { replay.count }

    /// Runs the replay check on a decrypted datagram. Returns the reason for rejecting it, or nil
    /// to accept it.
    ///
    /// From a previous boot of the sender, only a request for the member list is accepted. A node
    /// whose clock was set back learns from the reply that it must raise its boot epoch (rule S1),
    /// and an attacker who replays the request only gets an encrypted reply.
    ///
    /// A boot epoch above `maxBootEpoch` comes from a sender whose clock is days ahead, and is not
    /// recorded. The sender will switch to a lower epoch, which must not be mistaken for a previous
    /// boot.
    mutating func admit(
        _ datagram: GossipDatagram, _ nonce: GossipNonce, maxBootEpoch: UInt64
    ) -> DatagramRejection? {
        let isPlausible = datagram.sender.bootEpoch <= maxBootEpoch
        switch isPlausible ? replay.admit(datagram.sender, nonce) : .fresh {
        case .fresh: break
        case .replayed: return .replayed
        case .previousBoot:
            guard case .pull = datagram.message else { return .previousBoot }
        }
        decrypted += 1
        return nil
    }

    /// Counts a rejection. Returns the number of suppressed log lines if this one should be logged,
    /// otherwise nil.
    mutating func record(_ rejection: DatagramRejection, from address: Address, now: Instant)
        -> Int?
    {
        for (index, known) in DatagramRejection.allCases.enumerated() where known == rejection {
            rejectionCounts[index] += 1
        }
        return limiter.admit(LogKey(reason: rejection.rawValue, address: address), now: now)
    }

    mutating func record(_ notice: RejectionNotice, from address: Address, now: Instant) -> Int? {
        notices += 1
        return limiter.admit(LogKey(reason: "\(notice.reason)", address: address), now: now)
    }
}
