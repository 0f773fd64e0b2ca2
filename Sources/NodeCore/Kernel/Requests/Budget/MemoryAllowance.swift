/// The division of a container's memory among the store and the other uses (docs/design/node.md).
///
/// The allowance is what the store's limit and the program leave. The limits of clients and of the
/// store's reserve are fixed parts of it. The uses that can shed load share what is left.
///
/// The clients' budget is a quarter of the allowance, because clients can take three times their
/// budget. It is set aside even while it is unused, because waiting writes and outboxes can only
/// stop growing.
package enum MemoryAllowance {
    /// The memory of the program, its threads and the allocator, for each node of a process.
    package static let programBytes = 64 << 20
    /// The least that a use may hold, so that it keeps working however short memory is.
    package static let minShare = 4 << 20
    /// The allowance of a container of 1 GiB. By default, only one below 512 MiB has a smaller one.
    private static let usualBytes = 192 << 20
    /// The smallest allowance from which limits are derived.
    private static let minBytes = 128 << 20

    /// Returns the default limit of the store, from half to three quarters of a node's container.
    ///
    /// - Parameter clientMemory: The budget for clients, if the operator has chosen one.
    package static func storeLimit(inContainer size: Int, clientMemory: Int?) -> Int {
        let allowance = max(usualBytes, 4 * (clientMemory ?? 0))
        return max(size / 2, min(size / 4 * 3, size - programBytes - allowance))
    }

    /// Returns the highest default of the budget for clients, who can take three times as much.
    package static func clientMemory(of allowance: Int) -> Int { max(allowance, minBytes) / 4 }

    /// Returns the bytes that the store must leave to the state of connections, which is what
    /// exceeds half of the allowance. An idle connection was measured at 7.4 KiB, and at 31 KiB
    /// with TLS and a client certificate.
    ///
    /// - Parameter smallBuffers: The bytes that connections hold without a reservation.
    package static func connectionExcess(
        plain: Int, encrypted: Int, smallBuffers: Int, of allowance: Int
    ) -> Int {
        let bytes = plain * (8 << 10) + encrypted * (32 << 10) + smallBuffers
        return max(0, bytes - max(allowance, minBytes) / 2)
    }

    /// Returns the bytes by which the store's reserve may exceed its limit.
    static func storeExcess(of allowance: Int) -> Int { max(allowance, minBytes) / 8 }

    /// Returns the most that one use may hold: its max-min fair share of `bytes`, if one more share
    /// stays free for a use that begins to grow.
    ///
    /// - Parameter sizes: The bytes that each use holds now.
    package static func share(of bytes: Int, among sizes: [Int]) -> Int {
        var rest = bytes
        var shares = sizes.count + 1
        for size in sizes.sorted() where size < rest / shares {
            rest -= size
            shares -= 1
        }
        return max(minShare, rest / shares)
    }
}
