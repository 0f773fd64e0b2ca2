import Grepvine
import GrepvineDistCore
import GrepvineSearch
import GrepvineTransport

/// A copy's position in the feed of moves, and the moves to its keys that it has received.
struct MoveFeed: Sendable {
    /// How long an unreachable node or partition is waited for.
    private static let timeout = Duration.seconds(30)

    var tracker = MoveTracker()
    /// The reason why moves may be unknown; nil if there is none.
    private(set) var problem: String?
    private var query = ChangeQuery()
    private let selector: KeySelector

    init(_ listing: GrepQuery) {
        query.prefix = listing.keyPrefix
        query.selectsMoves = true
        selector = KeySelector(listing)
    }

    /// Fixes the position, after which every move is received.
    mutating func open(_ client: GrepvineClient) async {
        await read(client) { $0.cursor != nil }
    }

    /// Receives all moves that began before the call.
    mutating func catchUp(_ client: GrepvineClient) async {
        await read(client) { $0.isCaughtUp && $0.missingPartitions == 0 }
    }

    /// Receives moves until the task is cancelled, so that no journal discards them unread.
    func following(_ client: GrepvineClient) async -> MoveFeed {
        var feed = self
        await feed.read(client, until: nil)
        return feed
    }

    private mutating func read(_ client: GrepvineClient, until isDone: ((ChangeBatch) -> Bool)?)
        async
    {
        let reader = FeedReader(client, query, retryFor: Self.timeout)
        let deadline = SystemClock.instant() + Self.timeout
        while problem == nil {
            let batch: ChangeBatch
            do {
                batch = try await reader.next()
            } catch {
                // After a failure while following, `catchUp` continues from the same position.
                if isDone != nil { problem = GrepvineError(callError: error).cause }
                return
            }
            for event in batch.events { apply(event) }
            if let cursor = batch.cursor { query.start = .cursor(cursor) }
            guard let isDone else { continue }
            if isDone(batch) { return }
            if SystemClock.instant() > deadline {
                problem = "the change feed could not be read to its end"
            }
        }
    }

    private mutating func apply(_ event: ChangeEvent) {
        switch event {
        case .move(let move): if selector.admits(move.destination.bytes) { tracker.add(move) }
        case .gap(let gap): problem = "the change feed had a gap (\(gap.reason.rawValue))"
        case .change, .hit: problem = "the node does not report moves"
        case .flush, .endOfExisting: break
        }
    }
}
