/// Limits the files that `load` has in flight, by count and by total size. The size limit is needed
/// because the request timeout is the same for 64 files of 1 KiB as for 64 files of 8 MiB.
struct LoadWindow: Sendable {
    static let mostBytes = 8 << 20

    private var waiting: ArraySlice<DocumentFile>
    private let mostDocuments: Int
    private(set) var documents = 0
    private(set) var bytes = 0

    init(_ files: [DocumentFile], most documents: Int) {
        waiting = files[...]
        mostDocuments = documents
    }

    /// Returns the next file to send, or nil if the window is full or no files remain. An empty
    /// window admits a file of any size.
    mutating func next() -> DocumentFile? {
        guard let file = waiting.first, documents < mostDocuments,
            documents == 0 || bytes + file.size <= Self.mostBytes
        else { return nil }
        waiting.removeFirst()
        documents += 1
        bytes += file.size
        return file
    }

    mutating func arrived(_ file: DocumentFile) {
        documents -= 1
        bytes -= file.size
    }
}
