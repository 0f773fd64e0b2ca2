package import GrepvineDistCore
package import GrepvineStorage

/// A replica's state of a key that supersedes the version of a hit (rule G5).
package struct NewerVersion: Hashable, Sendable {
    package let key: GrepvineKey
    package let version: GrepvineVersion
    /// The record to search; nil if the key was deleted, has expired or was evicted.
    package let location: RecordLocation?
    /// The record time of the hit that this withdraws, which gives the retraction its place.
    package var recordTime: RecordTime?

    package init(key: GrepvineKey, version: GrepvineVersion, location: RecordLocation?) {
        self.key = key
        self.version = version
        self.location = location
    }

    /// The result for a version that does not match.
    package var retraction: GrepHit {
        GrepHit(key: key, version: version, matchingLines: 0, recordTime: recordTime)
    }
}

extension HitList.Entry {
    /// Whether this result of a confirmation only withdraws the hits of older versions.
    package var isRetraction: Bool { totals.matchingLines == 0 && !totals.encodings.isReported }
}
