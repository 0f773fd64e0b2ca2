package import GrepvineDistCore

/// The calls by which a node drives the `Compactor` and the `FullCompaction`.
extension RecordStore {
    /// Compacts sealed segments with a high share of dead data, scanning about `bytes` bytes, and
    /// converts the expired values in them to tombstones. Writes already do the compaction that they
    /// need. Returns the bytes scanned, or 0 if there was nothing to do.
    @discardableResult
    package mutating func compact(budget bytes: Int, now: GrepvineTime) -> Int {
        self.now = now
        return compactor.compactInBackground(bytes, in: &self)
    }

    /// Compacts until a segment's file can be deleted, because the log's reserve is running out.
    /// Does nothing if the log has fewer than `minDeadBytes` to reclaim.
    package mutating func compactForLogSpace(minDeadBytes: Int) {
        compactor.compactForLogSpace(minDeadBytes: minDeadBytes, in: &self)
    }

    /// Starts a full compaction. Returns false if the log has no space for a new file.
    package mutating func beginFullCompaction() -> Bool { fullCompaction.begin(in: &self) }

    /// Does about `budget` bytes of a full compaction. Returns whether it made progress.
    package mutating func continueFullCompaction(budget: Int) -> Bool {
        fullCompaction.run(budget: budget, in: &self)
    }

    /// Ends or abandons a full compaction. Returns the number of old dictionaries still in use.
    package mutating func endFullCompaction() -> Int { fullCompaction.end(in: &self) }

    /// The live bytes that the full compaction has yet to move. Writes never add to them.
    package var bytesAwaitingFullCompaction: Int { fullCompaction.remainingBytes(in: segments) }
}
