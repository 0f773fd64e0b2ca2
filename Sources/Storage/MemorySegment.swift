#if canImport(Darwin)
    import Darwin
#else
    import Glibc
#endif

/// One run of memory that records are appended to, back to back. Unmapped when its last reader is
/// gone, on whichever thread that is.
///
/// `@unchecked Sendable`: only the store writes, only above its tail, and a reader on another
/// thread got the tail that it reads up to through a queue. Bytes below a tail change only while
/// no other thread has the segment.
package final class MemorySegment: @unchecked Sendable {
    let base: UnsafeMutableRawPointer
    /// Bytes that records may take.
    package let capacity: Int
    /// Bytes that it takes from the system when all of its pages are touched.
    package let footprint: Int

    /// Zeroes behind the last record, so that a vector load never leaves the mapping.
    package static let padding = 64

    private static let page = 4096

    /// Takes `bytes` from the system, rounded up to pages; nil when it has no more. Pages are
    /// touched only as records arrive.
    package init?(bytes: Int) {
        footprint = Self.footprint(of: bytes)
        capacity = footprint - Self.padding
        let address = mmap(
            nil, footprint, PROT_READ | PROT_WRITE, MAP_PRIVATE | Self.anonymous, -1, 0)
        guard let address, address != MAP_FAILED else { return nil }
        base = address
        #if !canImport(Darwin)
            // Records are looked at in no order: with pages of 4 KiB most looks would miss the
            // processor's table of pages as well. Where there are no large ones, nothing changes.
            madvise(address, footprint, MADV_HUGEPAGE)
        #endif
    }

    /// Makes a segment backed by a private file in `directory`, so that the system may page it out
    /// and reuse the memory. Nil when there is no room.
    package init?(bytes: Int, in directory: String) {
        footprint = Self.footprint(of: bytes)
        capacity = footprint - Self.padding
        let path = directory + "/temporary"
        let file = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard file >= 0 else { return nil }
        defer { close(file) }
        unlink(path)
        // Room that is missing later would end the process.
        guard posix_fallocate(file, 0, off_t(footprint)) == 0 else { return nil }
        let address = mmap(nil, footprint, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)
        guard let address, address != MAP_FAILED else { return nil }
        base = address
    }

    /// Bytes of a file from `offset` on, which are read when somebody looks at them; nil when the
    /// system cannot. The file has all of them, with the padding.
    package init?(bytes: Int, of file: Int32, at offset: Int) {
        footprint = Self.footprint(of: bytes)
        capacity = footprint - Self.padding
        let address = mmap(nil, footprint, PROT_READ, MAP_SHARED, file, off_t(offset))
        guard let address, address != MAP_FAILED else { return nil }
        base = address
    }

    deinit { munmap(base, footprint) }

    /// Gives the memory back: the same bytes are in a file from `offset` on. Readers on any thread
    /// notice nothing. False when the system cannot.
    package func move(to file: Int32, at offset: Int) -> Bool {
        let address = mmap(
            base, footprint, PROT_READ, MAP_SHARED | MAP_FIXED, file, off_t(offset))
        guard address == base else { return false }
        // One value is wanted here and one there.
        madvise(base, footprint, MADV_RANDOM)
        return true
    }

    /// Releases the pages of a file-backed segment that the process has touched. The system caches
    /// them as long as it has room.
    package func letPagesGo() { madvise(base, footprint, MADV_DONTNEED) }

    /// Gives back the memory behind the large pages that records up to `tail` use or will soon use.
    func releasePages(behind tail: Int) {
        let large = Int(UpcomingPage.size)
        let first = Int(bitPattern: base)
        let ahead: Int = first + tail + large / 2
        let offset: Int = (ahead / large + 1) * large - first
        if offset < footprint { madvise(base + offset, footprint - offset, MADV_DONTNEED) }
    }

    /// All that records may take. Only who has made the segment and given it to nobody may write.
    package var room: UnsafeMutableRawBufferPointer {
        UnsafeMutableRawBufferPointer(start: base, count: capacity)
    }

    package static func footprint(of bytes: Int) -> Int { (bytes + page - 1) & ~(page - 1) }

    #if canImport(Darwin)
        private static let anonymous = MAP_ANON
    #else
        private static let anonymous = MAP_ANONYMOUS
    #endif
}
