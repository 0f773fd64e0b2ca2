/// A linearizable read or compare-and-set of a system record (docs/design/jobs.md).
///
/// A system record is a small named value that the cluster keeps for itself, such as a job. It is
/// replicated and persisted like any key. Clients cannot list or name it, and it is never evicted.
package enum SystemRecordRequest: Hashable, Sendable {
    /// Reads a record. The response is `.entry`.
    case read(name: String)
    /// Replaces a record if it has the given version. The response is `.written`, or a definite
    /// `conflict` failure if the condition does not hold. After a failure that is not definite,
    /// only a read shows whether the record was written.
    ///
    /// - Parameters:
    ///   - value: At most `maxValueSize` bytes; nil deletes the record.
    ///   - ifVersion: The version of the entry that was read; nil if the record must not exist.
    ///   - ttl: The time after which the record expires; nil if it does not.
    ///   - usesReserve: Whether a full replica accepts the write from its reserve. Set it only for
    ///     records whose total size is bounded.
    case write(
        name: String, value: [UInt8]?, ifVersion: GrepvineVersion?, ttl: Duration?,
        usesReserve: Bool = false)

    /// The maximum size of a record's value in bytes, independent of `max-value-size`.
    package static let maxValueSize = 1 << 20

    package var name: String {
        switch self {
        case .read(let name), .write(let name, _, _, _, _): name
        }
    }

    package var key: GrepvineKey { InternalKey.systemRecord(name) }
}
