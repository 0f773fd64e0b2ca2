/// The version numbers that a node reports to clients and in metrics.
package enum ServerVersion {
    /// The version of this or, between releases, of the next release (docs/internals/releasing.md).
    package static let version = "0.3.0"
    /// The day of the release, for the manual page.
    package static let date = "2026-12-30"
    /// The Redis version whose commands and replies the Redis front end follows. Client
    /// libraries check it: redis-py refuses client-side caching below 7.4.
    package static let redisVersion = "7.4.0"
}
