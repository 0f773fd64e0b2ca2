/// Short internal aliases for the public types. Public names begin with `Grepvine`, `Grep` or
/// `Node`, so that they do not clash with types such as `Client`, `Session` or `Key` in an
/// application's other frameworks.
package typealias Address = GrepvineAddress
package typealias Consistency = GrepvineConsistency
package typealias ContentType = GrepvineContentType
package typealias DocumentFilter = GrepFilter
package typealias DocumentHit = GrepHit
package typealias Entry = GrepvineEntry
package typealias Expiration = GrepvineExpiration
package typealias Failure = GrepvineFailure
package typealias Key = GrepvineKey
package typealias MemberStatus = GrepvineMember
package typealias Version = GrepvineVersion
package typealias WallTime = GrepvineTime
package typealias WriteReceipt = GrepvineWriteReceipt
