/// Linearizability checker for the history of one key. Some total order of the calls must explain
/// every reply, with each call taking effect between its invocation and its completion and each
/// write applied at most once. The check uses values and not versions, because a write that is
/// wrongly applied twice gets a new version.
///
/// The search processes the calls in time order and tracks every possible state of the key
/// (just-in-time linearization, Lowe 2017).
package struct LinearizabilityChecker {
    /// An operation on the register. Values are identified by the number of the call that wrote
    /// them.
    package enum Effect: Hashable, Sendable {
        /// A read, with the number of the call that wrote the value, or nil if it found none.
        case read(Int?)
        /// A write, with its own call number, or nil for a delete.
        case write(Int?)
        /// An atomic read and write (GETSET). `found` is the number of the call whose value it
        /// read, and the second value is its own call number.
        case exchange(found: Int?, Int)
    }

    /// An operation with its invocation and completion times.
    private struct Call {
        var effect: Effect?
        let began: Int
        /// The completion time; nil while the outcome is unknown.
        var ended: Int?
        /// The preceding call on the same connection.
        let after: Int?
    }

    private var calls: [Int: Call] = [:]

    package init() {}

    /// Records the invocation of a call. `effect` is nil for a read, and the time is a counter of
    /// all invocations and completions.
    package mutating func begin(_ call: Int, _ effect: Effect?, at time: Int, after: Int?) {
        calls[call] = Call(effect: effect, began: time, after: after)
    }

    package mutating func end(_ call: Int, _ effect: Effect, at time: Int) {
        calls[call]?.effect = effect
        calls[call]?.ended = time
    }

    /// Removes a call that definitely failed.
    package mutating func forget(_ call: Int) { calls[call] = nil }

    /// Returns the first call that cannot be linearized, or nil if the history is linearizable.
    package func firstNonlinearizableCall() -> Int? {
        var search = LinearizationSearch()
        for (time, call, isEnd) in events(&search) {
            if isEnd {
                guard search.end(call, at: time) else { return call }
            } else {
                search.begin(call)
            }
        }
        return nil
    }

    /// Describes the last 20 calls invoked before this call completed, oldest first, for a failure
    /// report.
    package func describeCalls(until number: Int) -> [String] {
        guard let end = calls[number]?.ended else { return [] }
        let earlier = calls.filter { $0.value.began < end }
            .sorted { $0.value.began < $1.value.began }
        return earlier.suffix(20).map { number, call in
            let effect = call.effect.map { "\($0)" } ?? "read, no reply"
            let ended = call.ended.map { "\($0)" } ?? "?"
            return "call \(number) from \(call.began) to \(ended): \(effect)"
        }
    }

    /// Returns the last completed call that precedes `call` on its connection. Calls with unknown
    /// outcomes are skipped, because they may take effect later.
    private func lastCompleted(before call: Call) -> Int? {
        var earlier = call.after
        while let number = earlier, calls[number]?.ended == nil { earlier = calls[number]?.after }
        return earlier
    }

    /// Returns all invocations and completions in time order. A write with an unknown outcome is
    /// included only if its value was read, and then completes before that read. A delete with an
    /// unknown outcome may take effect at any time after its invocation.
    private func events(_ search: inout LinearizationSearch) -> [(
        moment: Int, call: Int, isEnd: Bool
    )] {
        var firstReads: [Int: Int] = [:]
        for case let call in calls.values {
            guard let value = call.effect?.found, let ended = call.ended else { continue }
            firstReads[value] = min(firstReads[value] ?? .max, ended)
        }
        var events: [(moment: Int, call: Int, isEnd: Bool)] = []
        for (number, call) in calls {
            guard let effect = call.effect else { continue }
            var ended = call.ended
            if ended == nil {
                guard case .write(let value) = effect else { continue }
                guard value != nil else {
                    search.indeterminateDeletes.append(call.began)
                    continue
                }
                // Treat a write with an unknown outcome as completing just before the first read of
                // its value completes. Event times are two apart, so `read - 1` collides with no
                // other event.
                guard let read = firstReads[number] else { continue }
                ended = read - 1
            }
            guard let ended else { continue }
            search.calls[number] = LinearizationSearch.CompletedCall(
                effect: effect, after: lastCompleted(before: call))
            events.append((call.began, number, false))
            events.append((ended, number, true))
        }
        search.indeterminateDeletes.sort()
        return events.sorted { left, right in
            (left.moment, left.isEnd ? 1 : 0, left.call)
                < (right.moment, right.isEnd ? 1 : 0, right.call)
        }
    }
}

/// The set of states that the register can be in after the events processed so far.
private struct LinearizationSearch {
    /// A call that the linearization must include.
    struct CompletedCall {
        let effect: LinearizabilityChecker.Effect
        let after: Int?
    }

    /// One possible state in the search: the register's value, and which of the calls in flight
    /// have already taken effect.
    struct State: Hashable {
        var value: Int?
        /// Bit mask of the pending calls that have taken effect.
        var linearized: UInt64 = 0
    }

    var calls: [Int: CompletedCall] = [:]
    /// Invocation times of the deletes whose outcome is unknown.
    var indeterminateDeletes: [Int] = []
    /// The register's possible states, each with the fewest deletes of unknown outcome that must
    /// have taken effect to reach it.
    private var states: [State: Int] = [State(): 0]
    private var pending: [Int?] = []

    mutating func begin(_ call: Int) {
        if let free = pending.firstIndex(of: nil) {
            pending[free] = call
        } else {
            pending.append(call)
        }
        precondition(pending.count <= 64, "more than 64 concurrent calls on one key")
    }

    /// Processes the completion of a call. Returns false if the call cannot be linearized from any
    /// state.
    mutating func end(_ call: Int, at time: Int) -> Bool {
        guard let slot = pending.firstIndex(of: call) else { return true }
        let bit = UInt64(1) << UInt64(slot)
        let available = indeterminateDeletes.count { $0 <= time }
        var reached: [State: Int] = [:]
        var seen = states
        var frontier = Array(states)
        while let (state, used) = frontier.popLast() {
            guard seen[state] == used else { continue }
            if state.linearized & bit != 0 {
                var next = state
                next.linearized &= ~bit
                reached[next] = min(reached[next] ?? .max, used)
                continue
            }
            for (next, used) in successors(of: state, used, available)
            where used < seen[next] ?? .max {
                seen[next] = used
                frontier.append((next, used))
            }
        }
        pending[slot] = nil
        states = reached
        return !reached.isEmpty
    }

    private func successors(
        of state: State, _ used: Int, _ available: Int
    ) -> [(State, Int)] {
        var next: [(State, Int)] = []
        if state.value != nil, used < available {
            next.append((State(value: nil, linearized: state.linearized), used + 1))
        }
        for (slot, call) in pending.enumerated() {
            let bit = UInt64(1) << UInt64(slot)
            guard let call, state.linearized & bit == 0, let known = calls[call],
                !isPending(known.after, in: state)
            else { continue }
            switch known.effect {
            case .read(let found) where found != state.value: continue
            case .exchange(let found, _) where found != state.value: continue
            case .read(let value), .write(let value):
                next.append((State(value: value, linearized: state.linearized | bit), used))
            case .exchange(_, let value):
                next.append((State(value: value, linearized: state.linearized | bit), used))
            }
        }
        return next
    }

    /// Returns whether `call` has been invoked but has not yet taken effect in `state`.
    private func isPending(_ call: Int?, in state: State) -> Bool {
        guard let call, let slot = pending.firstIndex(of: call) else { return false }
        return state.linearized & UInt64(1) << UInt64(slot) == 0
    }
}

extension LinearizabilityChecker.Effect {
    /// The number of the call whose value this operation read.
    fileprivate var found: Int? {
        switch self {
        case .read(let value), .exchange(let value, _): value
        case .write: nil
        }
    }
}
