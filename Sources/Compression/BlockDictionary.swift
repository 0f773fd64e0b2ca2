import CCompression
import Synchronization

/// The bytes that an LZ4 block may refer to as if they preceded its own. Any thread may use it.
package final class BlockDictionary: @unchecked Sendable {
    // Sendable: the dictionary is immutable, and `isWindowInUse` guards the bytes after it.
    /// The dictionary, followed by a window for output. LZ4 decodes nearly twice as fast there.
    private let memory: UnsafeMutableBufferPointer<CChar>
    private let size: Int
    private let isWindowInUse = Atomic(false)

    /// The greatest distance of a match in the LZ4 format.
    package static let maxSize = 64 << 10
    /// The room after a value that keeps LZ4 in its fast loop.
    private static let slack = 64

    package init(_ bytes: UnsafeRawBufferPointer) {
        size = bytes.count
        memory = .allocate(capacity: size + size / 8)
        UnsafeMutableRawBufferPointer(memory).copyMemory(from: bytes)
    }

    deinit { memory.deallocate() }

    /// Trains a dictionary of at most `size` bytes with zstd's fastCover algorithm. Returns nil if
    /// the samples are too few.
    package convenience init?(size: Int, trainedOn samples: [UnsafeRawBufferPointer]) {
        var text: [UInt8] = []
        for sample in samples { text.append(contentsOf: sample) }
        // A search for the best parameters takes five times as long and gains nothing.
        var parameters = ZDICT_fastCover_params_t()
        parameters.k = 200
        parameters.d = 8
        parameters.f = 17
        let output = UnsafeMutableRawPointer.allocate(byteCount: size, alignment: 8)
        defer { output.deallocate() }
        let count = ZDICT_trainFromBuffer_fastCover(
            output, size, text, samples.map(\.count), UInt32(samples.count), parameters)
        guard ZDICT_isError(count) == 0 else { return nil }
        self.init(UnsafeRawBufferPointer(start: output, count: count))
    }

    package var bytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: memory.baseAddress, count: size)
    }

    /// The allocated memory in bytes.
    package var footprint: Int { memory.count }

    /// Decodes a block into `count` bytes at `output`. Returns false if the block is invalid or
    /// has another length.
    package func decompress(
        _ block: UnsafeRawBufferPointer, into output: UnsafeMutableRawPointer, count: Int
    ) -> Bool {
        func decode(into target: UnsafeMutableRawPointer, capacity: Int) -> Bool {
            LZ4_decompress_safe_usingDict(
                block.baseAddress, target, Int32(clamping: block.count), Int32(capacity),
                memory.baseAddress, Int32(size)) == count
        }
        guard size + count + Self.slack <= memory.count, let start = memory.baseAddress,
            !isWindowInUse.exchange(true, ordering: .acquiring)
        else { return decode(into: output, capacity: count) }
        defer { isWindowInUse.store(false, ordering: .releasing) }
        guard decode(into: start + size, capacity: count + Self.slack) else { return false }
        output.copyMemory(from: start + size, byteCount: count)
        return true
    }
}
