/// Checks multi-key transactions for strict serializability, like Jepsen's list-append test. A
/// transfer appends its number to two of three lists, and a read returns all three lists in one
/// transaction. Some total order that agrees with real time must explain every read, with each
/// transfer applied atomically and at most once.
package struct ListAppendChecker {
    package static let listCount = 3

    /// A transaction that appends its number to several lists.
    private struct Transfer {
        let lists: [Int]
        let began: Int
        var ended: Int?
        var hasFailed = false
    }

    /// A completed transaction that read all lists.
    private struct Read {
        let began: Int
        let ended: Int
        let found: [[Int]]
    }

    private var transfers: [Transfer] = []
    private var reads: [Read] = []
    private var pendingReads: [Int: Int] = [:]
    /// Logical time, advanced by every invocation and completion.
    private var eventIndex = 0

    package init() {}

    package var transferCount: Int { transfers.count { $0.ended != nil } }
    package var readCount: Int { reads.count }

    /// Records the invocation of a transfer (a transaction that appends to several lists) and
    /// returns the number that it must append.
    package mutating func beginTransfer(to lists: [Int]) -> Int {
        eventIndex += 1
        transfers.append(Transfer(lists: lists, began: eventIndex))
        return transfers.count - 1
    }

    /// Records that a transfer (a transaction that appends to several lists) was applied or
    /// definitely failed. Do not call this if the outcome is unknown.
    package mutating func endTransfer(_ number: Int, wasApplied: Bool) {
        eventIndex += 1
        if wasApplied {
            transfers[number].ended = eventIndex
        } else {
            transfers[number].hasFailed = true
        }
    }

    package mutating func beginRead() -> Int {
        eventIndex += 1
        pendingReads[eventIndex] = eventIndex
        return eventIndex
    }

    package mutating func endRead(_ number: Int, found: [[Int]]) {
        eventIndex += 1
        guard let began = pendingReads.removeValue(forKey: number) else { return }
        reads.append(Read(began: began, ended: eventIndex, found: found))
    }

    /// Returns the anomalies in the history. The last read must have started after all appending
    /// transactions.
    package func violations() -> [String] {
        guard let last = reads.last else { return ["no read of the lists completed"] }
        var anomalies: [String] = []
        for (list, entries) in last.found.enumerated() {
            if Set(entries).count < entries.count {
                anomalies.append("list \(list) has a duplicate entry")
            }
            for read in reads where !entries.starts(with: read.found[list]) {
                anomalies.append(
                    "a read of list \(list) returned \(read.found[list]), which is not a"
                        + " prefix of \(entries)")
            }
        }
        for read in reads { anomalies += violations(of: read) }
        guard anomalies.isEmpty else { return anomalies }
        return isSerializable(last.found)
            ? [] : ["no serial order of the transfers explains \(last.found)"]
    }

    private func violations(of read: Read) -> [String] {
        var anomalies: [String] = []
        let found = read.found.map { Set($0) }
        for (number, transfer) in transfers.enumerated() {
            let foundIn = (0..<Self.listCount).filter { found[$0].contains(number) }
            let name = "transfer \(number) to \(transfer.lists)"
            if !foundIn.isEmpty, foundIn != transfer.lists {
                anomalies.append("\(name) appears in lists \(foundIn)")
            }
            if foundIn.isEmpty, let ended = transfer.ended, ended < read.began {
                anomalies.append("\(name) was acknowledged but is missing")
            }
            if !foundIn.isEmpty, transfer.hasFailed {
                anomalies.append("\(name) failed but was applied")
            }
            if !foundIn.isEmpty, transfer.began > read.ended {
                anomalies.append("\(name) was read before it was invoked")
            }
        }
        return anomalies
    }

    /// Returns whether some total order of the appending transactions agrees with all lists and
    /// with real time.
    private func isSerializable(_ lists: [[Int]]) -> Bool {
        var before: [Int: Set<Int>] = [:]
        for entries in lists {
            for (earlier, later) in zip(entries, entries.dropFirst()) {
                before[later, default: []].insert(earlier)
            }
        }
        var remaining = Set(lists.joined())
        while !remaining.isEmpty {
            // Topological sort: a transaction can be next if no remaining one precedes it in a list
            // or completed before it was invoked.
            let firstEnd = remaining.compactMap { transfers[$0].ended }.min() ?? .max
            let next = remaining.filter { number in
                transfers[number].began < firstEnd
                    && (before[number] ?? []).isDisjoint(with: remaining)
            }
            guard !next.isEmpty else { return false }
            remaining.subtract(next)
        }
        return true
    }
}

/// Checks the history of one lease for mutual exclusion and for increasing fencing tokens. A client
/// that requests the lease after a token was issued must get a higher token.
package struct LeaseChecker {
    /// One successful acquisition of the lease: when it was invoked, completed and released, in
    /// nanoseconds.
    private struct Grant {
        let began: Int64
        let ended: Int64
        var released: Int64?
    }

    private var grants: [Grant] = []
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

    /// The highest fencing token issued so far. Read it when requesting the lease and pass it to
    /// `acquired`.
    package var highestToken: UInt64 { highest }

    /// Records and checks a successful acquisition of the lease. Returns the number to pass to
    /// `release`.
    package mutating func acquired(
        _ token: UInt64, above floor: UInt64, from began: Int64, to ended: Int64
    ) -> Int {
        if token <= floor {
            violations.append("fencing token \(token) is not above the earlier token \(floor)")
        }
        if !tokens.insert(token).inserted {
            violations.append("fencing token \(token) was issued twice")
        }
        for other in grants
        where other.ended < began && other.released ?? .max > ended
            && other.began + lifetime - skew > ended
        {
            violations.append("two clients held the lease at \(ended)")
        }
        highest = max(highest, token)
        grants.append(Grant(began: began, ended: ended))
        return grants.count - 1
    }

    /// Records that the holder is about to release the lease.
    package mutating func release(_ number: Int, at time: Int64) {
        grants[number].released = time
    }
}
