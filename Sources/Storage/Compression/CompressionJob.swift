import GrepvineCompression

/// One step in the compression of a segment. Any thread may run it.
package struct CompressionJob: Sendable {
    enum Work {
        /// Samples the records that start in the range, and chooses a dictionary for them.
        case probe(Range<Int>, candidates: [ValueDictionary], newSize: Int)
        /// Compresses the records at the offsets.
        case batch([Int], ValueDictionary, BlockCompressor)
    }

    /// The outcome of a job. It retains the segment, which prevents overwrites in place.
    package struct Result: Sendable {
        let job: CompressionJob
        /// The end of the records that a probe has read, and the length of the candidates' values.
        var end = 0
        var valueBytes = 0
        /// The dictionary that a probe has chosen; nil if the values do not shrink.
        var dictionary: ValueDictionary?
        /// The compressed records of a batch, and the offsets of those that they replace.
        var records: [UInt8] = []
        var offsets: [Int] = []
    }

    let number: Int
    let segment: SegmentSnapshot
    let retired: [UInt32]
    let isFast: Bool
    let work: Work
    /// The job's duration, as the number of bytes that could be compressed in the same time.
    let cost: Int

    package func run() -> Result {
        var result = Result(job: self)
        switch work {
        case .probe(let range, let candidates, let newSize):
            let size = newSize > 0 ? ValueSample.trainingBytes : ValueSample.testBytes
            var sample = ValueSample(size: size, of: range.count)
            let (end, hasRetired) = read(range, into: &sample)
            result.end = end
            result.valueBytes = sample.valueBytes
            result.dictionary = sample.chooseDictionary(
                among: candidates, newSize: newSize, isFast: isFast)
            // A retired dictionary is freed even if its last values grow.
            if hasRetired, result.dictionary == nil { result.dictionary = .empty }
        case .batch(let offsets, let dictionary, let compressor):
            compress(offsets, with: dictionary, compressor, into: &result)
        }
        return result
    }

    /// Samples records until their originals exceed the size of the range.
    private func read(_ range: Range<Int>, into sample: inout ValueSample) -> (
        end: Int, hasRetired: Bool
    ) {
        let decompressor = RecordDecompressor()
        var offset = range.lowerBound
        var end = range.upperBound
        var hasRetired = false
        while offset < end {
            segment.prefetch(at: offset + 2 << 10, lines: 2)
            let record = segment.record(at: offset)
            if record.needsCompression(retired: retired), !segment.isDead(at: offset),
                let original = decompressor.original(of: record, segment.dictionaries)
            {
                hasRetired = hasRetired || record.isCompressed
                sample.add(original.value)
                end -= max(0, original.size - record.size)
            }
            offset += record.size
        }
        return (offset, hasRetired)
    }

    private func compress(
        _ offsets: [Int], with dictionary: ValueDictionary, _ compressor: BlockCompressor,
        into result: inout Result
    ) {
        let decompressor = RecordDecompressor()
        // A corrupt value must not get a new checksum, or the scrub would never find it.
        let intact = segment.dictionaries.filter { retired.contains($0.id) && $0.isIntact }
        for offset in offsets {
            let stored = segment.record(at: offset)
            guard stored.hasValidChecksum, let record = decompressor.original(of: stored, intact),
                isFast || stored.isCompressed || record.valueLength < 512
                    || !record.value.looksRandom
            else { continue }
            let block = compressor.compress(record.value)
            guard stored.isCompressed || record.size(withBlock: block) < record.size / 16 * 15
            else { continue }
            record.appendCompressed(block, dictionary: dictionary.id, to: &result.records)
            result.offsets.append(offset)
        }
    }
}

extension RecordView {
    func needsCompression(retired: [UInt32]) -> Bool {
        isCompressed ? retired.contains(dictionaryID) : isCompressible
    }
}
