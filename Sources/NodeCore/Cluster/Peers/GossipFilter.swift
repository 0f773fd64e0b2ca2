package import GrepvineDistCore
package import GrepvineGossip
import GrepvineTransport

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
    case otherRelease = "other-release"
    case malformed
}

/// Applies the encryption policy and replay protection to incoming gossip, and counts rejected
/// datagrams.
package struct GossipFilter: Sendable {
    private let encryption: NodeGossipEncryption
    /// Number of notices received from peers that reject this node's datagrams.
    package private(set) var notices: UInt64 = 0
    private var rejectionCounts: [DatagramRejection: UInt64] = [:]
    private var replay: ReplayGuard
    private var limiter = LogLimiter<LogKey>()
    /// Rate limit for logging rejections by the membership protocol, so that a sender cannot flood
    /// the log.
    private var rejectionLogLimiter = LogLimiter<GossipRejection>()

    private struct LogKey: Hashable {
        let reason: String
        let address: GrepvineAddress
    }

    package init(_ encryption: NodeGossipEncryption, senders: Int) {
        self.encryption = encryption
        replay = ReplayGuard(capacity: senders)
    }

    package func count(of rejection: DatagramRejection) -> UInt64 {
        rejectionCounts[rejection] ?? 0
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
        switch isPlausible ? replay.admit(datagram.sender, in: datagram.clusterID, nonce) : .fresh {
        case .fresh: break
        case .replayed: return .replayed
        case .previousBoot:
            guard case .pull = datagram.message else { return .previousBoot }
        }
        return nil
    }
}

/// Checks on incoming datagrams, after the runtime has decrypted those that it can.
extension GossipFilter {
    /// Whether a datagram that was not decrypted may be passed to the membership protocol.
    package mutating func admits(
        _ bytes: [UInt8], from address: GrepvineAddress, _ context: NodeContext
    )
        -> Bool
    {
        switch GossipDatagramFraming.format(of: bytes[...]) {
        case .notice:
            if let notice = RejectionNotice(bytes[...]) {
                handleNotice(notice, from: address, context)
            } else {
                reject(.malformed, "", from: address, context)
            }
        case .encrypted:
            // If this node had a key, the runtime would have tried to decrypt the datagram.
            let detail =
                "\(address) encrypts its gossip, but this node has no key (--gossip-key-file)"
            reject(.noKeys, detail, reply: .noKeys, to: bytes.count, from: address, context)
        case .plaintext where encryption == .require,
            .heartbeat where encryption == .require:
            let detail =
                "\(address) sends unencrypted gossip, but this node requires encryption"
                + " (--gossip-encryption)"
            reject(
                .unencrypted, detail, reply: .encryptionRequired, to: bytes.count, from: address,
                context)
        case nil where GossipDatagramFraming.isOfEarlierRelease(bytes[...]):
            let detail = "\(address) runs an earlier release: \(ProtocolVersion.upgradeAdvice)"
            reject(
                .otherRelease, detail, reply: .otherRelease, to: bytes.count, from: address, context
            )
        default: return true
        }
        return false
    }

    /// Decodes a decrypted datagram. Returns nil if it is malformed, replayed or from a previous
    /// boot of its sender.
    package mutating func admit(
        _ decrypted: DecryptedDatagram, from address: GrepvineAddress, _ context: NodeContext
    ) -> GossipDatagram? {
        guard let datagram = GossipDatagram(decrypted.body) else {
            reject(
                .malformed, "malformed encrypted datagram from \(address)", from: address, context)
            return nil
        }
        // A duplicate's epoch would make the datagrams of the real member look like a previous
        // boot.
        let incumbent =
            datagram.clusterID == context.gossip.clusterID
            ? context.gossip.incumbentBootEpoch(of: datagram.sender.id, now: context.now.instant)
            : nil
        let limit = incumbent ?? context.maxBootEpoch
        guard let rejection = admit(datagram, decrypted.nonce, maxBootEpoch: limit)
        else { return datagram }
        let problem = rejection == .replayed ? "is a replay" : "predates that node's restart"
        let detail =
            "datagram from \(context.name(of: datagram.sender.id)) at \(address) \(problem)"
        reject(rejection, detail, from: address, context)
        return nil
    }

    package mutating func handleDecryptionFailure(
        _ failure: DecryptionFailure, from address: GrepvineAddress, _ context: NodeContext
    ) {
        switch failure.reason {
        case .malformed:
            reject(.malformed, "malformed datagram from \(address)", from: address, context)
        case .otherCluster(let theirs):
            let detail =
                "this node belongs to cluster \"\(context.configuration.cluster)\", \(address)"
                + " belongs to \"\(theirs)\""
            reject(
                .otherCluster, detail, reply: .otherCluster, to: failure.size, from: address,
                context
            )
        case .unknownKey(let key):
            let detail = "\(address) encrypts with key \(key), which is not in this node's keyring"
            reject(
                .unknownKey, detail, reply: .unknownKey, to: failure.size, from: address, context)
        case .forged(let key):
            let detail =
                "datagram from \(address) failed authentication with key \(key) (forged"
                + " or corrupt)"
            reject(.forged, detail, from: address, context)
        }
    }

    /// Counts a rejected datagram and, subject to a rate limit, logs it. If `reply` is given, the
    /// sender is also notified, unless the notice would be larger than the datagram; this prevents
    /// UDP amplification (rule S6).
    private mutating func reject(
        _ rejection: DatagramRejection, _ detail: String, reply: RejectionNotice.Reason? = nil,
        to size: Int = 0,
        from address: GrepvineAddress, _ context: NodeContext
    ) {
        rejectionCounts[rejection, default: 0] += 1
        let key = LogKey(reason: rejection.rawValue, address: address)
        guard let suppressed = limiter.admit(key, now: context.now.instant) else { return }
        context.log(
            .warning, "gossip-datagram-rejected",
            [
                "reason": .text(rejection.rawValue), "detail": .text(detail),
                "suppressed": .count(suppressed),
            ])
        guard let reply else { return }
        let notice = RejectionNotice(cluster: context.configuration.cluster, reason: reply).encoded
        if notice.count <= size { context.perform(.datagram(notice, to: address)) }
    }

    private mutating func handleNotice(
        _ notice: RejectionNotice, from address: GrepvineAddress, _ context: NodeContext
    ) {
        notices += 1
        let key = LogKey(reason: "\(notice.reason)", address: address)
        guard let suppressed = limiter.admit(key, now: context.now.instant) else { return }
        let reason =
            switch notice.reason {
            case .encryptionRequired:
                "\(address) accepts only encrypted gossip (--gossip-encryption)"
            case .noKeys: "\(address) has no gossip key"
            case .unknownKey: "\(address) does not have this node's primary gossip key"
            case .otherRelease: "\(address) runs a later release: \(ProtocolVersion.upgradeAdvice)"
            case .otherCluster:
                "\(address) belongs to cluster \"\(notice.cluster)\", this node to"
                    + " \"\(context.configuration.cluster)\""
            }
        context.log(
            .warning, "gossip-rejected-by-peer",
            ["reason": .text(reason), "suppressed": .count(suppressed)])
    }

    /// Logs a rejection by the membership protocol, subject to a rate limit.
    package mutating func log(_ rejection: GossipRejection, _ context: NodeContext) {
        guard rejectionLogLimiter.admit(rejection, now: context.now.instant) != nil else { return }
        let isDuplicate = if case .duplicateID = rejection { true } else { false }
        context.log(
            isDuplicate ? .error : .warning, "gossip-rejected",
            ["reason": .text(Self.describe(rejection))])
    }

    private static func describe(_ rejection: GossipRejection) -> String {
        switch rejection {
        case .wrongCluster(let mine, let theirs, let address):
            "this node belongs to cluster \"\(mine)\", \(address) belongs to \"\(theirs)\""
        case .duplicateID(let id, let address):
            "\(address) uses this node's id \(id); give each node its own name or data directory"
        case .unsupportedFormat(let format, let address):
            "\(address) uses unsupported gossip format \(format)"
        case .undecodable(let address): "malformed datagram from \(address)"
        case .implausible(let id, let incarnation, let address):
            "\(address) sent an implausible incarnation \(incarnation) for node \(id)"
        case .tableFull(let id, let address):
            "member table is full; cannot add node \(id) at \(address)"
        }
    }
}
