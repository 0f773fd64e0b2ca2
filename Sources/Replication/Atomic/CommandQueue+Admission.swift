import GrepvineDataTypes
import GrepvineDistCore

/// Batching on full replicas (docs/design/storage.md). A round writes one result for all of its
/// commands, so a pop that shares a round with a push would be rejected with it.
extension CommandQueue {
    /// Returns the number of waiting commands that form the next round. If space is short, they all
    /// have the same effect on the size of the value.
    func nextBatchSize(isShortOfSpace: Bool) -> Int {
        guard waiting.count > 1 else { return waiting.count }
        var batch = waiting.prefix(Self.maxBatchSize)
        // Each reply carries the round's version, which must be that of the value read or written.
        if let first = batch.first?.command, first.isForSystemRecord || first.isCompute {
            return max(1, batch.prefix { !$0.command.mayWrite }.count)
        }
        let level = waiting[0].command.level
        batch = batch.prefix { !$0.command.isCompute && $0.command.level == level }
        guard isShortOfSpace || wasOutOfSpace, let growth = batch.first?.command.growth else {
            return batch.count
        }
        return growth == .unknown ? 1 : batch.prefix { $0.command.growth == growth }.count
    }

    /// Returns whether the round's commands should run again in separate rounds, because the
    /// replicas had no space for their combined result.
    func shouldSplitRound(after response: Response) -> Bool {
        guard case .failure(let failure) = response, failure.code == .overloaded,
            failure.isDefinite, !wasOutOfSpace, let batch = round?.batch
        else { return false }
        wasOutOfSpace = true
        return batch.count > 1 && batch.contains { $0.command.growth != .possible }
    }
}

extension WriteAdmission {
    /// The admission of a round's result. The values are measured only if the names of the commands
    /// do not decide it.
    init(of batch: [QueuedCommand], from old: StoredValue?, to new: StoredValue?) {
        var needsMeasuring = false
        for queued in batch {
            switch queued.command.growth {
            case .never: break
            case .unknown: needsMeasuring = true
            case .possible:
                self = .ordinary
                return
            }
        }
        let isRemoval = !needsMeasuring || new?.dataSize ?? 0 <= old?.dataSize ?? 0
        self = isRemoval ? .removal : .ordinary
    }

    /// The admission of a transaction: a removal if its keys hold no more data than before.
    init(changing old: [Key: StoredValue?], to changed: [Key: StoredValue?]) {
        func size(_ key: Key, _ value: StoredValue?) -> Int {
            guard let value else { return 0 }
            return RecordLayout.headerSize + key.bytes.count + value.dataSize
        }
        let growth = changed.reduce(0) { sum, change in
            sum + size(change.key, change.value) - size(change.key, old[change.key] ?? nil)
        }
        self = growth <= 0 ? .removal : .ordinary
    }
}
