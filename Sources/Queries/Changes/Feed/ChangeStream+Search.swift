package import GrepvineDistCore
package import GrepvineReplication

/// The greps of a stream: for the existing keys or matches (rule F5), and for the documents that
/// their source could not search.
extension ChangeStream {
    /// Requests the next batch of existing keys or matches.
    func continueExisting(in topology: Topology, _ context: inout NodeContext) {
        if search == nil { search = FeedSearch(searchQuery, id: slot.nextID(&context)) }
        requestHits(in: topology, context)
    }

    /// Searches the window's unsearched documents on their current owners.
    func searchUnsearched(in topology: Topology, _ context: inout NodeContext) {
        guard query.grep != nil else { return }
        let candidates = window.filter { $0.stage == .needsSearch }
        if search == nil, let oldest = candidates.map(\.state.version.clock.wall).min() {
            var grep = searchQuery
            grep.partitions = PartitionSet(candidates.map { Partition(of: $0.key) })
            grep.filter.notBefore = max(oldest, grep.filter.notBefore ?? oldest)
            search = FeedSearch(grep, id: slot.nextID(&context))
        }
        requestHits(in: topology, context)
    }

    package func receiveHits(_ response: Response, _ context: inout NodeContext) {
        let outcome = search?.receive(response, now: context.now.instant, context.timeouts)
        if case .hits(let batch) = response {
            if phase == .existing { enqueue(batch.hits) } else { resolveUnsearched(batch.hits) }
        }
        guard let outcome else { return deliverLargeHit() }
        search = nil
        switch outcome {
        case .failed(let error): failure = error
        case .finished(let missing):
            if missing > 0 { reportUnsearched(missing, &context) }
            if phase == .existing { return finishExisting(&context) }
            for candidate in window where candidate.stage == .needsSearch {
                guard candidate.discardedBytes.take() == nil else { continue }
                candidate.stage = candidate.hit == nil ? .dropped : .ready
            }
        }
    }

    /// Ends the search if the next event is a large hit, whose memory the grep might wait for.
    private func deliverLargeHit() {
        guard let first = window.first(where: { $0.stage == .needsSearch }), let hit = first.hit,
            hit.size >= MemoryBudget.largeSize, !hit.totals.encodings.isUnreadable
        else { return }
        first.stage = .ready
        cancelSearch()
    }

    func cancelSearch() {
        guard let search = search.take() else { return }
        actions.append(.cancelGrep(stream: search.stream, id: search.id))
    }

    /// Reports a gap, which precedes any cursor that has passed the missing keys.
    func reportUnsearched(_ partitions: Int, _ context: inout NodeContext) {
        emit(.gap(GrepvineGap(reason: .unsearched, partitions: partitions)), &context)
    }

    private var searchQuery: GrepQuery {
        var grep = query.grep ?? .listingKeys(withPrefix: query.prefix)
        grep.restriction = query.restriction
        return grep
    }

    private func requestHits(in topology: Topology, _ context: borrowing NodeContext) {
        guard mayFetch(context), let id = search?.id,
            let request = search?.nextRequest(cluster: topology.clusterID, now: context.now.instant)
        else { return }
        actions.append(.grep(request, id: id))
    }

    private func enqueue(_ hits: HitList) {
        for index in hits.indices {
            let candidate = FeedCandidate(PackedHit(index, of: hits), from: nil)
            if query.grep == nil { candidate.hit = nil }
            queue.append(.candidate(candidate))
        }
    }

    private func resolveUnsearched(_ hits: HitList) {
        let waiting = Dictionary(grouping: window.filter { $0.stage == .needsSearch }, by: \.key)
        let first = window.first { $0.stage == .needsSearch }
        for index in hits.indices {
            for candidate in waiting[hits.key(at: index)] ?? []
            where hits.entries[index].version >= candidate.state.version {
                let hit = PackedHit(index, of: hits)
                // A hit without room is left to the next search.
                let fits =
                    candidate === first || reads.reservedBytes + hit.size < MemoryBudget.largeSize
                candidate.discardedBytes = fits ? nil : hit.size
                guard fits else { continue }
                (candidate.hit, candidate.state.version) = (hit, hit.version)
                reads.setReservation(hit.size, of: candidate)
            }
        }
    }

    private func finishExisting(_ context: inout NodeContext) {
        queue.append(.event(.endOfExisting))
        phase = .following
        // A new subscription is answered at once, and the old ones may have timed out.
        for index in sources.indices { sources[index].unsubscribe(&context) }
    }
}
