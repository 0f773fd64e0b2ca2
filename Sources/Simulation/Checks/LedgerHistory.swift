/// Programs on several keys, judged by what they wrote and read: each transfer appends its number
/// to two of three lists, and a look reads all of them at once. There must be one order of all
/// programs that explains every look, in which each transfer is whole and takes effect once, and
/// which agrees with real time.
package struct LedgerHistory {
    package static let lists = 3

    private struct Transfer {
        let lists: [Int]
        let began: Int
        var ended: Int?
        var isDenied = false
    }

    private struct Look {
        let began: Int
        let ended: Int
        let found: [[Int]]
    }

    private var transfers: [Transfer] = []
    private var looks: [Look] = []
    private var openLooks: [Int: Int] = [:]
    /// Counts beginnings and ends.
    private var moment = 0

    package init() {}

    package var transferred: Int { transfers.count { $0.ended != nil } }
    package var looked: Int { looks.count }

    /// The number that it is to append.
    package mutating func beginTransfer(to lists: [Int]) -> Int {
        moment += 1
        transfers.append(Transfer(lists: lists, began: moment))
        return transfers.count - 1
    }

    /// Records that a transfer has taken effect, or has not and never will. An indefinite transfer
    /// may go either way.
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

    /// Everything that no order explains. The last look must have come after all transfers.
    package func violations() -> [String] {
        guard let last = looks.last else { return ["nobody has read the ledger"] }
        var wrong: [String] = []
        for (list, entries) in last.found.enumerated() {
            if Set(entries).count < entries.count { wrong.append("list \(list) has one twice") }
            for look in looks where !entries.starts(with: look.found[list]) {
                wrong.append("a look found \(look.found[list]) in list \(list), then \(entries)")
            }
        }
        for look in looks { wrong += violations(of: look) }
        guard wrong.isEmpty else { return wrong }
        return isOrdered(last.found) ? [] : ["no order of the transfers explains \(last.found)"]
    }

    private func violations(of look: Look) -> [String] {
        var wrong: [String] = []
        let found = look.found.map { Set($0) }
        for (number, transfer) in transfers.enumerated() {
            let places = (0..<Self.lists).filter { found[$0].contains(number) }
            let name = "transfer \(number) to \(transfer.lists)"
            if !places.isEmpty, places != transfer.lists { wrong.append("\(name) is in \(places)") }
            if places.isEmpty, let ended = transfer.ended, ended < look.began {
                wrong.append("\(name) is missing")
            }
            if !places.isEmpty, transfer.isDenied { wrong.append("\(name) was denied") }
            if !places.isEmpty, transfer.began > look.ended {
                wrong.append("\(name) was seen before it began")
            }
        }
        return wrong
    }

    /// Whether some order agrees with all lists and with real time.
    private func isOrdered(_ lists: [[Int]]) -> Bool {
        var before: [Int: Set<Int>] = [:]
        for entries in lists {
            for (earlier, later) in zip(entries, entries.dropFirst()) {
                before[later, default: []].insert(earlier)
            }
        }
        var left = Set(lists.joined())
        while !left.isEmpty {
            // What nothing precedes: nothing that is left in a list, and nothing that had ended.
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

/// Who held one lease, and which fencing tokens they got. Tokens only grow: whoever asks after
/// somebody has got one gets a higher one. And nobody gets the lease while another one has it.
package struct LeaseHistory {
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

    /// - Parameters: in nanoseconds; `skew` is how far clocks may be from the true time.
    package init(lifetime: Int64, skew: Int64) {
        self.lifetime = lifetime
        self.skew = skew
    }

    package var count: Int { holdings.count }

    /// The highest token that anybody has got so far: to be given back with the answer.
    package var floor: UInt64 { highest }

    /// Somebody got the lease; the number is for `release`.
    package mutating func acquired(
        _ token: UInt64, above floor: UInt64, from began: Int64, to ended: Int64
    ) -> Int {
        if token <= floor { violations.append("token \(token) came after \(floor)") }
        if !tokens.insert(token).inserted { violations.append("token \(token) came twice") }
        for other in holdings
        where other.ended < began && other.released ?? .max > ended
            && other.began + lifetime - skew > ended
        {
            violations.append("two had the lease at \(ended)")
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
