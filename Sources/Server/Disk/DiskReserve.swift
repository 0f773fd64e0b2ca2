import Glibc
import Synchronization

/// A preallocated file that holds disk space for removing data from a full disk
/// (docs/design/storage.md). A removal appends to the log, and so does the compaction that frees
/// the space afterwards. Checkpoints and the state have such a file too.
final class DiskReserve {
    private let fileName: String
    private let directory: String
    /// Descriptor of the file; negative if the disk was too full to create it.
    private var descriptor: Int32 = -1
    private(set) var size = 0
    /// The bytes that `lend` has released.
    private var loan = 0

    /// The bytes that a new file takes beyond its size, for whole blocks and for metadata.
    static let slack = 16 << 10
    /// The loans of all threads, which no other reserve or log file may take.
    private static let allLoans = Atomic<Int>(0)

    init(directory: String, fileName: String = "removal-reserve") {
        self.fileName = fileName
        self.directory = directory
        openFile()
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// Returns the size that the reserve needs. Compaction copies the live records of a file before
    /// the file is deleted, so it depends on the largest log file.
    static func targetSize(largestFile: Int) -> Int { 3 * min(largestFile, 32 << 20) + 4 << 20 }

    /// Free bytes on the file system that are available to unprivileged processes; nil if the file
    /// system does not report them.
    var freeBytes: Int? {
        var status = statvfs()
        guard statvfs(directory, &status) == 0, status.f_blocks > 0 else { return nil }
        return Int(clamping: UInt64(status.f_bavail) * UInt64(status.f_frsize))
    }

    /// Returns the bytes by which the reserve could grow while `headroom` bytes stay free.
    func room(leaving headroom: Int) -> Int {
        freeBytes.map { max(0, $0 - headroom - Self.allLoans.load(ordering: .relaxed)) } ?? .max
    }

    /// Grows the reserve towards `target`, and returns whether it has that size. Sets `errno` if
    /// not.
    func grow(to target: Int, leaving headroom: Int) -> Bool {
        guard size < target else { return true }
        if descriptor < 0 { openFile() }
        let count = min(target - size, room(leaving: headroom))
        let code = count > 0 ? posix_fallocate(descriptor, off_t(size), off_t(count)) : ENOSPC
        // A file system without fallocate cannot hold a reserve, which must not prevent writes.
        if code == 0 || code == EOPNOTSUPP || code == EINVAL { size += count }
        errno = code == 0 ? ENOSPC : code
        return size == target
    }

    /// Returns the space above `target` bytes to the file system.
    func shrink(to target: Int) {
        let target = max(0, target)
        if target < size, ftruncate(descriptor, off_t(target)) == 0 { size = target }
    }

    /// Releases space for a write of this thread, until `reclaim`.
    func lend(_ bytes: Int) {
        let bytes = min(bytes, size)
        loan += bytes
        Self.allLoans.add(bytes, ordering: .relaxed)
        shrink(to: size - bytes)
    }

    /// Releases all space and the file's inode, until `reclaim`.
    func lendFile() {
        lend(size)
        if descriptor >= 0 { close(exchange(&descriptor, with: -1)) }
        unlink("\(directory)/\(fileName)")
    }

    /// Ends the loans, and takes as much of `target` as the disk has. A quota does not show in the
    /// free space, so smaller steps follow one that fails.
    func reclaim(upTo target: Int) {
        var step = target - size
        while size < target, step >= 4096 {
            if !grow(to: min(target, size + step), leaving: -loan) { step /= 2 }
        }
        Self.allLoans.subtract(exchange(&loan, with: 0), ordering: .relaxed)
    }

    private func openFile() {
        descriptor = open("\(directory)/\(fileName)", O_WRONLY | O_CREAT | O_CLOEXEC, 0o644)
        var status = stat()
        guard descriptor >= 0, fstat(descriptor, &status) == 0 else { return }
        // A copy of the directory may hold a sparse file, which reserves nothing.
        size = min(Int(status.st_size), Int(status.st_blocks) * 512)
        // Without fallocate, glibc would read the rest, which this descriptor cannot.
        if size < status.st_size { ftruncate(descriptor, off_t(size)) }
    }
}
