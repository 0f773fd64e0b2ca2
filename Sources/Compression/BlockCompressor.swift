import CCompression

/// Compresses values into independent LZ4 blocks that share a dictionary. It prepares the
/// dictionary on first use, which takes up to 512 KiB.
///
/// `@unchecked Sendable`: a compressor is handed from thread to thread, and never shared.
package final class BlockCompressor: @unchecked Sendable {
    package let dictionary: BlockDictionary
    /// Whether to use plain LZ4, which is five times as fast as LZ4 HC and leaves a third more.
    package let isFast: Bool
    private var lz4: (prepared: Stream?, stream: Stream?)
    private var lz4HC: (prepared: HCStream?, stream: HCStream?)

    private typealias Stream = UnsafeMutablePointer<LZ4_stream_t>
    private typealias HCStream = UnsafeMutablePointer<LZ4_streamHC_t>

    /// Higher levels take up to three times as long and save at most 3 % more.
    private static let lz4HCLevel: Int32 = 4

    package init(_ dictionary: BlockDictionary, isFast: Bool = false) {
        self.dictionary = dictionary
        self.isFast = isFast
    }

    deinit {
        LZ4_freeStream(lz4.prepared)
        LZ4_freeStream(lz4.stream)
        LZ4_freeStreamHC(lz4HC.prepared)
        LZ4_freeStreamHC(lz4HC.stream)
    }

    /// Returns the block for a value of less than 1 GiB.
    package func compress(_ value: UnsafeRawBufferPointer) -> [UInt8] {
        isFast ? lz4Block(of: value) : lz4HCBlock(of: value)
    }

    private func lz4Block(of value: UnsafeRawBufferPointer) -> [UInt8] {
        if lz4.stream == nil {
            lz4 = (LZ4_createStream(), LZ4_createStream())
            precondition(
                lz4.prepared != nil && lz4.stream != nil, "cannot allocate the state of LZ4")
            LZ4_loadDict(lz4.prepared, dictionary.bytes.baseAddress, Int32(dictionary.bytes.count))
        }
        LZ4_resetStream_fast(lz4.stream)
        LZ4_attach_dictionary(lz4.stream, lz4.prepared)
        return makeBlock(of: value) {
            LZ4_compress_fast_continue(lz4.stream, value.baseAddress, $0, Int32(value.count), $1, 1)
        }
    }

    private func lz4HCBlock(of value: UnsafeRawBufferPointer) -> [UInt8] {
        let bytes = dictionary.bytes
        if lz4HC.stream == nil {
            lz4HC = (LZ4_createStreamHC(), LZ4_createStreamHC())
            precondition(
                lz4HC.prepared != nil && lz4HC.stream != nil, "cannot allocate the state of LZ4")
            LZ4_loadDictHC(lz4HC.prepared, bytes.baseAddress, Int32(bytes.count))
        }
        LZ4_resetStreamHC_fast(lz4HC.stream, Self.lz4HCLevel)
        if !bytes.isEmpty { LZ4_attach_HC_dictionary(lz4HC.stream, lz4HC.prepared) }
        return makeBlock(of: value) {
            LZ4_compress_HC_continue(lz4HC.stream, value.baseAddress, $0, Int32(value.count), $1)
        }
    }

    private func makeBlock(
        of value: UnsafeRawBufferPointer,
        _ compress: (_ output: UnsafeMutablePointer<UInt8>?, _ capacity: Int32) -> Int32
    ) -> [UInt8] {
        let bound = LZ4_compressBound(Int32(value.count))
        return Array(unsafeUninitializedCapacity: Int(bound)) { block, count in
            count = Int(compress(block.baseAddress, bound))
            precondition(count > 0, "LZ4 failed on \(value.count) bytes")
        }
    }
}
