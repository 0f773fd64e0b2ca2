/// The response to `Request.invalidations`: the keys that a connection must drop, and a time at
/// which its other keys were current.
///
/// A connection holds a key from a `Response.tracked` until a batch names the key or drops all
/// keys. Everything below applies to one connection. A new connection holds nothing and starts with
/// `.invalidations(after: 0)`; its batches say nothing about the keys of another connection.
///
/// A client keeps one poll outstanding, and follows these rules:
///
/// 1. On a batch, it drops `keys`, or everything if `dropsAll` is set. It also does not cache the
///    results of tracked reads of those keys that it has sent and not yet seen answered, because an
///    invalidation may overtake the response to its read.
/// 2. It adds `currentAt` to the time at which it *sent* the poll. Each remaining value of the
///    connection, and each value that it caches later, is at least as new as every write at QUORUM
///    that was acknowledged before that time. A value is also current as of the time at which its
///    read was sent.
/// 3. It polls again with `after: sequence`. After a failure or a timeout it repeats the same
///    number. If a batch was lost, the number is not the node's latest, and the node drops all.
/// 4. It does not serve a value after `Entry.expiry`. The node invalidates an expired key too, but
///    `currentAt` does not account for expiry.
///
/// A key may be invalidated although it has not changed, for example when a table is full. If the
/// permissions of the connection's user change, the next batch drops all.
package struct InvalidationBatch: Hashable, Sendable {
    /// The longest time for which a node holds a poll while it has no invalidations.
    package static let maxWait = Duration.milliseconds(200)

    /// The number of this batch on its connection, starting at 1.
    package var sequence: UInt64
    /// The invalidated keys; empty if `dropsAll` is set.
    package var keys: [GrepvineKey]
    /// Whether every key of the connection is invalidated.
    package var dropsAll: Bool
    /// The time at which the other keys were current, relative to the arrival of the poll at the
    /// node and rounded down to microseconds. It may be negative. In a healthy cluster it is about
    /// 100 ms before the batch was sent. While owners do not respond it falls behind by up to a
    /// second, until the node invalidates their keys.
    package var currentAt: Duration

    package init(
        sequence: UInt64, keys: [GrepvineKey] = [], dropsAll: Bool = false, currentAt: Duration
    ) {
        self.sequence = sequence
        self.keys = keys
        self.dropsAll = dropsAll
        self.currentAt = currentAt
    }
}
