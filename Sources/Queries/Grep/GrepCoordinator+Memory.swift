import GrepvineDistCore
package import GrepvineReplication
import GrepvineScan
import GrepvineSearch

/// The memory of greps (docs/design/node.md).
///
/// Each request for a batch carries an allowance. A replica whose next hit is larger discards it
/// and reports its size, and the coordinator reserves that before it asks again. One holder covers
/// a grep, its confirmation, the reply collected so far and the batches that replicas prefetch.
/// Replicas reserve nothing, so greps on different nodes never wait for each other.
extension GrepCoordinator {
    /// Requests the batches that a grep and its confirmation need, once there is memory for them.
    package mutating func requestBatches(_ id: UInt64, _ context: inout NodeContext) {
        guard let holder = memoryHolder(of: id), !context.budget.isWaiting(holder) else { return }
        let (held, missing) = memory(of: id)
        if missing > 0 {
            let isReserved =
                streams[id]?.pendingRequest == nil
                ? context.budget.reserveIfPossible(held + missing, for: holder)
                : context.reserve(held + missing, for: holder, then: .event(.grepMemoryGranted(id)))
            guard isReserved else { return }
            for part in parts(of: id) { streams[part]?.grantMissingBytes() }
        }
        context.budget.hold(held + missing, for: holder)
        for part in parts(of: id) {
            for index in streams[part]?.sourcesToFetch ?? [] {
                requestNextBatch(part, index, &context)
            }
        }
    }

    /// Brings the holder of a grep or a confirmation up to date.
    func countMemory(of id: UInt64, _ context: inout NodeContext) {
        guard let holder = memoryHolder(of: id) else { return }
        context.budget.hold(memory(of: holder.number).held, for: holder)
    }

    /// Frees the memory of an idle grep that keeps others waiting.
    mutating func checkMemory(of id: UInt64, _ context: inout NodeContext) {
        guard let holder = memoryHolder(of: id), let grep = streams[holder.number] else { return }
        let (now, timeout) = (context.now.instant, ClientEviction.stallTimeout)
        guard now - max(grep.lastUse, grep.lastReply) >= timeout else { return }
        if grep.pendingRequest == nil {
            guard context.budget.starvation(causedBy: grep.session, at: now) >= timeout
            else { return }
            context.budget.release(holder)
            restartLargeSearches(of: id, &context)
        } else if context.budget.isWaiting(holder) {
            guard mayExceed(context.budget, for: grep.session) else { return }
            context.budget.release(holder)
            for part in parts(of: holder.number) { streams[part]?.grantMissingBytes() }
            requestBatches(holder.number, &context)
        }
    }

    /// The feeds or jobs that wait for greps may hold the memory for which those greps wait, so one
    /// grep of each component can always proceed.
    private func mayExceed(_ budget: MemoryBudget, for session: UInt64) -> Bool {
        RequestOrigin(session: session) != .client
            && streams.keys.allSatisfy {
                let other = MemoryHolder(.greps, session: session, number: $0)
                return budget.isWaiting(other)
                    || budget.bytes(of: other) < SearchTask.maxPrefetchBytes
            }
    }

    /// Discards large batches, and opens their searches again after the last key merged.
    private mutating func restartLargeSearches(of id: UInt64, _ context: inout NodeContext) {
        guard let stream = streams[id] else { return }
        let minBytes = 4 * context.budget.spareGrepAllowance
        for (index, source) in stream.sources.enumerated()
        where source.hedgeOf == nil && stream.batchMemory(of: index) > minBytes {
            streams[id]?.merger.discardBuffered(index)
            guard !source.isFinished || stream.merger.hasBufferedHits(index) else { continue }
            let hedges = streams[id]?.dropHedges(of: source.search) ?? []
            cancelSearches(hedges + [source], &context)
            streams[id]?.abandon(index)
            open(
                [source.owner: source.partitions], after: stream.merger.last,
                attempts: source.attempts, for: id, &context)
        }
        countMemory(of: id, &context)
    }

    private func memoryHolder(of id: UInt64) -> MemoryHolder? {
        guard let session = streams[id]?.session else { return nil }
        return MemoryHolder(.greps, session: session, number: streams[id]?.confirming?.grep ?? id)
    }

    /// Returns the IDs of a grep's confirmation, if it has one, and of the grep.
    private func parts(of id: UInt64) -> [UInt64] {
        guard let confirmation = streams[id]?.confirmationID else { return [id] }
        return [confirmation, id]
    }

    private func memory(of id: UInt64) -> (held: Int, missing: Int) {
        var (held, missing) = (0, 0)
        for part in parts(of: id) {
            held += streams[part]?.heldBytes ?? 0
            missing += streams[part]?.missingBytes ?? 0
        }
        return (held, missing)
    }
}

extension CoordinatedGrep {
    fileprivate var heldBytes: Int {
        sources.indices.reduce(reservedBytes + window.memory) {
            $0 + batchMemory(of: $1)
        }
    }

    /// Returns the memory for a search's batch and for the one that its replica prefetches.
    fileprivate func batchMemory(of index: Int) -> Int {
        let allowance = sources[index].isFinished ? 0 : sources[index].allowance
        let prefetched = allowance > SearchTask.maxPrefetchBytes ? 0 : allowance
        return max(merger.memory(of: index), allowance) + prefetched
    }

    /// The memory that must be reserved before more batches are requested.
    fileprivate var missingBytes: Int {
        let reply = collectedBytes < 4 * MemoryBudget.smallSize ? 0 : collectedBytes - reservedBytes
        return sourcesToFetch.reduce(reply) { $0 + missingAllowance(of: $1) }
    }

    fileprivate mutating func grantMissingBytes() {
        reservedBytes = collectedBytes
        for index in sourcesToFetch {
            let bytes = missingAllowance(of: index)
            sources[index].allowance += bytes
        }
    }

    /// A margin of an eighth saves the following hits of about the same size a round trip.
    private func missingAllowance(of index: Int) -> Int {
        let (needed, allowance) = (sources[index].neededBytes, sources[index].allowance)
        return needed > allowance ? needed + needed / 8 - allowance : 0
    }
}

extension MemoryBudget {
    /// The allowance that a search gets without waiting. It shrinks to that of a small request as
    /// the first quarter of the budget fills.
    var spareGrepAllowance: Int {
        min(max((limit / 4 - bytes) / 32, Self.smallSize), SearchTask.maxPrefetchBytes)
    }
}
