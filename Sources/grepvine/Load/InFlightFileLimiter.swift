/// Limits the files that `load` has in flight, by count and by total size. The size limit is needed
/// because the request timeout is the same for 64 files of 1 KiB as for 64 files of 8 MiB.
struct InFlightFileLimiter: Sendable {
    static let maxBytes = 8 << 20

    private var pending: ArraySlice<DocumentFile>
    private let maxDocuments: Int
    private(set) var documents = 0
    private(set) var bytes = 0

    init(_ files: [DocumentFile], limit documents: Int) {
        pending = files[...]
        maxDocuments = documents
    }

    /// Returns the next file to send, or nil if none remain or the limits on files in flight are
    /// reached. If nothing is in flight, a file of any size is allowed.
    mutating func next() -> DocumentFile? {
        guard let file = pending.first, documents < maxDocuments,
            documents == 0 || bytes + file.size <= Self.maxBytes
        else { return nil }
        pending.removeFirst()
        documents += 1
        bytes += file.size
        return file
    }

    mutating func complete(_ file: DocumentFile) {
        documents -= 1
        bytes -= file.size
    }
}
