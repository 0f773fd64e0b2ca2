import Glibc
import Synchronization

/// A contiguous memory mapping to which records are appended. It is unmapped when the last
/// reference is released, on any thread.
///
/// `@unchecked Sendable`: only the store writes, and only beyond the tail; a reader on another
/// thread receives its tail offset through a queue. Bytes below the tail change only while no other
/// thread holds the segment.
package final class MemorySegment: @unchecked Sendable {
    let base: UnsafeMutableRawPointer
    /// The number of bytes available for records.
    package let capacity: Int
    /// The size of the records and the padding, in memory and in a file. It is a multiple of 4 KiB
    /// on every machine, so that files do not depend on the size of its pages.
    package let footprint: Int
    /// The mapped bytes before `base`.
    private let lead: Int
    private let memoMapping = AtomicLazyReference<MemorySegment>()
    /// Set before `memoMapping`, whose `load` is not specialised and too slow for each overwrite.
    private let mayHaveMemo: Atomic<Bool> = Atomic(false)

    /// Zero bytes reserved after the last record, so that a SIMD load never reads past the mapping.
    package static let padding = 64

    private static let unit = 4096
    static let pageSize = Int(getpagesize())
    /// The offset of the records in a log file. A segment begins at the same place in its page, so
    /// that `remap` can map the file from its start if pages are larger than this.
    private static let offsetInFile = 16 << 10

    private var mapping: UnsafeMutableRawPointer { base - lead }
    private var mappedBytes: Int { lead + footprint }

    /// Maps `bytes` of anonymous memory, rounded up to whole pages; nil if the mapping fails.
    /// Pages are touched only as records are appended.
    package init?(bytes: Int, usesHugePages: Bool = true) {
        footprint = Self.footprint(of: bytes)
        capacity = footprint - Self.padding
        lead = Self.offsetInFile % Self.pageSize
        let address = mmap(
            nil, lead + footprint, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
        guard let address, address != MAP_FAILED else { return nil }
        base = address + lead
        MappingBudget.segments.add(1, ordering: .relaxed)
        use(hugePages: usesHugePages)
    }

    /// Advises the kernel on the size of the pages. Records are accessed randomly, so with
    /// 4 KiB pages most accesses would also miss the TLB. The call has no effect where huge pages
    /// are unavailable.
    func use(hugePages: Bool) {
        madvise(mapping, mappedBytes, hugePages ? MADV_HUGEPAGE : MADV_NOHUGEPAGE)
    }

    /// Creates a segment backed by an unlinked file in `directory`, so that the kernel can page it
    /// out. Returns nil if the file cannot be created, allocated or mapped.
    package init?(bytes: Int, in directory: String) {
        footprint = Self.footprint(of: bytes)
        capacity = footprint - Self.padding
        let path = directory + "/temporary"
        let file = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard file >= 0 else { return nil }
        defer { close(file) }
        unlink(path)
        // Reserve the disk space now: running out on a later page fault would kill the process.
        guard posix_fallocate(file, 0, off_t(footprint)) == 0 else { return nil }
        let address = mmap(nil, footprint, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)
        guard let address, address != MAP_FAILED else { return nil }
        lead = 0
        base = address
        MappingBudget.segments.add(1, ordering: .relaxed)
    }

    /// Maps part of a file read-only from `offset`, to be paged in on demand; nil if the mapping
    /// fails. The file must cover the entire range, including the padding.
    package init?(bytes: Int, of file: Int32, at offset: Int) {
        footprint = Self.footprint(of: bytes)
        capacity = footprint - Self.padding
        lead = offset % Self.pageSize
        let address = mmap(nil, lead + footprint, PROT_READ, MAP_SHARED, file, off_t(offset - lead))
        guard let address, address != MAP_FAILED else { return nil }
        base = address + lead
        MappingBudget.segments.add(1, ordering: .relaxed)
    }

    deinit {
        munmap(mapping, mappedBytes)
        MappingBudget.segments.subtract(1, ordering: .relaxed)
    }

    /// The segment's memo, if a search has made one.
    var memo: RecordMemo? {
        mayHaveMemo.load(ordering: .acquiring) ? memoMapping.load().map(RecordMemo.init) : nil
    }

    func makeMemo() -> RecordMemo? {
        if let memo { return memo }
        guard MappingBudget.current.allows(.search) else { return nil }
        mayHaveMemo.store(true, ordering: .releasing)
        return MemorySegment(bytes: RecordMemo.size(forSegmentOf: footprint), usesHugePages: false)
            .map { RecordMemo(mapping: memoMapping.storeIfNil($0)) }
    }

    /// Releases the segment's memory by mapping a file over it at the same address. The file must
    /// hold identical bytes at `offset`, so readers on any thread are unaffected. Returns false if
    /// the mapping fails.
    package func remap(to file: Int32, at offset: Int) -> Bool {
        precondition(
            offset % Self.pageSize == lead,
            "offset \(offset) of a file is not \(lead) bytes into a page, as the segment is")
        let address = mmap(
            mapping, mappedBytes, PROT_READ, MAP_SHARED | MAP_FIXED, file, off_t(offset - lead))
        guard address == mapping else { return false }
        // Values spilled to disk are accessed randomly, so disable readahead.
        madvise(mapping, mappedBytes, MADV_RANDOM)
        return true
    }

    /// Drops the resident pages. The kernel keeps those of a file in its page cache while memory
    /// allows; other pages become zeros.
    package func dropPages() { madvise(mapping, mappedBytes, MADV_DONTNEED) }

    /// Releases the unused memory at the end of the segment. Keeps the huge pages that hold records
    /// up to `tail`, and the next one if appends will soon reach it.
    func releasePages(behind tail: Int) {
        let hugePageSize = Int(HugePageToPrefault.size)
        let first = Int(bitPattern: base)
        let ahead: Int = first + tail + hugePageSize / 2
        let offset: Int = (ahead / hugePageSize + 1) * hugePageSize - first
        if offset < footprint { madvise(base + offset, footprint - offset, MADV_DONTNEED) }
    }

    /// The entire record area. Only the segment's creator may write to it, and only before sharing
    /// the segment.
    package var buffer: UnsafeMutableRawBufferPointer {
        UnsafeMutableRawBufferPointer(start: base, count: capacity)
    }

    package static func footprint(of bytes: Int) -> Int { (bytes + unit - 1) & ~(unit - 1) }
}
