import GrepvineDataTypes
import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The owner that led an operation is lost or stands still, and nobody has heard what became of it.
/// The other owners know: each has got the answer with the record, or refuses the record from now
/// on. So such a node costs clients of other nodes no answer (C6, docs/decisions/0047).
struct Inquiry {
    /// The write that the operation was part of, as the first owner has named it that took it.
    var version: Version?
    var response: [UInt8] = []
    var replies: [NodeID: ReclaimReply] = [:]
    /// What only some owners had was brought to the others since.
    var hasRead = false
    /// The owners are asked again after that, and earlier answers say nothing of it.
    var id: UInt64
}

extension Operations {
    /// The connection to the leader broke, or it is silent.
    mutating func lose(_ number: UInt64, _ ground: inout Ground) {
        guard let lost = handed[number], lost.inquiry == nil else { return }
        // What changes nothing can be asked again.
        guard lost.operation.mayWrite, !lost.operation.isSettling,
            ground.configuration.plantedBug != .repeatedOperations
        else {
            return doAnew(number, &ground)
        }
        inquire(number, Inquiry(id: ground.nextID()), &ground)
    }

    private mutating func inquire(
        _ number: UInt64, _ inquiry: Inquiry, _ ground: inout Ground
    ) {
        handed[number]?.inquiry = inquiry
        inquiries[inquiry.id] = number
        ask(number, &ground)
    }

    /// Asks the owners that have said nothing yet. That includes the leader, so that it leaves the
    /// operation alone if it can; its answer does not count.
    mutating func ask(_ number: UInt64, _ ground: inout Ground) {
        guard let lost = handed[number], let inquiry = lost.inquiry else { return }
        let message = ReclaimMessage(
            number: number, stamp: lost.stamp, version: inquiry.version, key: lost.key)
        for owner in ground.topology?.owners(of: Partition(of: lost.key)) ?? []
        where inquiry.replies[owner] == nil {
            if owner == ground.id {
                handed[number]?.inquiry?.replies[owner] = ground.reclaim(message, for: ground.id)
            } else if !ground.send(message, inquiry.id, to: owner) {
                handed[number]?.inquiry?.replies[owner] = .unknown
            }
        }
        decide(number, &ground)
    }

    mutating func onReclaimReply(
        _ reply: ReclaimReply, of id: UInt64, from owner: NodeID, _ ground: inout Ground
    ) {
        guard let number = inquiries[id] else { return }
        handed[number]?.inquiry?.replies[owner] = reply
        decide(number, &ground)
    }

    /// An owner that was asked cannot answer any more.
    mutating func failInquiries(at owner: NodeID, _ ground: inout Ground) {
        for number in inquiries.values.sorted()
        where handed[number]?.inquiry?.replies[owner] == nil {
            handed[number]?.inquiry?.replies[owner] = .unknown
            decide(number, &ground)
        }
    }

    private mutating func decide(_ number: UInt64, _ ground: inout Ground) {
        guard let lost = handed[number], var inquiry = lost.inquiry else { return }
        let owners = ground.topology?.owners(of: Partition(of: lost.key)) ?? []
        let others = owners.filter { $0 != lost.leader }
        let replies = others.compactMap { inquiry.replies[$0] }
        var takers = 0
        for case .taken(let version, let response) in replies {
            // A leader that others were ahead of has written once more: the last one counts.
            if version > inquiry.version ?? .zero {
                (inquiry.version, inquiry.response, takers) = (version, [], 0)
            }
            guard version == inquiry.version else { continue }
            takers += 1
            if !response.isEmpty { inquiry.response = response }
        }
        if takers >= Consistency.quorum.required(of: owners.count) {
            return conclude(number, inquiry.response, &ground)
        }
        // The leader's own store takes the record only after another one has.
        if !others.isEmpty, replies.filter({ $0 == .refused }).count == others.count {
            return doAnew(number, &ground)
        }
        guard replies.count == others.count else { return }
        guard inquiry.version != nil, !inquiry.hasRead else { return giveUp(number, &ground) }
        // A read brings to a majority what only some have, or finds what was written over it.
        inquiry.hasRead = true
        handed[number]?.inquiry = inquiry
        ground.read(lost.key, under: nil, for: .reclaimed(number), until: lost.deadline)
    }

    /// The read has ended: now a majority of the owners can tell.
    mutating func hasReadReclaimed(
        _ number: UInt64, _ outcome: ReadCoordinator.Outcome, _ ground: inout Ground
    ) {
        guard var inquiry = handed[number]?.inquiry else { return }
        if case .failed = outcome { return giveUp(number, &ground) }
        inquiries[inquiry.id] = nil
        inquiry.replies = [:]
        inquiry.id = ground.nextID()
        inquire(number, inquiry, &ground)
    }

    /// Gives the client the reply of a reclaimed operation that has taken effect.
    private mutating func conclude(
        _ number: UInt64, _ response: [UInt8], _ ground: inout Ground
    ) {
        guard let response = response.withUnsafeBytes({ try? Response(decoding: $0) }) else {
            return giveUp(number, &ground)
        }
        guard let lost = take(number) else { return }
        ground.metrics.operationsReclaimed += 1
        answer(lost.asker, response, &ground)
    }

    /// Retries a reclaimed operation that has not taken effect and never will.
    mutating func doAnew(_ number: UInt64, _ ground: inout Ground) {
        guard let lost = take(number) else { return }
        guard lost.deadline > ground.now.instant else {
            return answer(lost.asker, .failure(Self.operationTooLate), &ground)
        }
        ground.metrics.operationsReclaimed += 1
        operate(lost.operation, on: lost.key, lost.asker, until: lost.deadline, &ground)
    }

    private mutating func giveUp(_ number: UInt64, _ ground: inout Ground) {
        guard let lost = take(number) else { return }
        let text = "\(ground.name(of: lost.leader)), which did it, does not answer"
        answer(lost.asker, .failure(Self.perhaps(.unavailable, text)), &ground)
    }

    /// Nobody waits for the leader or for other owners any more.
    mutating func take(_ number: UInt64) -> HandedOperation? {
        guard let lost = handed.removeValue(forKey: number) else { return nil }
        if let id = lost.inquiry?.id { inquiries[id] = nil }
        return lost
    }

    static func perhaps(_ code: Failure.Code, _ reason: String) -> Failure {
        Failure(code, "\(reason); the operation may have counted", isDefinite: false)
    }
}

/// This node as one of the owners that are asked.
extension Ground {
    mutating func reclaim(_ message: ReclaimMessage, for peer: NodeID) -> ReclaimReply {
        let id = HandedID(node: peer, number: message.number)
        let partition = Partition(of: message.key)
        guard isOwner(of: partition), isInSync(partition) else { return .unknown }
        keptAnswers.revoke(id, now: now.instant)
        let kept = keptAnswers.answer(to: id)
        guard let version = max(kept?.version ?? .zero, message.version ?? .zero).ifAny else {
            return keptAnswers.isComplete(after: message.stamp) ? .refused : .unknown
        }
        guard let isTaken = hasTaken(version, on: message.key, partition) else { return .unknown }
        guard isTaken else { return .refused }
        return .taken(version, response: version == kept?.version ? kept?.response ?? [] : [])
    }

    /// Whether this node stores the version or has stored it; nil when it has forgotten.
    func hasTaken(_ version: Version, on key: Key, _ partition: Partition) -> Bool? {
        let stored = key.bytes.withUnsafeBytes { bytes in
            store.find(bytes, store.hash(of: bytes, partition: partition))?.version
        }
        return stored == version ? true : store.held(version)
    }

    /// Keeps what a leader sends with a record that operations of other nodes have made. When one
    /// of them is done anew meanwhile, a record that never was here is refused with this answer.
    mutating func keepAnswers(
        _ answers: UnsafeRawBufferPointer, of record: RecordView
    ) -> WriteCoordinator.Reply? {
        guard !answers.isEmpty else { return nil }
        if keptAnswers.haveRevoked(oneOf: answers),
            store.find(record.key, store.hash(of: record))?.version ?? .zero < record.version
        {
            switch store.held(record.version) {
            case true?: break
            case false?: return .refused(.conflict)
            case nil: return .forgotten(record.version.changed(salt: 0))
            }
        }
        keptAnswers.keep(answers, of: record.version, now: now.instant)
        return nil
    }
}

extension Version {
    fileprivate var ifAny: Version? { self == .zero ? nil : self }
}
