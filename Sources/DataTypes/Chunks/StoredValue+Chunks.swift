import GrepvineDistCore

/// Access to the chunks of a collection of any type.
extension StoredValue {
    /// Returns the text of all list elements. If chunks are not loaded, records them in
    /// `missingChunks` and returns nil.
    mutating func whole(_ list: LongList) -> [UInt8]? {
        let missing = list.names.filter { texts[$0] == nil }
        guard missing.isEmpty else {
            wanted = missing
            return nil
        }
        return list.text(with: texts)
    }

    /// Returns a chunked collection as one unchunked value. If chunks are not loaded, records them
    /// in `missingChunks` and returns nil. A nil result without missing chunks means that the value
    /// is corrupt.
    mutating func joined() -> StoredValue? {
        var whole: [UInt8]?
        if let list = LongList(of: self) {
            whole = self.whole(list)
        } else if let table = LongTable(of: self) {
            var texts = PieceTexts(texts)
            whole = table.whole(&texts)
            wanted = texts.missing
        } else if contentType == .longStream {
            do throws(OperationError) {
                whole = try StreamValue(self).whole().text
            } catch {
                wanted = error.wanted
            }
        }
        guard wanted.isEmpty, let whole else { return nil }
        return StoredValue(whole, contentType.whenShort, expiry: expiry)
    }

    /// The size of all elements in bytes, including those in chunks.
    var bytesInAll: Int {
        switch contentType {
        case .longList: LongList(of: self)?.bytes ?? bytes.count
        case .longStream: bytes.count + ((try? StreamValue(self))?.older.bytes ?? 0)
        default: LongTable(of: self)?.byName.bytes ?? bytes.count
        }
    }

    /// The names of the value's stored chunks.
    var pieceNames: [[UInt8]] {
        if case .table(let table)? = parts { return table.names }
        if case .stream(let stream)? = parts { return stream.older.names }
        return contentType.hasPieces ? LongList.names(in: bytes) : []
    }

    /// Returns the value that represents a modified chunked table. A table with only one chunk left
    /// becomes an unchunked collection, and an empty table becomes nil.
    func keeping(_ table: LongTable, _ texts: inout PieceTexts) -> StoredValue? {
        let rows = table.type == .sortedSet ? table.byScore.pieces.count : table.byName.pieces.count
        guard rows < 2 else { return StoredValue(.table(table), contentType, expiry: expiry) }
        let text = table.whole(&texts)
        return text.isEmpty ? nil : StoredValue(text, table.type, expiry: expiry)
    }
}
