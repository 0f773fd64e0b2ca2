package import Grepvine
package import GrepvineDistCore
import GrepvineTransport

/// Reads the selected keys for `export` and `backup create`: all of them in order, and then those
/// to which a value or an element has moved meanwhile (docs/design/jobs.md).
package struct KeyCopy {
    package typealias Entries = [(key: GrepvineKey, result: Result<StoredEntry, GrepvineError>)]

    /// Receives entries with distinct keys, and returns false to end the copy.
    ///
    /// - Parameter mayRepeat: Whether they may replace earlier entries.
    package typealias Writer = (_ entries: Entries, _ mayRepeat: Bool) throws -> Bool

    /// The size of the values that are held back because a later round may replace them.
    private static let maxHeldBytes = 32 << 20
    /// A copy that is not settled fails after this many rounds, once this time has passed too.
    private static let limit = (rounds: 20, time: Duration.seconds(30))
    /// The number of keys from which a round is long enough for the feed to be read beside it.
    private static let longRound = 1000

    private var reader: EntryReader
    private var feed: MoveFeed
    private var held: [GrepvineKey: Result<StoredEntry, GrepvineError>] = [:]
    private var heldBytes = 0
    private var isStopped = false
    private var hasGivenUp = false

    package init(_ values: ResolvedSettings, maxBatchSize: Int) throws(CommandError) {
        reader = try EntryReader(values, maxBatchSize: maxBatchSize)
        var listing = GrepQuery.listingKeys()
        try listing.selectKeys(values)
        feed = MoveFeed(listing)
    }

    /// The partitions that could not be listed, or all if any key may have moved unseen.
    package var missingPartitions: [Partition] {
        moveProblem == nil ? reader.pages.gaps.missing : Array(Partition.all)
    }

    /// The reasons why keys may be missing, apart from the failures that the writer has received.
    package var warnings: [String] {
        let moves = moveProblem.map { "incomplete: renamed or moved keys may be missing: \($0)" }
        return reader.pages.outcome(found: true).messages + (moves.map { [$0] } ?? [])
    }

    var isComplete: Bool { isListed && moveProblem == nil }

    private var isListed: Bool { reader.pages.outcome(found: true).code == .success }

    private var moveProblem: String? {
        guard isListed else { return nil }
        return hasGivenUp ? "they kept moving faster than they could be read" : feed.problem
    }

    package mutating func run(_ client: GrepvineClient, write: Writer) async throws {
        await feed.open(client)
        try await read(client, isLong: true) { copy, entries in
            copy.isStopped = try !write(entries, false)
        }
        guard isListed else { return }
        try await followMoves(client, write)
        if !isStopped { try flush(write) }
    }

    private mutating func followMoves(_ client: GrepvineClient, _ write: Writer) async throws {
        let deadline = SystemClock.instant() + Self.limit.time
        var reads: [(key: GrepvineKey, version: GrepvineVersion?)] = []
        for round in 0... {
            guard !isStopped else { return }
            await feed.catchUp(client)
            let keys = feed.tracker.advance(after: reads)
            guard feed.problem == nil, !feed.tracker.isSettled else { return }
            hasGivenUp = round >= Self.limit.rounds && SystemClock.instant() > deadline
            guard !hasGivenUp else { return }
            var versions: [GrepvineKey: GrepvineVersion] = [:]
            reader.readAgain(keys)
            try await read(client, isLong: keys.count >= Self.longRound) { copy, entries in
                for (key, result) in entries {
                    versions[key] = try? result.get().version
                    copy.hold(result, of: key)
                }
                if copy.heldBytes > Self.maxHeldBytes { try copy.flush(write) }
            }
            reads = keys.map { ($0, versions[$0]) }
        }
    }

    /// Reads the keys that `reader` has left.
    private mutating func read(
        _ client: GrepvineClient, isLong: Bool, receive: (inout KeyCopy, Entries) throws -> Void
    ) async throws {
        let follower = isLong ? Task { [feed] in await feed.following(client) } : nil
        defer { follower?.cancel() }
        while !reader.isFinished, !isStopped {
            let entries = try await reader.next(client)
            try receive(&self, entries.map { ($0.key, $0.result.map(\.portable)) })
        }
        guard let follower else { return }
        follower.cancel()
        feed = await follower.value
    }

    private mutating func hold(_ result: Result<StoredEntry, GrepvineError>, of key: GrepvineKey) {
        let replaced = held.updateValue(result, forKey: key)
        heldBytes += (try? result.get().value.count) ?? 0
        heldBytes -= (try? replaced?.get().value.count) ?? 0
    }

    private mutating func flush(_ write: Writer) throws {
        guard !held.isEmpty else { return }
        let entries: Entries = held.map { ($0.key, $0.value) }
        held = [:]
        heldBytes = 0
        isStopped = try !write(entries.sorted { $0.key < $1.key }, true)
    }
}
