import GrepvineDistCore

/// The calls of a run. They must be strictly serializable: some order of them that respects real
/// time gives the same replies on one server. The search is that of Wing and Gong (1993), with
/// Lowe's cache of visited states.
struct KeyHistory {
    struct Call {
        let operation: ClientOperation
        let number: Int
        /// The calls of a connection take effect in the order of their numbers.
        var session: Int?
        var watched: ModelValue?
        /// Positions in the order of the run's events. A call whose outcome is unknown has no end.
        let start: Int
        var end = Int.max
        /// Nil if the client did not get one.
        var reply: ModelReply?
        /// Whether the client was told that the call has taken effect or will.
        var isCertain = false
    }

    private struct State: Hashable {
        var isApplied: [Bool]
        /// How many more calls with an unknown outcome may be applied.
        var allowance: Int
        var values = [ModelValue(), ModelValue()]
    }

    var calls: [Call] = []

    /// Few of the calls with unknown outcomes have taken effect, so the search allows ever more.
    var isSerializable: Bool {
        let sightings = sightings
        let isApplied = calls.map { _ in false }
        return (0...calls.count { !$0.isCertain }).contains { allowance in
            var visited: Set<State> = []
            let start = State(isApplied: isApplied, allowance: allowance)
            return search(from: start, sightings, &visited)
        }
    }

    /// For each call, the values in replies that contain its letter. Nil if the call's outcome is
    /// known, or another call has the same letter.
    private var sightings: [[[UInt8]]?] {
        let values = calls.flatMap { ($0.reply?.values ?? []) + [$0.watched?.letters ?? []] }
        let letters = calls.filter { $0.operation.kind != .get }
            .map { ClientOperation.letter($0.number)[0] }
        return calls.map { call in
            let letter = ClientOperation.letter(call.number)[0]
            // The reply of a pop names its key.
            guard !call.isCertain, letters.count(where: { $0 == letter }) == 1,
                !ClientOperation.keys.contains(GrepvineKey([letter]))
            else { return nil }
            return values.filter { $0.contains(letter) }
        }
    }

    /// Searches for a valid order. Writes with unknown outcomes are interchangeable if no reply
    /// contains their letters. Any other such append must produce a prefix of a reply's value.
    private func search(from state: State, _ sightings: [[[UInt8]]?], _ visited: inout Set<State>)
        -> Bool
    {
        let remaining = calls.indices.filter { !state.isApplied[$0] }
        guard let firstEnd = remaining.lazy.map({ calls[$0] }).filter(\.isCertain).map(\.end).min()
        else { return true }
        guard visited.insert(state).inserted else { return false }
        var unseen: Set<ClientOperation> = []
        for index in remaining where calls[index].start <= firstEnd {
            let call = calls[index]
            guard call.isCertain || state.allowance > 0, isNext(call, in: state) else { continue }
            let kind = call.operation.kind
            let key = call.operation.key
            if sightings[index] == [], [.append, .set, .delete].contains(kind),
                !unseen.insert(ClientOperation(kind: kind, key: key, node: 0)).inserted
            {
                continue
            }
            for endsEarly in call.operation.kind == .pipeline ? [false, true] : [false] {
                var next = state
                let reply = call.operation.apply(
                    call.number, watched: call.watched, endsEarly: endsEarly, to: &next.values)
                guard reply != nil, call.reply == nil || call.reply == reply else { continue }
                if kind == .append, let seen = sightings[index]?.first,
                    !seen.starts(with: next.values[key].letters)
                {
                    continue
                }
                next.isApplied[index] = true
                if !call.isCertain { next.allowance -= 1 }
                if search(from: next, sightings, &visited) { return true }
                // A read that fits now gains nothing from coming later.
                if kind == .get { return false }
            }
        }
        return false
    }

    /// Whether the earlier calls of the connection that have succeeded are all applied.
    private func isNext(_ call: Call, in state: State) -> Bool {
        call.session == nil
            || !zip(calls, state.isApplied).contains { other, isApplied in
                other.session == call.session && other.number < call.number && other.reply != nil
                    && !isApplied
            }
    }
}

extension ModelReply {
    /// The strings and lists that the reply shows.
    fileprivate var values: [[UInt8]] {
        switch self {
        case .value(let value): [value.letters]
        case .redis(.bytes(let bytes)): [bytes]
        case .redis(.array(let replies)):
            replies.flatMap { Self.redis($0).values }
        default: []
        }
    }
}
