import GrepvineDistCore

/// The numbers of subscribers that PUBLISH returns inside a transaction or script.
///
/// Messages are sent only after the commit, but a script needs the number while it runs. The
/// transaction therefore polls all nodes for the channels that it has published to, and runs again.
struct ReceiverCounts {
    private(set) var byChannel: [[UInt8]: Int] = [:]
    /// The channels that the current round of polls counts.
    private var polled: [[UInt8]] = []
    private var outstandingPolls = 0
    private var rounds = 0

    /// Bounds the reruns of a script that publishes to new channels each time it runs.
    private static let maxRounds = 3
    /// Maximum total size of the channel names in one round.
    private static let maxRoundBytes = 1 << 20

    /// Starts a round for the channels that have no count yet, and returns the queries to send.
    mutating func beginRound(for channels: [[UInt8]]) -> [SubscribersQuery] {
        guard !channels.isEmpty, rounds < Self.maxRounds else { return [] }
        polled = []
        var bytes = 0
        for channel in channels where byChannel[channel] == nil && bytes < Self.maxRoundBytes {
            byChannel[channel] = 0
            polled.append(channel)
            bytes += channel.count + 2
        }
        guard !polled.isEmpty else { return [] }
        let queries: [SubscribersQuery] = [.channels(polled), .patterns]
        rounds += 1
        outstandingPolls = queries.count
        return queries
    }

    /// Adds the result of one query. Returns true once the round is complete.
    mutating func add(_ counts: [[UInt8]: Int], for query: SubscribersQuery) -> Bool {
        var globs: GlobIndex = GlobIndex()
        if query == .patterns { for pattern in counts.keys { globs.insert(pattern) } }
        // No pattern matches a shard channel.
        for channel in polled where query != .patterns || !channel.starts(with: ShardChannel.prefix)
        {
            for name in query == .patterns ? globs.patterns(matching: channel) : [channel] {
                byChannel[channel, default: 0] += counts[name] ?? 0
            }
        }
        outstandingPolls -= 1
        return outstandingPolls == 0
    }
}

/// A PUBSUB subcommand, which in proxy mode is evaluated across all nodes.
package enum SubscribersQuery: Hashable, Sendable {
    /// NUMSUB: the number of subscribers to each of these channels.
    case channels([[UInt8]])
    /// CHANNELS: the channels with subscribers that match the pattern; nil matches all.
    case matching([UInt8]?)
    /// NUMPAT: the number of patterns with subscribers.
    case patterns
}
