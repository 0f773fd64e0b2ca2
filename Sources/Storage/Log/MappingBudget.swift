import Glibc
import Synchronization

/// The division of the memory mappings that Linux allows a process (`vm.max_map_count`).
///
/// Each file of the log stays mapped. A process at the kernel's limit aborts in `malloc`, so the
/// uses of mappings stop earlier, the least important first.
package struct MappingBudget: Sendable {
    package enum Use {
        /// Search indexes and memos, without which a search is only slower.
        case search
        /// Files for new data.
        case write
        /// Files for copies from other owners. Beyond this, compaction must free a file.
        case repair
        /// Files for removals and compaction.
        case removal
        /// The files that a starting node finds.
        case restart
    }

    /// The kernel's limit.
    package let limit: Int

    package init(limit: Int) { self.limit = limit }

    /// The budget of this process. The limit is read once, and defaults to that of Linux.
    package static let current = MappingBudget(limit: kernelLimit() ?? 65_530)

    /// The number of `MemorySegment`s of all nodes in this process.
    static let segments = Atomic<Int>(0)

    /// Returns the number of segments at which a use gets no further one. The remainder is for
    /// libraries, threads and the heap.
    package func maxSegments(for use: Use) -> Int {
        let spare = max(512, limit / 8)
        return switch use {
        case .search: (limit - spare) / 2
        case .write: limit - spare
        case .repair: limit - spare / 8 * 7
        case .removal: limit - spare / 8 * 6
        case .restart: limit - 128
        }
    }

    package func allows(_ use: Use) -> Bool {
        Self.segments.load(ordering: .relaxed) < maxSegments(for: use)
    }

    private static func kernelLimit() -> Int? {
        let file = open("/proc/sys/vm/max_map_count", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return nil }
        defer { close(file) }
        var text = [UInt8](repeating: 0, count: 32)
        guard read(file, &text, 32) > 0 else { return nil }
        return Int(String(decoding: text.prefix { $0 >= UInt8(ascii: "0") }, as: UTF8.self))
    }
}
