import Glibc
import GrepvineDistCore

/// Provides the contents of one file at a time. Small files are read into a reused buffer, and
/// large files are memory-mapped.
final class FileContentLoader {
    private var buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 20, alignment: 64)

    deinit { buffer.deallocate() }

    /// Calls `body` with the entire contents of the file. The bytes are valid until `body` returns.
    func withBytes<Value>(
        of path: [UInt8], size: Int, _ body: (UnsafeRawBufferPointer) throws -> Value
    ) throws -> Value {
        let file = path.withPath { open($0, O_RDONLY | O_CLOEXEC) }
        guard file >= 0 else { throw FileReader.ReadError(reason: systemError) }
        defer { close(file) }
        // Only large files are mapped. The others are read to the end, because files in `/proc`
        // report size 0 and regular files may grow.
        if size > buffer.count {
            if let map = mmap(nil, size, PROT_READ, MAP_PRIVATE, file, 0), map != MAP_FAILED {
                defer { munmap(map, size) }
                madvise(map, size, MADV_SEQUENTIAL)
                return try body(UnsafeRawBufferPointer(start: map, count: size))
            }
        }
        return try body(UnsafeRawBufferPointer(rebasing: buffer[..<readAll(file)]))
    }

    /// Releases the resident pages of a mapped file before offset `end`. They are faulted in again
    /// if accessed.
    static func releasePages(_ bytes: UnsafeRawBufferPointer, upTo end: Int) {
        let page = Int(getpagesize())
        guard let start = bytes.baseAddress, Int(bitPattern: start) % page == 0 else { return }
        madvise(UnsafeMutableRawPointer(mutating: start), end / page * page, MADV_DONTNEED)
    }

    private func readAll(_ file: Int32) throws -> Int {
        var count = 0
        while true {
            if count == buffer.count { try grow() }
            let bytesRead = read(file, buffer.baseAddress! + count, buffer.count - count)
            if bytesRead < 0, errno == EINTR { continue }
            guard bytesRead >= 0 else { throw FileReader.ReadError(reason: systemError) }
            if bytesRead == 0 { return count }
            count += bytesRead
        }
    }

    private func grow() throws {
        guard buffer.count < FileReader.maxFileSize else {
            throw FileReader.ReadError(
                reason:
                    "file size exceeds the limit of \(ByteSizeFormat.text(FileReader.maxFileSize))")
        }
        let larger = UnsafeMutableRawBufferPointer.allocate(
            byteCount: buffer.count * 2, alignment: 64)
        larger.copyMemory(from: UnsafeRawBufferPointer(buffer))
        buffer.deallocate()
        buffer = larger
    }
}
