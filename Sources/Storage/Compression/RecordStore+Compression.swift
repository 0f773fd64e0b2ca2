/// The calls by which a node drives the `Compressor`.
extension RecordStore {
    var compressionConditions: Compressor.Conditions {
        Compressor.Conditions(
            pressure: pressure, compacting: compactionVictim, minSerial: fullCompaction.boundary,
            isWrittenFast: evictor.isWrittenFast,
            keepsNewValues: evictor.keepsNewValues(capacity: table.capacity))
    }

    /// The number of the segment being compressed; 0 if there is none or it has left memory.
    var compressionVictim: Int { compressor.victim(in: table.segments) }

    /// Whether values can be read without a dictionary and without the disk.
    package var holdsValuesInPlace: Bool {
        table.dictionaries.all.isEmpty && !table.isCompressing(under: pressure) && !hasColdValues
    }

    /// Whether a segment was sealed or promoted since the last call of `nextCompressionJob`.
    package var mayHaveCompressionJob: Bool { compressor.mayHaveJob(in: table.segments) }

    /// Returns the next job for the worker, whose result goes to `apply`; nil if there is none.
    package mutating func nextCompressionJob() -> CompressionJob? {
        compressor.nextJob(in: &table, compressionConditions)
    }

    /// Applies the result of a job, as far as its records are still current.
    package mutating func apply(_ result: CompressionJob.Result) {
        guard let freed = compressor.apply(result, to: &table, compressionConditions) else {
            return
        }
        compactInProportion(to: freed)
    }

    /// Compresses on the calling thread if `size` more bytes would not fit otherwise.
    @inline(__always)
    package mutating func compress(toFit size: Int) {
        if compressor.isNeeded(toFit: size, in: table, under: pressure) {
            compressInline(toFit: size)
        }
    }

    @inline(never)
    private mutating func compressInline(toFit size: Int) {
        guard size <= table.capacity else { return }
        var budget = Compressor.inlineBudget(for: size)
        while budget > 0,
            let job = compressor.nextInlineJob(toFit: size, in: &table, compressionConditions)
        {
            apply(job.run())
            budget -= job.cost + 1
        }
    }

    /// Frees and retires dictionaries, and finds new work. Call about ten times per second.
    package mutating func tickCompression() {
        table.decompressor.trim()
        compressor.tick(in: &table, under: pressure)
    }
}
