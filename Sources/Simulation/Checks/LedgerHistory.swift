/// Checks multi-key transactions for strict serializability, like Jepsen's list-append test. A
/// transfer appends its number to two of three lists, and a read returns all three lists in one
/// transaction. Some total order that agrees with real time must explain every read, with each
/// transfer applied atomically and at most once.
package struct LedgerHistory {
    package static let lists = 3

    /// A transaction that appends its number to several lists.
    private struct Transfer {
        let lists: [Int]
        let began: Int
        var ended: Int?
        var isDenied = false
    }

    /// A completed transaction that read all lists.
    private struct Look {
        let began: Int
        let ended: Int
        let found: [[Int]]
    }

    private var transfers: [Transfer] = []
    private var looks: [Look] = []
    private var openLooks: [Int: Int] = [:]
    /// Logical time, advanced by every invocation and completion.
    private var moment = 0

    package init() {}

    package var transferred: Int { transfers.count { $0.ended != nil } }
    package var looked: Int { looks.count }

    /// Records the invocation of a transfer and returns the number that it must append.
    package mutating func beginTransfer(to lists: [Int]) -> Int {
        moment += 1
        transfers.append(Transfer(lists: lists, began: moment))
        return transfers.count - 1
    }

    /// Records that a transfer was applied or definitely failed. Do not call this for a transfer
    /// with an unknown outcome.
    package mutating func endTransfer(_ number: Int, hasHappened: Bool) {
        moment += 1
        if hasHappened {
            transfers[number].ended = moment
        } else {
            transfers[number].isDenied = true
        }
    }

    package mutating func beginLook() -> Int {
        moment += 1
        openLooks[moment] = moment
        return moment
    }

    package mutating func endLook(_ number: Int, found: [[Int]]) {
        moment += 1
        guard let began = openLooks.removeValue(forKey: number) else { return }
        looks.append(Look(began: began, ended: moment, found: found))
    }

    /// Returns the anomalies in the history. The last read must have started after all transfers.
    package func violations() -> [String] {
        guard let last = looks.last else { return ["no read of the lists completed"] }
        var wrong: [String] = []
        for (list, entries) in last.found.enumerated() {
            if Set(entries).count < entries.count { wrong.append("list \(list) has a duplicate entry") }
            for look in looks where !entries.starts(with: look.found[list]) {
                wrong.append("a read of list \(list) returned \(look.found[list]), which is not a"
                    + " prefix of \(entries)")
            }
        }
        for look in looks { wrong += violations(of: look) }
        guard wrong.isEmpty else { return wrong }
        return isOrdered(last.found) ? [] : ["no serial order of the transfers explains \(last.found)"]
    }

    private func violations(of look: Look) -> [String] {
        var wrong: [String] = []
        let found = look.found.map { Set($0) }
        for (number, transfer) in transfers.enumerated() {
            let places = (0..<Self.lists).filter { found[$0].contains(number) }
            let name = "transfer \(number) to \(transfer.lists)"
            if !places.isEmpty, places != transfer.lists { wrong.append("\(name) appears in lists \(places)") }
            if places.isEmpty, let ended = transfer.ended, ended < look.began {
                wrong.append("\(name) was acknowledged but is missing")
            }
            if !places.isEmpty, transfer.isDenied { wrong.append("\(name) failed but was applied") }
            if !places.isEmpty, transfer.began > look.ended {
                wrong.append("\(name) was read before it was invoked")
            }
        }
        return wrong
    }

    /// Returns whether a total order of the transfers agrees with all lists and with real time.
    private func isOrdered(_ lists: [[Int]]) -> Bool {
        var before: [Int: Set<Int>] = [:]
        for entries in lists {
            for (earlier, later) in zip(entries, entries.dropFirst()) {
                before[later, default: []].insert(earlier)
            }
        }
        var left = Set(lists.joined())
        while !left.isEmpty {
            // Topological sort: a transfer can be next if no remaining transfer precedes it in a
            // list or completed before it was invoked.
            let firstEnd = left.compactMap { transfers[$0].ended }.min() ?? .max
            let next = left.filter { number in
                transfers[number].began < firstEnd
                    && (before[number] ?? []).isDisjoint(with: left)
            }
            guard !next.isEmpty else { return false }
            left.subtract(next)
        }
        return true
    }
}

/// Checks the history of one lease for mutual exclusion and for increasing fencing tokens. A client
/// that requests the lease after a token was issued must get a higher token.
package struct LeaseHistory {
    /// One successful acquisition: when it was invoked, completed and released, in nanoseconds.
    private struct Holding {
        let began: Int64
        let ended: Int64
        var released: Int64?
    }

    private var holdings: [Holding] = []
    private var tokens: Set<UInt64> = []
    private var highest: UInt64 = 0
    private let lifetime: Int64
    private let skew: Int64
    package private(set) var violations: [String] = []

    /// Creates a history for a lease with this `lifetime`, where `skew` is the maximum clock error.
    /// Both are in nanoseconds.
    package init(lifetime: Int64, skew: Int64) {
        self.lifetime = lifetime
        self.skew = skew
    }

    package var count: Int { holdings.count }

    /// The highest token issued so far. Read it when requesting the lease and pass it to
    /// `acquired`.
    package var floor: UInt64 { highest }

    /// Records and checks a successful acquisition. Returns the number to pass to `release`.
    package mutating func acquired(
        _ token: UInt64, above floor: UInt64, from began: Int64, to ended: Int64
    ) -> Int {
        if token <= floor { violations.append("fencing token \(token) is not above the earlier token \(floor)") }
        if !tokens.insert(token).inserted { violations.append("fencing token \(token) was issued twice") }
        for other in holdings
        where other.ended < began && other.released ?? .max > ended
            && other.began + lifetime - skew > ended
        {
            violations.append("two clients held the lease at \(ended)")
        }
        highest = max(highest, token)
        holdings.append(Holding(began: began, ended: ended))
        return holdings.count - 1
    }

    /// Records that the holder is about to release the lease.
    package mutating func release(_ number: Int, at time: Int64) {
        holdings[number].released = time
    }
}
