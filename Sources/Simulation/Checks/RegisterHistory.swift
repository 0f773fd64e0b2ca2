import GrepvineEngine
import GrepvineScan

/// What clients read from and wrote to one key, judged by its values alone: there must be one order
/// of all calls that explains each answer, in which every call lies between its beginning and its
/// end and every write takes effect once at most. Versions play no part, because the second effect
/// of a write has a version of its own.
///
/// The search follows the calls in time and keeps every state that the key may be in (just-in-time
/// linearisation, Lowe 2017).
package struct RegisterHistory {
    package enum Effect: Hashable, Sendable {
        /// The number of the call that wrote the value; nil for no value.
        case read(Int?)
        /// The number of this call; nil for a delete.
        case write(Int?)
        /// An operation that wrote the number of this call where it found the other one.
        case exchange(found: Int?, Int)
    }

    private struct Call {
        var effect: Effect?
        let began: Int
        /// Nil while nobody knows whether it took effect, or will.
        var ended: Int?
        /// The call before it on the same connection.
        let after: Int?
    }

    private var calls: [Int: Call] = [:]

    package init() {}

    package var isEmpty: Bool { calls.isEmpty }

    /// - Parameters:
    ///   - effect: nil for a read.
    ///   - moment: counts all beginnings and ends.
    package mutating func begin(_ call: Int, _ effect: Effect?, at moment: Int, after: Int?) {
        calls[call] = Call(effect: effect, began: moment, after: after)
    }

    package mutating func end(_ call: Int, _ effect: Effect, at moment: Int) {
        calls[call]?.effect = effect
        calls[call]?.ended = moment
    }

    /// Forgets a call that had no effect and never will.
    package mutating func forget(_ call: Int) { calls[call] = nil }

    /// The first call that no order explains; nil when one explains all.
    package func firstUnexplained() -> Int? {
        var search = Search()
        for (moment, call, isEnd) in events(&search) {
            if isEnd {
                guard search.end(call, at: moment) else { return call }
            } else {
                search.begin(call, at: moment)
            }
        }
        return nil
    }

    /// What happened to the key before the end of this call, latest last: who reads of a failure
    /// begins here.
    package func story(until number: Int) -> [String] {
        guard let end = calls[number]?.ended else { return [] }
        let earlier = calls.filter { $0.value.began < end }
            .sorted { $0.value.began < $1.value.began }
        return earlier.suffix(20).map { number, call in
            let effect = call.effect.map { "\($0)" } ?? "read, no answer"
            let ended = call.ended.map { "\($0)" } ?? "?"
            return "call \(number) from \(call.began) to \(ended): \(effect)"
        }
    }

    /// The last call before this one on the same connection that ended in an answer: what nobody
    /// knows of may happen later.
    private func certain(before call: Call) -> Int? {
        var earlier = call.after
        while let number = earlier, calls[number]?.ended == nil { earlier = calls[number]?.after }
        return earlier
    }

    /// Beginnings and ends in their order. A write of which nobody knows counts only if it was
    /// read, and then it happened before that read ended; a delete of which nobody knows may have
    /// happened at any time.
    private func events(_ search: inout Search) -> [(moment: Int, call: Int, isEnd: Bool)] {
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
                    search.looseDeletes.append(call.began)
                    continue
                }
                // Just before the read, whose end is a moment of its own.
                guard let read = firstReads[number] else { continue }
                ended = read - 1
            }
            guard let ended else { continue }
            search.calls[number] = Search.Known(effect: effect, after: certain(before: call))
            events.append((call.began, number, false))
            events.append((ended, number, true))
        }
        search.looseDeletes.sort()
        return events.sorted { left, right in
            (left.moment, left.isEnd ? 1 : 0, left.call)
                < (right.moment, right.isEnd ? 1 : 0, right.call)
        }
    }
}

/// The states that the key may be in after the calls so far.
private struct Search {
    struct Known {
        let effect: RegisterHistory.Effect
        let after: Int?
    }

    struct State: Hashable {
        var value: Int?
        /// Which of the open calls have taken effect.
        var done: UInt64 = 0
    }

    var calls: [Int: Known] = [:]
    /// When deletes began of which nobody knows whether and when they took effect.
    var looseDeletes: [Int] = []
    /// Each with the fewest loose deletes that lead to it.
    private var states: [State: Int] = [State(): 0]
    private var open: [Int?] = []
    private var now = 0

    mutating func begin(_ call: Int, at moment: Int) {
        now = moment
        if let free = open.firstIndex(of: nil) {
            open[free] = call
        } else {
            open.append(call)
        }
        precondition(open.count <= 64, "more than 64 calls of one key at a time")
    }

    /// False when no state lets the call have happened by now.
    mutating func end(_ call: Int, at moment: Int) -> Bool {
        now = moment
        guard let place = open.firstIndex(of: call) else { return true }
        let bit = UInt64(1) << UInt64(place)
        let available = looseDeletes.count { $0 <= now }
        var reached: [State: Int] = [:]
        var seen = states
        var left = Array(states)
        while let (state, used) = left.popLast() {
            guard seen[state] == used else { continue }
            if state.done & bit != 0 {
                var next = state
                next.done &= ~bit
                reached[next] = min(reached[next] ?? .max, used)
                continue
            }
            for (next, used) in successors(of: state, used, available)
            where used < seen[next] ?? .max {
                seen[next] = used
                left.append((next, used))
            }
        }
        open[place] = nil
        states = reached
        return !reached.isEmpty
    }

    private func successors(
        of state: State, _ used: Int, _ available: Int
    ) -> [(State, Int)] {
        var next: [(State, Int)] = []
        if state.value != nil, used < available {
            next.append((State(value: nil, done: state.done), used + 1))
        }
        for (place, call) in open.enumerated() {
            let bit = UInt64(1) << UInt64(place)
            guard let call, state.done & bit == 0, let known = calls[call],
                !isOpen(known.after, in: state)
            else { continue }
            switch known.effect {
            case .read(let value) where value != state.value: continue
            case .read: next.append((State(value: state.value, done: state.done | bit), used))
            case .write(let value): next.append((State(value: value, done: state.done | bit), used))
            case .exchange(let found, _) where found != state.value: continue
            case .exchange(_, let value):
                next.append((State(value: value, done: state.done | bit), used))
            }
        }
        return next
    }

    /// The call before on the same connection has begun and not taken effect.
    private func isOpen(_ call: Int?, in state: State) -> Bool {
        guard let call, let place = open.firstIndex(of: call) else { return false }
        return state.done & UInt64(1) << UInt64(place) == 0
    }
}

extension RegisterHistory.Effect {
    /// The call whose value it found.
    fileprivate var found: Int? {
        switch self {
        case .read(let value), .exchange(let value, _): value
        case .write: nil
        }
    }
}
