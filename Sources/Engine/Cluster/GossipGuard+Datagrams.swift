import GrepvineDistCore
import GrepvineGossip

/// Checks on incoming datagrams, after the runtime has decrypted those that it can.
extension GossipGuard {
    /// Whether a datagram that was not decrypted may be passed to the membership protocol.
    mutating func admits(_ bytes: [UInt8], from address: Address, _ context: inout NodeContext)
        -> Bool
    {
        switch GossipEnvelope.format(of: bytes[...]) {
        case .notice:
            if let notice = GossipNotice(bytes[...]) {
                hear(notice, from: address, &context)
            } else {
                refuse(.malformed, "", from: address, &context)
            }
        case .sealed:
            // If this node had a key, the runtime would have tried to decrypt the datagram.
            let why = "\(address) encrypts its gossip, but this node has no key (--gossip-key-file)"
            refuse(.noKeys, why, answer: .hasNoKeys, to: bytes.count, from: address, &context)
        case .clear where encryption == .require,
            .heartbeat where encryption == .require:
            let why =
                "\(address) sends unencrypted gossip, but this node requires encryption"
                    + " (--gossip-encryption)"
            refuse(.inClear, why, answer: .wantsSealed, to: bytes.count, from: address, &context)
        default: return true
        }
        return false
    }

    /// Decodes a decrypted datagram. Returns nil if it is malformed, replayed or from a previous
    /// boot of its sender.
    mutating func admit(
        _ opened: OpenedDatagram, from address: Address, _ context: inout NodeContext
    ) -> GossipDatagram? {
        guard let datagram = GossipDatagram(opened.body) else {
            refuse(
                .malformed, "malformed encrypted datagram from \(address)", from: address, &context)
            return nil
        }
        guard let refusal = admit(datagram, opened.nonce, latestBootEpoch: context.latestBootEpoch)
        else { return datagram }
        let what = refusal == .replayed ? "is a replay" : "predates that node's restart"
        let why = "datagram from \(context.name(of: datagram.sender.id)) at \(address) \(what)"
        refuse(refusal, why, from: address, &context)
        return nil
    }

    mutating func onUnopened(
        _ unopened: UnopenedDatagram, from address: Address, _ context: inout NodeContext
    ) {
        switch unopened.reason {
        case .malformed:
            refuse(.malformed, "malformed datagram from \(address)", from: address, &context)
        case .otherCluster(let theirs):
            let why =
                "this node belongs to cluster \"\(context.configuration.cluster)\", \(address)"
                + " belongs to \"\(theirs)\""
            refuse(
                .otherCluster, why, answer: .otherCluster, to: unopened.size, from: address,
                &context
            )
        case .unknownKey(let key):
            let why = "\(address) encrypts with key \(key), which is not in this node's keyring"
            refuse(
                .unknownKey, why, answer: .unknownKey, to: unopened.size, from: address, &context)
        case .forged(let key):
            let why = "datagram from \(address) failed authentication with key \(key) (forged"
                + " or corrupt)"
            refuse(.forged, why, from: address, &context)
        }
    }

    /// Counts a rejected datagram and, subject to a rate limit, logs it. If `reply` is given, the
    /// sender is also notified, unless the notice would be larger than the datagram; this prevents
    /// UDP amplification (S6).
    private mutating func refuse(
        _ refusal: SealRefusal, _ why: String, answer: GossipNotice.Reason? = nil, to size: Int = 0,
        from address: Address, _ context: inout NodeContext
    ) {
        guard let silenced = note(refusal, from: address, now: context.now.instant)
        else {
            return
        }
        context.log(
            .warning, "gossip-datagram-rejected",
            [
                "reason": .text(refusal.rawValue), "detail": .text(why),
                "suppressed": .count(silenced),
            ])
        guard let answer else { return }
        let notice = GossipNotice(cluster: context.configuration.cluster, reason: answer).encoded
        if notice.count <= size { context.effects.append(.datagram(notice, to: address)) }
    }

    private mutating func hear(
        _ notice: GossipNotice, from address: Address, _ context: inout NodeContext
    ) {
        guard let silenced = note(notice, from: address, now: context.now.instant) else {
            return
        }
        let reason =
            switch notice.reason {
            case .wantsSealed: "\(address) accepts only encrypted gossip (--gossip-encryption)"
            case .hasNoKeys: "\(address) has no gossip key"
            case .unknownKey: "\(address) does not have this node's primary gossip key"
            case .otherCluster:
                "\(address) belongs to cluster \"\(notice.cluster)\", this node to"
                    + " \"\(context.configuration.cluster)\""
            }
        context.log(
            .warning, "gossip-rejected-by-peer", ["reason": .text(reason), "suppressed": .count(silenced)])
    }

    /// Logs a rejection by the membership protocol, subject to a rate limit.
    mutating func log(_ refusal: Refusal, _ context: inout NodeContext) {
        guard refusals.admit(refusal, now: context.now.instant) != nil else { return }
        let isDuplicate = if case .duplicateID = refusal { true } else { false }
        context.log(
            isDuplicate ? .error : .warning, "gossip-rejected",
            ["reason": .text(Self.words(refusal))])
    }

    private static func words(_ refusal: Refusal) -> String {
        switch refusal {
        case .wrongCluster(let mine, let theirs, let address):
            "this node belongs to cluster \"\(mine)\", \(address) belongs to \"\(theirs)\""
        case .duplicateID(let id, let address):
            "\(address) uses this node's id \(id); give each node its own name or data directory"
        case .otherFormat(let format, let address):
            "\(address) uses unsupported gossip format \(format)"
        case .undecodable(let address): "malformed datagram from \(address)"
        case .implausible(let id, let incarnation, let address):
            "\(address) sent an implausible incarnation \(incarnation) for node \(id)"
        case .tableFull(let id, let address): "member table is full; cannot add node \(id) at \(address)"
        }
    }
}
