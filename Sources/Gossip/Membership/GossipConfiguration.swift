/// Timeouts and size limits of the membership protocol. All nodes of a cluster should use the same
/// values.
package struct GossipConfiguration: Hashable, Sendable {
    /// The SWIM protocol period. One member is probed per interval, round-robin in shuffled order.
    package var probeInterval: Duration
    /// How long to wait for a direct ack before probing indirectly. At most half of
    /// `probeInterval`, so that the indirect probe has at least as much time.
    package var probeTimeout: Duration
    /// The number of members that are asked to probe a target indirectly (k in SWIM).
    package static let indirectProbes = 3
    /// The minimum suspicion timeout in probe intervals, before scaling by max(1, log10 n) for n
    /// live members.
    package var suspicionMultiplier = 4
    /// The maximum suspicion timeout as a multiple of the minimum.
    package static let maxSuspicionMultiplier = 6
    /// The number of independent confirmations that reduce the suspicion timeout to its minimum.
    package static let confirmations = 2
    /// The largest factor by which an unhealthy node multiplies its probe interval and timeout.
    package var maxLocalHealthMultiplier = 8
    /// The enabled Lifeguard extensions. Only experiments disable any.
    package var lifeguard = LifeguardFeatures.all
    /// The interval between gossip rounds while updates or broadcasts are queued.
    package var gossipInterval: Duration
    package var gossipFanout = 3
    /// Scales retransmission: each node sends an update `retransmitMultiplier` × ceil(log10(n + 1))
    /// times, for n live members.
    package static let retransmitMultiplier = 4
    /// The maximum UDP payload in bytes, chosen to fit one Ethernet frame.
    package var maxPacketSize = 1400
    /// The initial retry delay for a seed that has not replied. The delay doubles up to
    /// `maxSeedRetryDelayIsolated`, or up to `maxSeedRetryDelayConnected` once another member is
    /// live.
    package var minSeedRetryDelay = Duration.milliseconds(250)
    package var maxSeedRetryDelayIsolated = Duration.seconds(5)
    package var maxSeedRetryDelayConnected = Duration.seconds(30)
    /// The interval between DNS lookups of a seed hostname while no other member is live.
    package var resolveIntervalIsolated = Duration.seconds(15)
    package var resolveIntervalConnected = Duration.seconds(60)
    /// The initial delay between probes of a dead member. The delay doubles up to
    /// `maxDeadProbeDelay`, and probing continues for as long as the member is in the table
    /// (rule S3).
    package var minDeadProbeDelay = Duration.seconds(1)
    package var maxDeadProbeDelay = Duration.seconds(30)
    /// How long a dead or departed member stays in the member table. Members of the topology stay
    /// indefinitely.
    package var deadMemberRetention = Duration.seconds(24 * 3600)
    /// The maximum size of the member table. When it is full and no dead or departed member can be
    /// dropped, new members are rejected.
    package var maxMembers = 4096

    /// Preset for several nodes on one machine, as in tests and `grepvine dev`. A three-node
    /// cluster detects a crash in about a second.
    package static let local: GossipConfiguration = {
        var local = GossipConfiguration(
            probeInterval: .milliseconds(200), probeTimeout: .milliseconds(100),
            gossipInterval: .milliseconds(50))
        local.minSeedRetryDelay = .milliseconds(100)
        local.maxSeedRetryDelayIsolated = .seconds(1)
        local.maxSeedRetryDelayConnected = .seconds(5)
        local.resolveIntervalIsolated = .seconds(2)
        local.minDeadProbeDelay = .milliseconds(250)
        local.maxDeadProbeDelay = .seconds(5)
        return local
    }()

    /// Preset for a single site. A three-node cluster detects a crash in about 2.5 s if a broken
    /// connection is reported (`Membership.reportUnreachable`), and in about 3.5 s by probes alone.
    package static let lan = GossipConfiguration(
        probeInterval: .seconds(1), probeTimeout: .milliseconds(500),
        gossipInterval: .milliseconds(200))

    /// Preset for several sites, which tolerates higher latency and packet loss.
    package static let wan: GossipConfiguration = {
        var wan = GossipConfiguration(
            probeInterval: .seconds(5), probeTimeout: .milliseconds(2500),
            gossipInterval: .milliseconds(500))
        wan.suspicionMultiplier = 6
        wan.gossipFanout = 4
        return wan
    }()
}

extension GossipConfiguration {
    /// Returns how many times a node sends each update in a cluster of `members` live members.
    package func retransmitLimit(members: Int) -> Int {
        var digits = 1
        var power = 10
        while power < members + 1 {
            digits += 1
            power *= 10
        }
        return Self.retransmitMultiplier * digits
    }

    /// Returns the minimum suspicion timeout in a cluster of `members` live members.
    package func minSuspicionTimeout(members: Int) -> Duration {
        let scale = max(1, Logarithm.base10(Double(max(1, members))))
        return probeInterval * suspicionMultiplier * scale
    }
}

/// Computes the base-10 logarithm by repeated squaring, to 30 fractional bits. The pure modules do
/// not link libm, and this result is identical on every machine.
enum Logarithm {
    /// Returns log10 of `number`, which must be at least 1.
    static func base10(_ number: Double) -> Double {
        var mantissa = number
        var result = 0.0
        while mantissa >= 10 {
            mantissa /= 10
            result += 1
        }
        var bitValue = 0.5
        for _ in 0..<30 {
            mantissa *= mantissa
            if mantissa >= 10 {
                mantissa /= 10
                result += bitValue
            }
            bitValue /= 2
        }
        return result
    }
}
