extension ChunkedList {
    /// One line of a list's chunk index: the chunk's name, element count and size.
    ///
    /// A chunk that a command has changed is *unstored* until the list is written. Such a chunk has
    /// an empty name, and its elements follow as further columns, which is possible because tabs in
    /// the data are escaped.
    package struct Chunk: Hashable, Sendable {
        /// The name from which the chunk's key is formed.
        let name: [UInt8]
        let elements: Int
        let bytes: Int
        /// The elements of an unstored chunk, separated by tabs.
        private let columns: ArraySlice<UInt8>?

        private static let tab = CollectionTextCodec.tab
        private static let lineFeed = CollectionTextCodec.lineFeed

        init(name: [UInt8], text: [UInt8]) {
            self.name = name
            (elements, bytes, columns) = (CollectionTextCodec.count(text), text.count, nil)
        }

        init(unstored text: [UInt8]) {
            (name, elements, bytes) = ([], CollectionTextCodec.count(text), text.count)
            columns = text.dropLast().map { $0 == Self.lineFeed ? Self.tab : $0 }[...]
        }

        /// Parses an index line without its line feed. Returns nil if it is malformed.
        init?(line: ArraySlice<UInt8>) {
            guard let nameEnd = line.dropFirst().firstIndex(of: Self.tab),
                let countEnd = line[(nameEnd + 1)...].firstIndex(of: Self.tab)
            else { return nil }
            let sizeEnd = line[(countEnd + 1)...].firstIndex(of: Self.tab)
            name = Array(line[line.startIndex + 1..<nameEnd])
            guard name.isEmpty == (sizeEnd != nil) else { return nil }
            elements = Self.number(line[nameEnd + 1..<countEnd])
            bytes = Self.number(line[countEnd + 1..<(sizeEnd ?? line.endIndex)])
            columns = sizeEnd.map { line[($0 + 1)...] }
        }

        /// Parses decimal digits without validation, for speed: an index can have thousands of
        /// numbers.
        private static func number(_ digits: ArraySlice<UInt8>) -> Int {
            digits.reduce(0) { $0 &* 10 &+ Int($1 &- UInt8(ascii: "0")) }
        }

        var isStored: Bool { columns == nil }

        /// Returns the chunk's elements, one per line, or nil if it is stored and not in `loaded`.
        func text(in loaded: AvailableChunks) -> [UInt8]? {
            guard let columns else { return loaded[name] }
            return columns.map { $0 == Self.tab ? Self.lineFeed : $0 } + [Self.lineFeed]
        }

        /// Appends the chunk's line to an index.
        func write(to index: inout [UInt8]) {
            index.append(Self.tab)
            index += name
            index += "\t\(elements)\t\(bytes)".utf8
            if let columns {
                index.append(Self.tab)
                index += columns
            }
            index.append(Self.lineFeed)
        }
    }
}
