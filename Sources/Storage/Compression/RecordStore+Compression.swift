/// The calls by which a node drives the `Compressor`.
extension RecordStore {
    /// Whether the worker compresses values, which by default it does above half of the limit.
    var isCompressing: Bool {
        configuration.compression == .always
            || configuration.compression == .whenScarce && usedBytes > capacity / 7 * 4
    }

    /// The number of the segment being compressed; 0 if there is none or it has left memory.
    var compressionVictim: Int { compressor.victim(in: segments) }

    /// Whether values can be read without a dictionary and without the disk.
    package var holdsValuesInPlace: Bool {
        dictionaries.all.isEmpty && !isCompressing && !hasColdValues
    }

    /// Whether a segment was sealed or promoted since the last call of `nextCompressionJob`.
    package var mayHaveCompressionJob: Bool { compressor.mayHaveJob(in: segments) }

    /// Returns the next job for the worker, whose result goes to `apply`; nil if there is none.
    package mutating func nextCompressionJob() -> CompressionJob? { compressor.nextJob(in: &self) }

    /// Applies the result of a job, as far as its records are still current.
    package mutating func apply(_ result: CompressionJob.Result) {
        compressor.apply(result, to: &self)
    }

    /// Compresses on the calling thread if `size` more bytes would not fit otherwise.
    @inline(__always)
    package mutating func compress(toFit size: Int) { compressor.compress(toFit: size, in: &self) }

    /// Frees and retires dictionaries, and finds new work. Call about ten times per second.
    package mutating func tickCompression() {
        decompressor.trim()
        compressor.tick(in: &self)
    }
}
