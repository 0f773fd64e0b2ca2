/// The calls of a run. They must be strictly serializable: some order of them that respects real
/// time gives the same replies on one server. The search is that of Wing and Gong (1993), with
/// Lowe's cache of visited states.
struct KeyHistory {
    struct Call {
        let operation: KeyOperation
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
        var values = [ModelValue(), ModelValue()]
    }

    var calls: [Call] = []

    var isSerializable: Bool {
        var visited: Set<State> = []
        return search(from: State(isApplied: calls.map { _ in false }), &visited)
    }

    private func search(from state: State, _ visited: inout Set<State>) -> Bool {
        let remaining = calls.indices.filter { !state.isApplied[$0] }
        guard let firstEnd = remaining.lazy.map({ calls[$0] }).filter(\.isCertain).map(\.end).min()
        else { return true }
        guard visited.insert(state).inserted else { return false }
        for index in remaining where calls[index].start <= firstEnd {
            let call = calls[index]
            guard isNext(call, in: state) else { continue }
            for endsEarly in call.operation.kind == .pipeline ? [false, true] : [false] {
                var next = state
                let reply = call.operation.apply(
                    call.number, watched: call.watched, endsEarly: endsEarly, to: &next.values)
                guard reply != nil, call.reply == nil || call.reply == reply else { continue }
                next.isApplied[index] = true
                if search(from: next, &visited) { return true }
                // A read that fits now gains nothing from coming later.
                if call.operation.kind == .get { return false }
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
