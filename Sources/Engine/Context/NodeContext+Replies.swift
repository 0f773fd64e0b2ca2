package import GrepvineDistCore

/// What clients are told.
extension NodeContext {
    mutating func reply(_ response: Response, to id: RequestID) {
        replies.add(response, to: id, in: &effects)
    }

    /// The runtime has nothing to carry out or to hand over.
    package var isSettled: Bool { effects.isEmpty && replies.plain.isEmpty }

    /// Why no key may have so many bytes; nil when it may.
    package func refusal(ofKey count: Int) -> Failure? {
        (1...Key.longest).contains(count) ? nil : Self.badKey(count)
    }

    package func refusal(ofValue count: Int) -> Failure? {
        count > configuration.limits.value ? tooLarge(count) : nil
    }

    package func tooLarge(_ count: Int) -> Failure {
        Failure(
            .tooLarge,
            "value is \(count) bytes, the limit is \(configuration.limits.value)"
                + " (max-value-size); nothing was written")
    }

    func tooManyPending(_ owners: [NodeID], _ level: Consistency) -> Shortfall {
        Shortfall(
            code: .overloaded, level: level, reached: 0, needed: level.needed(of: owners.count),
            owners: owners.count, missing: [], isDefinite: true)
    }

    static func badKey(_ count: Int) -> Failure {
        Failure(.badRequest, "key is \(count) bytes, it must have 1 to \(Key.longest)")
    }

    /// What a node stamps with a clock that nobody has confirmed could be refused by all others.
    /// While its clock is wrong it goes by the time of the others, and leaves writing to them.
    mutating func knowsTime(_ id: RequestID) -> Bool {
        if isSoleOwner { return true }
        if !time.isKnown {
            reply(.failure(Self.timeUnknown), to: id)
        } else if time.error.isWrongClock {
            reply(.failure(clockIsWrong), to: id)
        } else {
            return true
        }
        return false
    }

    private var clockIsWrong: Failure {
        let error = time.error
        return Failure(
            .clockSkew,
            "the wall clock of this node is \(Int(error.magnitude / .milliseconds(1))) ms"
                + " \(error > .zero ? "ahead of" : "behind") those of the other members; set it, or"
                + " ask another node; nothing was written")
    }

    static let timeUnknown = Failure(
        .notReady,
        "this node has just started and still asks the other members for the time;"
            + " nothing was written")
}
