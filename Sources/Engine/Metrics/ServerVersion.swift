/// The version numbers that a node reports to clients and in metrics.
package enum ServerVersion {
    package static let version = "0.1.0"
    /// The Redis version whose commands and replies the Redis front end follows. It stays below
    /// 7.4, from which redis-py enables client-side caching and expects immediate invalidations.
    package static let redisVersion = "7.2.0"
}
