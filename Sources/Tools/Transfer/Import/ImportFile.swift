import Glibc
import GrepvineSearch
import GrepvineTransport

/// A regular file whose content has been hashed, so that any part of it can be imported later.
///
/// The file is read in blocks. Each block is checked against its digest before it is used, so no
/// byte of a file that changes meanwhile is imported as part of the old content.
struct ImportFile {
    private struct Block {
        let digest: [UInt8]
        /// The number of the line that contains the block's first byte.
        let line: Int
    }

    static let blockSize = 1 << 20

    let size: Int
    private let input: InputFile
    private var blocks: [Block] = []

    /// Reads the whole file once.
    ///
    /// - Parameter inspect: Receives each block, and may throw to stop.
    init(
        _ input: InputFile, size: Int, inspect: ([UInt8]) throws(CommandError) -> Void = { _ in }
    ) throws(CommandError) {
        self.input = input
        self.size = size
        var line = 1
        for start in stride(from: 0, to: size, by: Self.blockSize) {
            let bytes = try input.readUnchanged(start..<min(size, start + Self.blockSize))
            blocks.append(Block(digest: SHA256.digest(of: bytes), line: line))
            line += bytes[...].lineFeedCount
            try inspect(bytes)
        }
    }

    /// The identity of the content: the SHA-256 of the SHA-256 digests of all blocks.
    var digest: [UInt8] { SHA256.digest(of: blocks.flatMap(\.digest)) }

    /// Throws if the file has grown or shrunk since it was opened.
    func checkSize() throws(CommandError) {
        guard input.regularFileSize == size else { throw input.changedError }
    }

    /// Returns a reader of the lines that start in `range`, or nil if no line starts there.
    func lines(startingIn range: Range<Int>) throws(CommandError) -> LineRangeReader? {
        var start = range.lowerBound
        // A line starts at 0 and after each line feed.
        var searched = start - 1
        while searched >= 0, start < range.upperBound {
            let bytes = try rest(ofBlockAt: searched)
            if let index = bytes.firstIndex(of: .lineFeed) {
                start = searched + index - bytes.startIndex + 1
                break
            }
            searched += bytes.count
            start = searched + 1
        }
        guard start < range.upperBound else { return nil }
        let index = start / Self.blockSize
        let before = try block(index)[..<(start % Self.blockSize)]
        return LineRangeReader(
            file: self, offset: start, line: blocks[index].line + before.lineFeedCount,
            end: range.upperBound)
    }

    fileprivate func rest(ofBlockAt offset: Int) throws(CommandError) -> ArraySlice<UInt8> {
        try block(offset / Self.blockSize)[(offset % Self.blockSize)...]
    }

    private func block(_ index: Int) throws(CommandError) -> [UInt8] {
        let start = index * Self.blockSize
        let bytes = try input.readUnchanged(start..<min(size, start + Self.blockSize))
        guard SHA256.digest(of: bytes) == blocks[index].digest else { throw input.changedError }
        return bytes
    }
}

/// A reader of the lines of a file that start before `end`. The last one may extend beyond it.
struct LineRangeReader: ImportSource {
    fileprivate let file: ImportFile
    /// The position of the next byte to read.
    fileprivate(set) var offset: Int
    /// The number of the first line.
    let line: Int
    fileprivate let end: Int
    fileprivate var isFinished = false

    mutating func read() throws(CommandError) -> ArraySlice<UInt8>? {
        guard !isFinished, offset < file.size else { return nil }
        var bytes = try file.rest(ofBlockAt: offset)
        if let last = bytes.dropFirst(max(0, end - 1 - offset)).firstIndex(of: .lineFeed) {
            bytes = bytes[...last]
            isFinished = true
        }
        offset += bytes.count
        return bytes
    }
}

extension ArraySlice<UInt8> {
    fileprivate var lineFeedCount: Int { withUnsafeBytes { $0.lineFeeds(from: 0, to: $0.count) } }
}
