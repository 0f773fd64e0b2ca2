import GrepvineDistCore
import GrepvineGossip

/// Datagrams on their way in: the seal is off already, or never was on.
extension GossipGuard {
    /// Whether gossip may read a datagram that came from the socket without being opened.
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
            // With keys the edge would have opened it.
            let why = "\(address) seals its gossip and this node has no key (--gossip-key-file)"
            refuse(.noKeys, why, answer: .hasNoKeys, to: bytes.count, from: address, &context)
        case .clear where encryption == .require,
            .heartbeat where encryption == .require:
            let why =
                "\(address) gossips in clear and this node requires encryption"
                + " (--gossip-encryption)"
            refuse(.inClear, why, answer: .wantsSealed, to: bytes.count, from: address, &context)
        default: return true
        }
        return false
    }

    /// What gossip may read of an opened datagram; nil when it is malformed or replayed.
    mutating func admit(
        _ opened: OpenedDatagram, from address: Address, _ context: inout NodeContext
    ) -> GossipDatagram? {
        guard let datagram = GossipDatagram(opened.body) else {
            refuse(
                .malformed, "undecodable sealed datagram from \(address)", from: address, &context)
            return nil
        }
        guard let refusal = admit(datagram, opened.nonce, latestBootEpoch: context.latestBootEpoch)
        else { return datagram }
        let what = refusal == .replayed ? "was heard before" : "is of an earlier life"
        let why = "a datagram of \(context.name(of: datagram.sender.id)) from \(address) \(what)"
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
            let why = "\(address) seals with key \(key), which this node does not hold"
            refuse(
                .unknownKey, why, answer: .unknownKey, to: unopened.size, from: address, &context)
        case .forged(let key):
            let why = "a datagram from \(address) under key \(key) is forged or damaged"
            refuse(.forged, why, from: address, &context)
        }
    }

    /// Counts and drops. Now and then it says so: here, and to the sender when `answer` tells what;
    /// that is never longer than what it answers (S6).
    private mutating func refuse(
        _ refusal: SealRefusal, _ why: String, answer: GossipNotice.Reason? = nil, to size: Int = 0,
        from address: Address, _ context: inout NodeContext
    ) {
        guard let silenced = note(refusal, from: address, now: context.now.instant)
        else {
            return
        }
        context.log(
            .warning, "gossip-turned-away",
            [
                "why": .text(refusal.rawValue), "reason": .text(why),
                "silenced": .count(silenced),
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
            case .wantsSealed: "\(address) takes sealed gossip only (--gossip-encryption)"
            case .hasNoKeys: "\(address) has no gossip key"
            case .unknownKey: "\(address) does not hold the key that this node seals with"
            case .otherCluster:
                "\(address) belongs to cluster \"\(notice.cluster)\", this node to"
                    + " \"\(context.configuration.cluster)\""
            }
        context.log(
            .warning, "gossip-not-heard", ["reason": .text(reason), "silenced": .count(silenced)])
    }

    /// Logs now and then what gossip itself has refused.
    mutating func log(_ refusal: Refusal, _ context: inout NodeContext) {
        guard refusals.admit(refusal, now: context.now.instant) != nil else { return }
        let isDuplicate = if case .duplicateID = refusal { true } else { false }
        context.log(
            isDuplicate ? .error : .warning, "gossip-refused",
            ["reason": .text(Self.words(refusal))])
    }

    private static func words(_ refusal: Refusal) -> String {
        switch refusal {
        case .wrongCluster(let mine, let theirs, let address):
            "this node belongs to cluster \"\(mine)\", \(address) belongs to \"\(theirs)\""
        case .duplicateID(let id, let address):
            "\(address) runs under the id of this node, \(id); give each node its own name or"
                + " data directory"
        case .otherFormat(let format, let address):
            "\(address) speaks gossip format \(format)"
        case .undecodable(let address): "undecodable datagram from \(address)"
        case .implausible(let id, let incarnation, let address):
            "\(address) claims incarnation \(incarnation) of \(id)"
        case .tableFull(let id, let address): "no room for \(id) at \(address)"
        }
    }
}
