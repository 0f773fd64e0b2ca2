/// The internal name of a channel of SSUBSCRIBE and SPUBLISH, which is the same on all nodes.
package enum ShardChannel {
    /// The prefix that distinguishes it from an ordinary channel of the same name.
    package static let prefix = Array("\0shard:".utf8)
}
