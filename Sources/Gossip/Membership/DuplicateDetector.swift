import GrepvineDistCore

/// Decides which of two processes that use this node's id continues (rule S1).
///
/// A starting node pings the address at which peers list its id. A reply echoes the random nonce
/// and so proves that a duplicate is running, and the newcomer stops. Without a reply, the entry
/// belongs to a previous boot. Both processes log a conflict. The other members ignore the newcomer
/// until they suspect the first process, which therefore continues undisturbed.
///
/// An established node may be replaced while it is unreachable or paused. When it returns, it pings
/// its replacement in the same way and stops if the replacement replies.
struct DuplicateDetector {
    /// What counts in a conflict between two processes.
    struct Claim {
        /// False for a newcomer.
        let isEstablished: Bool
        let firstBootEpoch: UInt64
        let bootEpoch: UInt64

        /// Whether this process must stop. A newcomer always yields to an established process.
        /// Between two newcomers the earlier start wins, and between two established processes the
        /// higher boot epoch.
        func yields(to other: Claim) -> Bool {
            isEstablished
                ? other.isEstablished && other.bootEpoch > bootEpoch
                : other.isEstablished || other.firstBootEpoch < firstBootEpoch
        }
    }

    /// How long a node counts as a newcomer after its first contact with the cluster.
    static let probation = Duration.seconds(10)
    static let challengeInterval = Duration.seconds(1)

    /// The boot epoch that the process started with, even if it has been raised since.
    private let firstBootEpoch: UInt64
    /// When this node first knew of another live member.
    private var firstContact: Instant?
    /// The last ping sent to a possible duplicate of this node.
    private var lastChallenge: (nonce: UInt64, at: Instant)?
    /// The highest boot epoch of a duplicate that has contacted this node and does not replace it.
    private var refusedBootEpoch: UInt64 = 0
    /// The highest boot epoch under which a peer has listed this node's id at another address.
    private var listedBootEpoch: UInt64 = 0

    init(firstBootEpoch: UInt64) { self.firstBootEpoch = firstBootEpoch }

    var hasHadContact: Bool { firstContact != nil }

    mutating func recordFirstContact(at now: Instant) { firstContact = now }

    /// Makes this node a newcomer again, because it turns to another cluster.
    mutating func forgetContact() { firstContact = nil }

    /// Returns this process's claim. A node that has seeds or other topology members but has reached
    /// none of them stays a newcomer, however long it runs.
    ///
    /// - Parameter standaloneSince: The node's start if it has nobody to contact; otherwise nil.
    func claim(bootEpoch: UInt64, standaloneSince: Instant?, now: Instant) -> Claim {
        let probationStart = firstContact ?? standaloneSince
        return Claim(
            isEstablished: probationStart.map { now >= $0 + Self.probation } ?? false,
            firstBootEpoch: firstBootEpoch, bootEpoch: bootEpoch)
    }

    /// Returns the nonce for a ping to a possible duplicate; nil if the last one is too recent.
    mutating func beginChallenge(now: Instant, _ random: inout SeededGenerator) -> UInt64? {
        if let lastChallenge, now < lastChallenge.at + Self.challengeInterval { return nil }
        let nonce = random.next()
        lastChallenge = (nonce, now)
        return nonce
    }

    func isChallenge(_ nonce: UInt64) -> Bool { lastChallenge?.nonce == nonce }

    mutating func endChallenge() { lastChallenge = nil }

    /// Records that a duplicate with this boot epoch does not replace this process.
    mutating func refuse(_ bootEpoch: UInt64) {
        refusedBootEpoch = max(refusedBootEpoch, bootEpoch)
    }

    /// Records that a peer lists this node's id at another address.
    mutating func recordListing(under bootEpoch: UInt64) {
        listedBootEpoch = max(listedBootEpoch, bootEpoch)
    }

    /// Returns the boot epoch of a refused duplicate that a peer has taken for a restart of this
    /// node; nil if there is none. Only a higher boot epoch switches that peer back.
    func bootEpochToExceed(own bootEpoch: UInt64) -> UInt64? {
        listedBootEpoch > bootEpoch && listedBootEpoch <= refusedBootEpoch ? refusedBootEpoch : nil
    }
}
