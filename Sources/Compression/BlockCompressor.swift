import CCompression

/// Compresses values into independent LZ4 blocks that share a dictionary. It takes 512 KiB.
package final class BlockCompressor {
    // Retained because `prepared` points into it.
    private let dictionary: BlockDictionary
    private let prepared = LZ4_createStreamHC()
    private let stream = LZ4_createStreamHC()

    /// Higher levels take up to three times as long and save at most 3 % more.
    private static let level: Int32 = 4

    package init(_ dictionary: BlockDictionary) {
        precondition(prepared != nil && stream != nil, "cannot allocate the state of LZ4")
        self.dictionary = dictionary
        LZ4_loadDictHC(prepared, dictionary.bytes.baseAddress, Int32(dictionary.bytes.count))
    }

    deinit {
        LZ4_freeStreamHC(prepared)
        LZ4_freeStreamHC(stream)
    }

    /// Returns the block for a value of less than 1 GiB.
    package func compress(_ value: UnsafeRawBufferPointer) -> [UInt8] {
        LZ4_resetStreamHC_fast(stream, Self.level)
        if !dictionary.bytes.isEmpty { LZ4_attach_HC_dictionary(stream, prepared) }
        let bound = LZ4_compressBound(Int32(value.count))
        return Array(unsafeUninitializedCapacity: Int(bound)) { block, count in
            count = Int(
                LZ4_compress_HC_continue(
                    stream, value.baseAddress, block.baseAddress, Int32(value.count), bound))
            precondition(count > 0, "LZ4 failed on \(value.count) bytes")
        }
    }
}
