/// The version numbers that a node reports to clients and in metrics.
package enum ServerVersion {
    package static let version = "0.1.0"
    /// The Redis version whose commands and replies the Redis front end follows. Client
    /// libraries check it: redis-py refuses client-side caching below 7.4.
    package static let redisVersion = "7.4.0"
}
