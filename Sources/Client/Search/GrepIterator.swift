import GrepvineDistCore

/// The iterator of a `GrepStream`. In a keyspace with tagged values, it checks the hits.
final class GrepIterator: AsyncIteratorProtocol {
    private enum State {
        case unopened(GrepStream.Keyspace)
        case direct(GrepExecution)
        case checking(CheckedSearch)
        case ended
    }

    private let query: GrepQuery
    private let client: GrepvineClient
    private var state: State
    private var events: ArraySlice<GrepEvent> = []
    /// The operation, from the first request until the search ends; nil without hooks.
    private var operation: ObservedOperation?
    private var isStarted = false

    init(_ stream: GrepStream) {
        query = stream.query
        client = stream.client
        state = stream.keyspace.map(State.unopened) ?? .direct(stream.execution())
    }

    deinit { operation?.end(nil) }

    func next(isolation actor: isolated (any Actor)?) async throws -> GrepEvent? {
        if !exchange(&isStarted, with: true) { operation = client.startOperation(.grep) }
        do {
            while events.isEmpty {
                if case .ended = state { return nil }
                try await client.within(operation ?? ObservedOperation.current) { try await step() }
            }
            try Task.checkCancellation()
            return events.removeFirst()
        } catch {
            operation.take()?.end(error)
            state = .ended
            events = []
            throw error
        }
    }

    private func step() async throws {
        try Task.checkCancellation()
        switch state {
        case .unopened(let keyspace): try await open(keyspace)
        case .direct(let execution):
            let (hits, summary) = try await execution.next(upTo: SearchMatch.batchSize)
            deliver(hits, summary)
        case .checking(let search):
            let hits = try await search.next().map(\.hit)
            deliver(hits, search.summary)
        case .ended: break
        }
    }

    private func open(_ keyspace: GrepStream.Keyspace) async throws {
        try query.checkLimits()
        for seen in query.atLeast { try seen.key.validate() }
        let operations = keyspace.operations.started()
        let hasTags = try await operations.mayFindTags(query)
        guard hasTags || keyspace.hasTags else {
            state = .direct(operations.grep(query).execution())
            return
        }
        let query = hasTags ? query.viewing(.value) : query
        guard let grouping = query.grouping else {
            state = .checking(CheckedSearch(query, operations))
            return
        }
        deliver([], try await CheckedCount(query, by: grouping).run(operations))
    }

    private func deliver(_ hits: [GrepHit], _ summary: GrepSummary?) {
        events = hits.map(GrepEvent.hit)[...]
        guard let summary else { return }
        events.append(.summary(summary))
        state = .ended
        operation.take()?.end(nil)
    }
}
