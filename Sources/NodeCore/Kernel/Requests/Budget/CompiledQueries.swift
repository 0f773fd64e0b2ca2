package import GrepvineDistCore

/// The memory of a compiled query, which its coordinator has measured, and the user who pays for it.
package struct QueryCharge: Hashable, Sendable, WireStruct {
    package static let layout = WireLayout(Self.init(user:bytes:), \.user, \.bytes)

    package var user: String
    package var bytes: Int

    package init(user: String = "", bytes: Int = 0) {
        self.user = user
        self.bytes = bytes
    }

    package var isValid: Bool { bytes <= Int32.max }
}

/// The queries that this node has compiled as a replica, for searches and for followers. Equal
/// queries share their compiled form, and the first user pays for it.
///
/// Together they may take a quarter of the `MemoryBudget`, and those of one user an eighth. The last
/// query may exceed that, so that the largest pattern can run at all.
package struct CompiledQueries {
    private var queries: [GrepQuery: (charge: QueryCharge, count: Int)] = [:]
    private var bytesByUser: [String: Int] = [:]
    private var bytes = 0

    private static let holder = MemoryHolder(.greps, session: 0)

    /// Small queries are bounded by the limits on the numbers of searches and followers.
    private static func isSmall(_ charge: QueryCharge) -> Bool {
        charge.bytes < MemoryBudget.smallSize
    }

    /// Counts a query until `release`. Returns false if it does not fit.
    package mutating func admit(
        _ query: GrepQuery, _ charge: QueryCharge, _ budget: inout MemoryBudget
    ) -> Bool {
        guard !Self.isSmall(charge) else { return true }
        if let known = queries[query] {
            queries[query] = (known.charge, known.count + 1)
            return true
        }
        guard bytes < budget.limit / 4, bytesByUser[charge.user] ?? 0 < budget.limit / 8 else {
            return false
        }
        queries[query] = (charge, 1)
        add(charge.bytes, for: charge.user, &budget)
        return true
    }

    package mutating func release(
        _ query: GrepQuery, _ charge: QueryCharge, _ budget: inout MemoryBudget
    ) {
        guard !Self.isSmall(charge) else { return }
        guard let known = queries.removeValue(forKey: query) else {
            invariantFailure(rule: "W6", "a compiled query is released once")
        }
        guard known.count == 1 else {
            queries[query] = (known.charge, known.count - 1)
            return
        }
        add(-known.charge.bytes, for: known.charge.user, &budget)
    }

    private mutating func add(_ change: Int, for user: String, _ budget: inout MemoryBudget) {
        let total = bytesByUser[user, default: 0] + change
        bytesByUser[user] = total > 0 ? total : nil
        bytes += change
        budget.hold(bytes, for: Self.holder)
    }
}
