import GrepvineDistCore

/// Fills memory that has been reserved for an item of a batch. Numbers are little-endian.
struct ItemWriter {
    private var next: UnsafeMutableRawPointer
    private let end: UnsafeMutableRawPointer

    init(_ space: UnsafeMutableRawBufferPointer) {
        next = space.baseAddress.unsafelyUnwrapped
        end = next + space.count
    }

    @inline(__always)
    private mutating func take(_ count: Int) -> UnsafeMutableRawPointer {
        precondition(count <= end - next, "an item outgrows its space")
        defer { next += count }
        return next
    }

    @inline(__always)
    mutating func write<Number: FixedWidthInteger & BitwiseCopyable>(_ number: Number) {
        take(MemoryLayout<Number>.size).storeBytes(of: number.littleEndian, as: Number.self)
    }

    @inline(__always)
    mutating func write(_ version: GrepvineVersion) {
        write(version.clock.rawValue)
        write(version.origin)
    }

    @inline(__always)
    mutating func write(_ bytes: UnsafeRawBufferPointer) {
        guard let source = bytes.baseAddress else { return }
        take(bytes.count).copyMemory(from: source, byteCount: bytes.count)
    }
}
